package rebuild

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/internal/rules/space"
	"github.com/strakefs/strake/server/internal/heal"
)

// census counts all files as they fare in one view. The MDT keeps it exact as layouts change; a view that differs needs a new one.
// It goes by the rule of layout.ReadableFrom, but knows no sizes, and so takes each stripe to have bytes.
type census struct {
	view *view
	stop context.CancelFunc

	mu                                      sync.Mutex
	byCopies, byHosts                       [layout.MaxMirrors + 1]int64 // guarded by mu
	mirrored, degraded, unplaced, unsettled int64                        // guarded by mu
	noSpace                                 int64                        // unplaced files that only lack room; guarded by mu
	// These count by OST: all objects, those of mirrored components on OSTs that are down, and copies that should leave their failure
	// domain to another. guarded by mu
	objects, copies, crowded map[layout.OSTIndex]int64
	codes                    codeCounts // guarded by mu
}

func newCensus(v *view) *census {
	return &census{
		view: v, objects: map[layout.OSTIndex]int64{}, copies: map[layout.OSTIndex]int64{}, crowded: map[layout.OSTIndex]int64{},
		codes: codeCounts{waitingBy: map[codeInPool]int64{}},
	}
}

// Change implements heal.Counter. It runs within creates, and allocates nothing.
func (c *census) Change(was, now *layout.Layout, files int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if was != nil {
		c.addLocked(was, -files)
	}
	if now != nil {
		c.addLocked(now, files)
	}
}

func (c *census) addLocked(l *layout.Layout, n int64) {
	copies, hosts, degraded, unplaced := layout.MaxMirrors, layout.MaxMirrors, false, false
	noDomain := false
	c.codes.add(l, n)
	for i := range l.Components {
		component := &l.Components[i]
		if component.Coded() {
			for set := range component.Sets {
				count := c.addSetLocked(component, set, n)
				copies, hosts = min(copies, count.copies), min(hosts, count.hosts)
				degraded, unplaced, noDomain = degraded || count.degraded, unplaced || count.unplaced, noDomain || count.noDomain
			}
			continue
		}
		for o := range component.Objects {
			if !component.IsParity(o.Index) { // A shape has none of that.
				c.objects[o.OST] += n
			}
		}
		for k := range layout.StripeIndex(len(component.Stripes)) {
			usable := component.CopiesOfStripe(k, c.view.isUp)
			copies = min(copies, usable)
			if len(component.Mirrors) == 0 {
				hosts = min(hosts, usable)
				continue
			}
			s := stripe{component, k, component.Mirrors, component.CopiesOf(k)}
			hosts = min(hosts, c.addStripeLocked(s, n))
			if usable < len(s.mirrors) {
				degraded, unplaced = true, unplaced || c.view.unplaced(s, false)
				noDomain = noDomain || unplaced && c.view.unplaced(s, true)
			}
		}
	}
	c.byCopies[copies] += n
	c.byHosts[hosts] += n
	count := func(to *int64, holds bool) {
		if holds {
			*to += n
		}
	}
	count(&c.mirrored, l.HasCopies())
	count(&c.degraded, degraded && copies > 0)
	count(&c.unplaced, unplaced && copies > 0)
	count(&c.noSpace, unplaced && !noDomain && copies > 0)
	count(&c.unsettled, l.Unsettled)
}

// addStripeLocked counts the objects of a mirrored stripe, and returns the number of hosts that its usable copies have.
func (c *census) addStripeLocked(s stripe, n int64) (hosts int) {
	names := make([]string, 0, layout.MaxCopies)
	for _, o := range s.copies {
		switch ost := c.view.osts[o.OST]; {
		case !ost.up:
			c.copies[o.OST] += n
		case inSync(o):
			if !slices.Contains(names, ost.Host) {
				names = append(names, ost.Host)
			}
			if c.view.crowded(s, o) {
				c.crowded[o.OST] += n
			}
		}
	}
	return len(names)
}

func (v *view) isUp(o layout.Copy) bool { return v.osts[o.OST].up }

// unplaced reports whether a mirror of the stripe has no copy that is or can become usable where it is, and no OST for a new one.
// With ifRoom it takes full OSTs to have room.
func (v *view) unplaced(s stripe, ifRoom bool) bool {
	return slices.ContainsFunc(s.mirrors, func(m layout.Mirror) bool {
		for _, c := range s.copies {
			if o := v.osts[c.OST]; c.Mirror == m.ID && o.up && (inSync(c) || !o.full || ifRoom) {
				return false
			}
		}
		for ost, o := range v.osts {
			if v.takes(s, m, ost) || ifRoom && (o.full || o.tight) && v.suits(s, m, ost) {
				return false
			}
		}
		return true
	})
}

// fits reports whether the counts are right for v. c may be nil.
func (c *census) fits(v *view) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.degraded > 0 { // Only then does it matter where new copies can go.
		return c.view.equal(v, func(o ostState) ostState {
			o.started, o.calm = time.Time{}, time.Time{}
			o.away, o.longAway, o.room = false, false, space.Ample
			return o
		})
	}
	return maps.EqualFunc(c.view.osts, v.osts, func(a, b ostState) bool { return a.up == b.up && (c.mirrored == 0 || a.Location == b.Location) })
}

// misplaced returns the OSTs that are overdue and have copies, or have a copy that shares a domain. c may be nil.
func (c *census) misplaced(v *view) (osts []layout.OSTIndex) {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for ost := range c.objects {
		if c.crowded[ost] > 0 || (c.copies[ost] > 0 && v.osts[ost].overdue) {
			osts = append(osts, ost)
		}
	}
	return osts
}

// takeCensus replaces a census that does not fit.
func (h *Healer) takeCensus() {
	v := h.refresh()
	if h.census.Load().fits(v) {
		return
	}
	for _, o := range v.osts {
		if !o.up && !o.away { // It is probably about to connect.
			return
		}
	}
	ctx, stop := context.WithCancel(h.ctx)
	began := time.Now()
	var c *census
	err := h.o.Files.Count(ctx, func() heal.Counter {
		c = newCensus(v)
		c.stop = stop
		return c
	})
	if err != nil {
		stop()
		if h.ctx.Err() == nil {
			h.o.Log.Error("counting the copies of files", "err", err)
		}
		sleep(h.ctx, backoffMax)
		return
	}
	if old := h.census.Swap(c); old != nil {
		old.stop()
	}
	if len(c.misplaced(h.view.Load())) > 0 {
		handover.Wake(h.resweep)
	}
	sleep(h.ctx, time.Since(began)) // An OST that comes and goes must not keep the MDT scanning.
}

// buildIndex builds the MDT's index. Until it is complete, a census, a sweep and a drain read all inodes.
func (h *Healer) buildIndex() {
	if err := h.o.Files.BuildIndex(h.ctx); err != nil && h.ctx.Err() == nil {
		h.o.Log.Warn("without its index the MDT reads all inodes at each change of an OST: run strake check", "err", err)
		sleep(h.ctx, damageBackoffMax)
	}
}
