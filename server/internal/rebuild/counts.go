package rebuild

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/internal/rules/space"
	"github.com/strakefs/strake/server/internal/heal"
)

// fileCounts counts all files as they fare in one view. The MDT keeps it exact as layouts change; a view that differs
// needs a recount. It goes by the rule of layout.ReadableFrom, but knows no sizes, and so takes each stripe to have
// bytes.
type fileCounts struct {
	view *view
	stop context.CancelFunc

	mu                                         sync.Mutex
	byCopies, byHosts                          [layout.MaxMirrors + 1]int64 // guarded by mu
	mirrored, degraded, unplaced, writePending int64                        // guarded by mu
	noSpace                                    int64                        // unplaced files that only lack room; guarded by mu
	// These count by OST: all objects, those of mirrored components on OSTs that are down, and copies that should leave
	// their failure domain to another. guarded by mu
	objects, copies, crowded map[layout.OSTIndex]int64
	codes                    codeCounts // guarded by mu
}

func newFileCounts(v *view) *fileCounts {
	return &fileCounts{
		view: v, objects: map[layout.OSTIndex]int64{}, copies: map[layout.OSTIndex]int64{},
		crowded: map[layout.OSTIndex]int64{},
		codes:   codeCounts{waitingBy: map[codeInPool]int64{}},
	}
}

// Change implements heal.Counter. It runs within creates, and allocates nothing.
func (c *fileCounts) Change(was, now *layout.Layout, files int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if was != nil {
		c.addLocked(was, -files)
	}
	if now != nil {
		c.addLocked(now, files)
	}
}

func (c *fileCounts) addLocked(l *layout.Layout, n int64) {
	copies := layout.MaxMirrors
	hosts := layout.MaxMirrors
	degraded := false
	unplaced := false
	noDomain := false
	c.codes.add(l, n)
	for i := range l.Components {
		component := &l.Components[i]
		if component.Coded() {
			for set := range component.Sets {
				count := c.addSetLocked(component, set, n)
				copies = min(copies, count.copies)
				hosts = min(hosts, count.hosts)
				degraded = degraded || count.degraded
				unplaced = unplaced || count.unplaced
				noDomain = noDomain || count.noDomain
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
				degraded = true
				unplaced = unplaced || c.view.unplaced(s, false)
				if unplaced && !noDomain {
					noDomain = c.view.unplaced(s, true)
				}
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
	count(&c.writePending, l.Unsettled)
}

// addStripeLocked counts the objects of a mirrored stripe, and returns the number of hosts that its usable copies have.
func (c *fileCounts) addStripeLocked(s stripe, n int64) (hosts int) {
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

// unplaced reports whether a mirror of the stripe has no copy that is or can become usable where it is, and no OST for
// a new one. With ifRoom it takes full OSTs to have room.
func (v *view) unplaced(s stripe, ifRoom bool) bool {
	return slices.ContainsFunc(s.mirrors, func(m layout.Mirror) bool {
		for _, c := range s.copies {
			o := v.osts[c.OST]
			fits := inSync(c) || !o.full || ifRoom
			if c.Mirror == m.ID && o.up && fits {
				return false
			}
		}
		for ost, o := range v.osts {
			lacksOnlyRoom := ifRoom && (o.full || o.tight) && v.suits(s, m, ost)
			if v.takes(s, m, ost) || lacksOnlyRoom {
				return false
			}
		}
		return true
	})
}

// fits reports whether the counts are right for v. c may be nil.
func (c *fileCounts) fits(v *view) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.degraded > 0 { // Only then does it matter where new copies can go.
		return c.view.equal(v, func(o ostState) ostState {
			o.started = time.Time{}
			o.calm = time.Time{}
			o.away = false
			o.longAway = false
			o.room = space.Ample
			return o
		})
	}
	return maps.EqualFunc(c.view.osts, v.osts, func(a, b ostState) bool {
		return a.up == b.up && (c.mirrored == 0 || a.Location == b.Location)
	})
}

// misplaced returns the OSTs that are overdue and have copies, or have a copy that shares a domain. c may be nil.
func (c *fileCounts) misplaced(v *view) (osts []layout.OSTIndex) {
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

// fileCounter keeps the counts of all files in step with the view.
type fileCounter struct {
	ctx   context.Context
	files *heal.Files
	osts  *ostTable
	// sweepDue is signalled when new counts show misplaced copies.
	sweepDue chan struct{}
	log      *slog.Logger

	latest atomic.Pointer[fileCounts] // nil at first
}

// recount replaces counts that do not fit the view.
func (fc *fileCounter) recount() {
	v := fc.osts.refresh()
	if fc.latest.Load().fits(v) {
		return
	}
	for _, o := range v.osts {
		if !o.up && !o.away { // It is probably about to connect.
			return
		}
	}
	ctx, stop := context.WithCancel(fc.ctx)
	began := time.Now()
	var c *fileCounts
	err := fc.files.Count(ctx, func() heal.Counter {
		c = newFileCounts(v)
		c.stop = stop
		return c
	})
	if err != nil {
		stop()
		if fc.ctx.Err() == nil {
			fc.log.Error("counting the copies of files", "err", err)
		}
		sleep(fc.ctx, backoffMax)
		return
	}
	if old := fc.latest.Swap(c); old != nil {
		old.stop()
	}
	if len(c.misplaced(fc.osts.view.Load())) > 0 {
		handover.Wake(fc.sweepDue)
	}
	sleep(fc.ctx, time.Since(began)) // An OST that comes and goes must not keep the MDT scanning.
}

// buildIndex builds the MDT's index. Until it is complete, a recount, a sweep and a drain read all inodes.
func (fc *fileCounter) buildIndex() {
	if err := fc.files.BuildIndex(fc.ctx); err != nil && fc.ctx.Err() == nil {
		fc.log.Warn("without its index the MDT reads all inodes at each change of an OST: run strake check", "err", err)
		sleep(fc.ctx, damageBackoffMax)
	}
}

// countUnusable counts the files that have a stripe without a usable copy in a view.
func (fc *fileCounter) countUnusable(ctx context.Context, then *view) (uint64, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var c *fileCounts
	err := fc.files.Count(ctx, func() heal.Counter {
		c = newFileCounts(then)
		return c
	})
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return unsigned(c.byCopies[0]), nil
}
