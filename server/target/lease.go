package target

import (
	"time"

	"github.com/strakefs/strake/fs/ldlm"
)

// leaseLeft is how much longer clients may rely on locks of the previous start without having noticed that it has ended. A client's lease
// (rpc.Import.LeasedUntil) is half of the times that it was told when it connected; these may have been lowered since, so the default counts too.
func (t *Target) leaseLeft() time.Duration {
	if !t.o.Successor {
		return 0
	}
	announced := t.o.EvictAfter
	if t.o.LockTimeout != nil {
		announced = min(announced, max(t.o.LockTimeout(), ldlm.DefaultLimits().LockTimeout))
	}
	return max(announced/2-time.Since(t.started), 0)
}

// unaware reports whether the client may still take the previous start for the target.
func (x *Export) unaware() bool { return x.waitedFor() && !x.returned.Load() }

// deferEviction reports whether an eviction has to wait for the client's lease, and then notes it for evictDeferred.
func (t *Target) deferEviction(x *Export, why string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	left := t.leaseLeft()
	if left == 0 || !x.unaware() {
		return false
	}
	if x.deferred == nil {
		x.deferred = &why
		t.o.Log.Info("the client is evicted when its lease has run out", "target", t.o.Name, "peer", x.Peer, "in", left.Round(time.Millisecond), "why", why)
	}
	return true
}

// evictDeferred carries out an eviction that was deferred, if there is one.
func (t *Target) evictDeferred(x *Export) {
	t.mu.Lock()
	why := x.deferred
	t.mu.Unlock()
	if why != nil {
		t.Evict(x, *why)
	}
}
