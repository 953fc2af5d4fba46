package quota_test

import (
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
)

func TestShareIsNotGrantedTwiceAfterACrash(t *testing.T) {
	const setOwn, setDefault = 3, 8 // commands of QUOTACTL
	t.Run("own limit", func(t *testing.T) { grantAcrossACrash(t, setOwn) })
	t.Run("default limit", func(t *testing.T) { grantAcrossACrash(t, setDefault) })
}

func grantAcrossACrash(t *testing.T, setLimit uint32) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 100 << 20
		s := newSystem(t, 2)
		defer s.close()
		s.ctl(&wirepb.QuotactlRequest{Cmd: setLimit, Kind: uint32(quota.User), Id: 7, Valid: 3, Limits: &wirepb.QuotaLimits{BlockHard: limit}})
		ask := func(ost uint32) uint64 {
			var r wirepb.QuotaAskReply
			if err := s.master.Ask(t.Context(), ost, &wirepb.QuotaAsk{Kind: uint32(quota.User), Id: 7, Need: 80 << 20}, &r); err != nil {
				t.Fatal(err)
			}
			return r.Share
		}
		first := ask(0)
		s.dev.Crash()
		s.master.Close()
		s.osts[0].down = true
		s.start()
		if second := ask(1); first == 0 || first+second > limit {
			t.Errorf("shares of %d and %d bytes under a limit of %d", first, second, limit)
		}
	})
}
