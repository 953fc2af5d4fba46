package quota_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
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

// slowDevice takes time for each commit.
type slowDevice struct {
	store.Device
	s *system
}

func (d slowDevice) WaitCommitted(ctx context.Context, n store.Transno) error {
	time.Sleep(d.s.commitTime)
	return d.Device.WaitCommitted(ctx, n)
}

// TestWritersReachTheLimitHoweverSlow: the OSTs compete for the last of a limit. Each one's request recalls what the others have just been granted.
func TestWritersReachTheLimitHoweverSlow(t *testing.T) {
	for name, c := range map[string]struct{ commit, reply, resend time.Duration }{
		"slow commits": {commit: 200 * time.Millisecond},
		"slow resends": {resend: 700 * time.Millisecond},
		"slow replies": {reply: 20 * time.Millisecond},
		"all":          {commit: 200 * time.Millisecond, reply: 20 * time.Millisecond, resend: 700 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSystem(t, 4)
				defer s.close()
				s.commitTime, s.replyTime, s.resendTime = c.commit, c.reply, c.resend
				fillLimit(t, s)
			})
		})
	}
}

// fillLimit has eight writers at each OST write until they are refused.
func fillLimit(t *testing.T, s *system) {
	const limit, writers = 64 << 20, 32
	user := quota.ID{Kind: quota.User, Num: 7}
	s.limit(user, 0, limit)
	began := time.Now()
	s.deadline = began.Add(time.Minute)
	var all sync.WaitGroup
	for i := range writers {
		c := s.osts[i%len(s.osts)].join()
		all.Go(func() {
			var err error
			for err == nil {
				err = c.through(quota.Owner{UID: user.Num}, int64(300<<10*(1+i%3)))
			}
			if !errors.Is(err, status.Quota) {
				t.Errorf("writer %d: %v", i, err)
			}
		})
	}
	all.Wait()
	t.Logf("all were refused after %v", time.Since(began))
	if used := s.used(user); used > limit || used < limit-1<<20 {
		t.Errorf("%d bytes are used of a limit of %d", used, limit)
	}
}
