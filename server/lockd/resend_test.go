package lockd_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/server/lockd"
)

// A parked request runs outside of the target's handlers, so the target's reconnect does not wait for it.
func TestParkedRequestThatIsResentIsGrantedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := lockd.NewShared(1 << 30)
		c := newCluster(t, lockd.Options{Shared: shared})
		a := c.client("a")
		var stalled atomic.Bool
		c.sessionsOf("a")[0].lock.MapUser = func(uid uint32) uint32 {
			if !stalled.Swap(true) {
				a.cut(false)
				time.Sleep(time.Second)
			}
			return uid
		}
		if _, _, err := a.lock(bits(1, ldlm.PR, ldlm.Update)); err != nil {
			t.Fatal(err)
		}
		shared.SetBounds(0, 1)
		time.Sleep(2 * time.Second) // The server measures its memory.
		request := bits(2, ldlm.PR, ldlm.Update)
		request.By = ldlm.NewAsker(1, nil)
		granted := later(func() error {
			_, _, err := a.lock(request)
			return err
		})
		synctest.Wait()
		if stalled.Load() {
			t.Fatal("the request was not parked")
		}
		shared.SetBounds(0, 0)
		within(t, "the parked request", granted, nil)
		time.Sleep(2 * time.Second)
		if info, _ := c.locks.Namespace().Resource(0, request.Res); info.Granted != 1 {
			t.Errorf("%d locks were granted for one request", info.Granted)
		}
	})
}
