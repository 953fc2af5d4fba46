package rebuild

import (
	"slices"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
)

// step is one kind of work on a file. Earlier ones go first.
type step uint8

const (
	stepTidy step = iota
	stepAlign
	stepRepair
	stepThaw
	stepCompare
	stepReconstruct
	stepCopy
	stepEncode
	stepSettle
	stepCount
)

func (s step) String() string {
	return [...]string{"tidy", "align", "repair", "thaw", "compare", "reconstruct", "copy", "encode", "settle"}[s]
}

// departures names the objects that are to leave their OSTs, each with the OSTs that it may go to; none stands for any.
type departures map[layout.Stripe][]layout.OSTIndex

// situation is all that decides what is done with a file.
type situation struct {
	*view
	file       *heal.File
	departures departures
	// align is nil unless a pending snapshot waits for the file.
	align *alignment
	// damaged says that an OST lists the file as damaged. fence is the highest layout fence that has refused one of its
	// clients.
	damaged bool
	fence   uint32
	coding  coding
}

// transfer brings one copy into sync, which then replaces its mirror's other copy of the stripe.
type transfer struct {
	component uint32
	// target has no object yet if there are places, one of which gets it.
	target layout.Copy
	places []layout.OSTIndex
	bytes  uint64
	// sources counts the copies that can be read. onlyMoves says that no lack of redundancy calls for the transfer.
	sources   int
	onlyMoves bool
	// makesRoom says that the target may take of its OST's headroom, since larger objects go once it is filled.
	makesRoom bool
}

// plan is the steps that a file needs and that are possible now.
type plan struct {
	needs [stepCount]bool
	// transfers are those of the steps reconstruct and copy.
	transfers []transfer
}

func (x situation) plan() (p plan) {
	l := &x.file.Layout
	p.needs[stepAlign] = x.align != nil
	if x.file.Restored { // Any other step could overwrite or drop the newest copy.
		p.needs[stepTidy] = x.mayElect() || l.Gen < x.fence
		return p
	}
	tidied := l.Clone()
	p.needs[stepTidy] = x.tidy(&tidied) || l.Gen < x.fence
	p.needs[stepRepair] = l.HasCopies() && x.damaged
	if p.needs[stepTidy] {
		return p
	}
	copies, shards := x.transfers(), x.replacements()
	p.transfers = slices.Concat(shards, copies)
	p.needs[stepCopy] = len(copies) > 0
	p.needs[stepReconstruct] = len(shards) > 0
	p.needs[stepThaw] = x.toThaw() != nil
	p.needs[stepEncode] = x.toEncode() != nil
	reachable := true
	for c := range writableObjects(l) {
		reachable = reachable && (!inSync(c) || x.osts[c.OST].ready)
	}
	p.needs[stepCompare] = x.needsVerification() && (reachable || !l.Unsettled)
	p.needs[stepSettle] = l.Unsettled && reachable && !p.needs[stepCompare]
	return p
}

// uncheckedOST returns an OST that prevents the verification of a file in sync. Its object may be the missing one, and
// no OST reports that. With snapshots, the OST may also have been rolled back, and lack the history of an empty object.
func (x situation) uncheckedOST(hasSnapshots bool) (layout.OSTIndex, bool) {
	for s := range stripesAndShardsOf(&x.file.Layout) {
		for _, c := range s.filter(inSync) {
			o := x.osts[c.OST]
			awaitsAbsent := s.component.Coded() || hasSnapshots
			mayReturn := !o.ready && !o.overdue
			if o.expected || (awaitsAbsent && mayReturn) {
				return c.OST, true
			}
		}
	}
	return 0, false
}

// lastUpset is when an OST with a copy in sync last started or evicted a writer.
func (x situation) lastUpset() (at time.Time) {
	for c := range writableObjects(&x.file.Layout) {
		if calm := x.osts[c.OST].calm; inSync(c) && calm.After(at) {
			at = calm
		}
	}
	return at
}

func (x situation) needsVerification() bool {
	mayHaveLostWrites := x.file.Layout.Unsettled && x.lastUpset().After(x.file.Since)
	return x.file.Compare || mayHaveLostWrites
}

// tidy makes the changes to the file's layout that need no data, and reports whether there were any.
func (x situation) tidy(l *layout.Layout) (changed bool) {
	for i := range l.Components {
		changed = tidySeal(&l.Components[i]) || changed
	}
	for s := range stripesOf(l) {
		for i := range s.copies {
			if c := &s.copies[i]; c.State == layout.Failed {
				c.State = layout.Stale
				changed = true
			}
		}
		if primary := x.bestPrimary(s); l.Unsettled && primary != s.primary() {
			s.component.Stripes[s.index] = primary
			changed = true
		}
		var drop []layout.Copy
		for _, m := range s.mirrors {
			drop = append(drop, x.surplus(s, m)...)
		}
		if len(drop) > 0 {
			s.component.Copies = slices.DeleteFunc(s.component.Copies, func(c layout.Copy) bool {
				return slices.Contains(drop, c)
			})
			changed = true
		}
	}
	if slices.ContainsFunc(l.Components, func(c layout.Component) bool {
		return len(c.Mirrors) == 1 && len(c.Stripes) > 0 && len(c.Copies) == len(c.Stripes)
	}) {
		l.Simplify()
		changed = true
	}
	return changed
}

const (
	// recentStart is how long before its first look at an adopted file the MDT assumes it to have been written.
	recentStart = 2 * time.Minute
	// sameStart is how far apart OSTs may have started and count as having restarted together.
	sameStart = 10 * time.Second
)

// bestPrimary is the copy that a write-pending stripe should be read from. An OST that is down or has restarted may
// have lost writes.
func (x situation) bestPrimary(s stripe) layout.Stripe {
	was, since := x.osts[s.primary().OST], x.file.Since
	for _, c := range x.sources(s) {
		switch started := x.osts[c.OST].started; {
		case was.away, was.started.After(since) && !started.After(since):
			return c.Stripe
		case x.file.Adopted && was.started.After(since.Add(-recentStart)) && was.started.Sub(started) > sameStart:
			return c.Stripe
		}
	}
	return s.primary()
}

func (x situation) leaving(c layout.Copy) bool {
	_, leaves := x.departures[c.Stripe]
	return leaves
}

// stays reports whether there is no reason to replace a copy by one elsewhere.
func (x situation) stays(s stripe, c layout.Copy) bool {
	o := x.osts[c.OST]
	cannotSync := !inSync(c) && o.up && !o.open
	return !o.overdue && !x.leaving(c) && !x.crowded(s, c) && !cannotSync
}

// surplus returns the copies of a mirror that are out of sync and will not be brought into it.
func (x situation) surplus(s stripe, m layout.Mirror) []layout.Copy {
	copies := s.ofMirror(m.ID)
	behind := slices.DeleteFunc(slices.Clone(copies), inSync)
	switch {
	case len(behind) == 0:
		return nil
	case len(copies) == 1:
		if x.leaving(behind[0]) && len(x.sources(s)) > 0 {
			return behind
		}
		return nil
	case slices.ContainsFunc(copies, func(c layout.Copy) bool { return inSync(c) && x.stays(s, c) && x.osts[c.OST].up }):
		return behind // A move was given up, or the OST has returned.
	case !slices.ContainsFunc(behind, func(c layout.Copy) bool { return x.stays(s, c) && !x.osts[c.OST].longAway }):
		return behind[:1] // The replacement needs a replacement.
	}
	return nil
}

// transfers returns one transfer for each stripe that needs any and has a source. Missing copies go before those that
// only move.
func (x situation) transfers() (list []transfer) {
	for s := range stripesOf(&x.file.Layout) {
		sources := x.sources(s)
		var found []transfer
		for _, m := range s.mirrors {
			t, ok := x.transferOf(s, m)
			if !ok || len(sources) == 0 {
				continue
			}
			t.component = s.component.ID
			t.bytes = s.bytes(x.file)
			t.sources = len(sources)
			if i := slices.IndexFunc(sources, func(c layout.Copy) bool { return c.Mirror == m.ID }); i < 0 {
				found = slices.Insert(found, 0, t)
			} else {
				t.onlyMoves = x.leaving(sources[i])
				found = append(found, t)
			}
		}
		list = append(list, found[:min(len(found), 1)]...)
	}
	if len(list) == 0 {
		return x.spreadTransfers()
	}
	return list
}

func (x situation) transferOf(s stripe, m layout.Mirror) (t transfer, ok bool) {
	copies, staying := s.ofMirror(m.ID), false
	for _, c := range copies {
		if x.stays(s, c) {
			staying = true
			if !inSync(c) && x.osts[c.OST].ready {
				return transfer{target: c}, true
			}
		}
	}
	if staying || len(copies) > 1 {
		return t, false
	}
	t = transfer{target: layout.Copy{Index: s.index, Mirror: m.ID}, places: x.places(s, m)}
	for _, c := range copies {
		if only := x.departures[c.Stripe]; len(only) > 0 {
			t.places = slices.DeleteFunc(t.places, func(ost layout.OSTIndex) bool { return !slices.Contains(only, ost) })
		}
		// A copy in a bad place is better than none.
		if o := x.osts[c.OST]; len(t.places) == 0 && !inSync(c) && o.ready && !o.full {
			return transfer{target: c}, true
		}
	}
	return t, len(t.places) > 0 && len(s.copies) < layout.MaxCopies
}
