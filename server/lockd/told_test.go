package lockd_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/lockd"
)

// TestShorterLockTimeoutIsToldFirst: a client uses its locks for half of the lock timeout that it was told when it connected. When an
// administrator shortens that, clients connect anew and are told; one that cannot keeps its locks for as long as it may use them.
func TestShorterLockTimeoutIsToldFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const long, short = 2 * time.Second, 100 * time.Millisecond
		c := newCluster(t, lockd.Options{Limits: ldlm.Limits{LockTimeout: long}, ReconnectGrace: short})
		away, there, other := c.client("away"), c.client("there"), c.client("other")
		for _, k := range []*client{away, there} {
			k.onBlocking = func(wire.AST, ldlm.Recall) error { return nil } // it keeps what it has
			if _, _, err := k.lock(write(uint64(len(k.name)), 0, 10)); err != nil {
				t.Fatal(err)
			}
		}
		away.net.dead.Store(true) // it has a connection still, and gets no other one
		generation := c.sessionsOf("there")[0].Generation()
		l := c.locks.Namespace().Limits()
		l.LockTimeout = short
		c.locks.Namespace().SetLimits(l)
		began := time.Now()
		for c.sessionsOf("there")[0].Generation() == generation {
			if time.Since(began) > 10*time.Second {
				t.Fatal("a client that could be told was not")
			}
			time.Sleep(time.Millisecond)
		}
		within(t, "the lock of the client that is away", later(func() error { _, _, err := other.lock(write(4, 0, 10)); return err }), nil)
		if d := time.Since(began); d < long/2 || c.wasEvicted("away") == "" {
			t.Errorf("it went to another one after %v, evicted: %q", d, c.wasEvicted("away"))
		}
		began = time.Now()
		within(t, "the lock of the client that was told", later(func() error { _, _, err := other.lock(write(5, 0, 10)); return err }), nil)
		if d := time.Since(began); d > long/2 || c.wasEvicted("there") == "" {
			t.Errorf("it went to another one after %v, evicted: %q", d, c.wasEvicted("there"))
		}
	})
}
