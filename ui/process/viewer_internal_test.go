package process

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/health"
)

// The targets of a frozen server keep their state, and only fall silent. Health gives clients time to reconnect to a target that has just returned.
func TestSilentTargetIsActiveSinceItsReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &viewer{started: time.Now(), since: map[string]state{}}
		look := func(age time.Duration) time.Time {
			time.Sleep(time.Minute)
			return v.target(&wirepb.Target{Name: []byte("strake-OST0000"), State: []byte("serving"), AgeMsec: uint64(age.Milliseconds())}).Since
		}
		if since := look(0); !since.Equal(v.started) {
			t.Errorf("at the first look it is active since %v, want %v", since, v.started)
		}
		look(2 * health.StaleAfter)
		returned := look(0)
		if !returned.Equal(time.Now()) {
			t.Errorf("after its silence it is active since %v, want %v", returned, time.Now())
		}
		if since := look(0); !since.Equal(returned) {
			t.Errorf("later it is active since %v, want %v", since, returned)
		}
	})
}
