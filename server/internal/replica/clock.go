package replica

import (
	"slices"
	"sync/atomic"
	"time"
)

// skewLimit is how far clocks may differ and still agree.
const skewLimit = time.Minute

// groupClock carries the group's time forward on the monotonic clock, so that a step of this host's clock has no
// effect even before the next comparison.
type groupClock struct {
	began time.Time
	// beganNs is the group's time at began, in Unix ns. It is 0 without a group.
	beganNs atomic.Int64
}

func (c *groupClock) set(nowNs int64) { c.beganNs.Store(nowNs - int64(time.Since(c.began))) }

// Now is this host's time if that agrees with the group's, and else the group's. Whatever expires should go by it.
// It neither waits nor allocates.
func (g *Group) Now() time.Time {
	now, beganNs := time.Now(), g.clock.beganNs.Load()
	own := now.Add(g.o.skew())
	agreed := time.Unix(0, beganNs).Add(now.Sub(g.clock.began))
	if beganNs == 0 || own.Sub(agreed).Abs() < skewLimit {
		return own
	}
	return agreed
}

// agreedTime is the median of the members' clocks, which it sorts. Of two in the middle it takes the earlier, by which
// nothing expires too soon, unless that is before a time that the group has seen.
func agreedTime(clocksNs []int64, seenNs int64) int64 {
	slices.Sort(clocksNs)
	earlier, later := clocksNs[(len(clocksNs)-1)/2], clocksNs[len(clocksNs)/2]
	if earlier < seenNs-int64(skewLimit) {
		return later
	}
	return earlier
}

// clockLocked is what a member's clock shows now, or 0 if it has never said. The last report of one that is down
// still counts: without it a failover would leave one clock against another.
func (n *node) clockLocked(id memberID) int64 {
	if id == n.id {
		return time.Now().Add(n.o.skew()).UnixNano()
	}
	if p := n.peers[id]; p != nil && p.report.ClockNs != 0 {
		return p.report.ClockNs + int64(n.o.Uptime()-p.lastContact)
	}
	return 0
}

func (n *node) agreedTimeLocked() int64 {
	clocks := append(make([]int64, 0, maxMembers+1), n.clockLocked(n.id))
	for _, m := range n.state.Members {
		if ns := n.clockLocked(m.ID); ns != 0 && m.ID != n.id {
			clocks = append(clocks, ns)
		}
	}
	var seenNs int64
	if k := len(n.state.Elections); k > 0 {
		seenNs = n.state.Elections[k-1].At.UnixNano()
	}
	return agreedTime(clocks, seenNs)
}

// skewLocked is how far a member's clock is ahead of the group's, or 0 if they agree.
func (n *node) skewLocked(id memberID) time.Duration {
	ns := n.clockLocked(id)
	if skew := time.Duration(ns - n.agreedTimeLocked()); ns != 0 && skew.Abs() >= skewLimit {
		return skew.Round(skewLimit)
	}
	return 0
}
