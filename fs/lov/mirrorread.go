package lov

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
)

// spreadBytes is how much of an object is read from one copy before the next takes over: enough for the OST's own read-ahead.
const spreadBytes = 16 << 20

// candidates are the members that may be read, without those in avoid.
func (m *mirror) candidates(avoid copySet) (s copySet) {
	var lost copySet
	for i, o := range m.members {
		switch {
		case !m.readable.has(i) || avoid.has(i) || !o.found.Load() || o.Excused():
		case o.lost.Load():
			lost |= 1 << i
		default:
			s |= 1 << i
		}
	}
	return cmp.Or(s, lost)
}

// leaveAt is the health at which reads leave an OST. The copies of an unsettled file differ after a writer's death, so its readers keep to the
// primary for as long as that works at all.
func (m *mirror) leaveAt() osc.Health {
	if m.v.layout.Unsettled {
		return osc.Away
	}
	return osc.Slow
}

// choose picks the member from which the object is read at off. ok is false if there is none; the index is then the primary's.
func (m *mirror) choose(avoid copySet, off uint64) (best int, ok bool) {
	candidates, first, preferred := m.candidates(avoid), uint64(m.primary), copySet(0)
	if !m.v.layout.Unsettled {
		first = first + uint64(m.v.f.set.spread) + off/spreadBytes
		preferred = m.preferred
	}
	best, lowest := m.primary, 0
	for k := range uint64(len(m.members)) {
		i := int((first + k) % uint64(len(m.members)))
		if !candidates.has(i) {
			continue
		}
		cost := 0
		if h := m.members[i].health(); h >= m.leaveAt() {
			cost = 2 * int(h)
		}
		if !preferred.has(i) {
			cost++
		}
		if !ok || cost < lowest {
			best = i
			lowest = cost
			ok = true
		}
	}
	return best, ok
}

// awaitRead begins a wait for member i that ends when another one would serve better.
func (m *mirror) awaitRead(ctx context.Context, p osc.Purpose, i int, avoid copySet) *osc.Wait {
	others := m.alternatives(i, avoid, m.leaveAt())
	return m.members[i].Await(ctx, p, &others)
}

// alternatives are the members that may take over from member i once its health has reached a limit.
func (m *mirror) alternatives(i int, avoid copySet, limit osc.Health) osc.Alternatives {
	others, candidates := osc.Alternatives{Limit: limit}, m.candidates(avoid|1<<i)
	for k, o := range m.members {
		if candidates.has(k) {
			others.OSTs[k] = o.OSC()
		}
	}
	return others
}

// noCopy is the error of a stripe without candidates.
func (m *mirror) noCopy() error {
	if slices.ContainsFunc(m.members, (*member).Excused) {
		return errLeft
	}
	return m.v.f.fail(status.Errorf(status.IO, "no copy of stripe %d can be read: see 'lctl rebuild_status'", m.members[0].s))
}

// unyielding is the context of a glimpse whose call cannot start over. Other calls stop waiting at an OST when the layout is recalled: they may be
// waiting for the very client whose write that copy has missed.
type unyielding struct{ context.Context }

// onAny runs fn, which changes nothing and needs no pinned lock, on one member after the other until it succeeds.
func (m *mirror) onAny(ctx context.Context, avoid copySet, off uint64, fn func(ctx context.Context, i int) error) (failed error) {
	purpose := osc.ToRead | osc.Yielding
	if _, ok := ctx.(unyielding); ok {
		purpose = osc.ToRead
	}
	for {
		i, ok := m.choose(avoid, off)
		if !ok {
			return cmp.Or(failed, m.noCopy())
		}
		w := m.awaitRead(ctx, purpose, i, avoid)
		err := fn(w, i)
		if w.End() && err != nil {
			if purpose&osc.Yielding != 0 && m.members[i].Outdated() {
				return errLeft
			}
			continue
		}
		if !isFaultOfCopy(ctx, err) {
			return err
		}
		avoid = avoid | 1<<i
		failed = err
		m.v.f.readFailed()
	}
}

// otherCopy ends a read that has to lock another copy. It must release its locks first, which come later in the order of locking.
type otherCopy struct {
	// avoid is the member that has failed; nil if it was only slow.
	avoid *member
}

func (*otherCopy) Error() string { return "lov: another copy has to be read" }

// avoided is the members on which a call has failed.
type avoided []*member

// retries reports whether err asks for another attempt, and notes what that has to avoid.
func (a *avoided) retries(err error) bool {
	e, ok := errors.AsType[*otherCopy](err)
	if ok && e.avoid != nil {
		*a = append(*a, e.avoid)
	}
	return ok
}

func (m *mirror) failed(list avoided) (s copySet) {
	for i, o := range m.members {
		if slices.Contains(list, o) {
			s |= 1 << i
		}
	}
	return s
}

// onLead runs fn, which reads, on the member that sp has locked for that.
func (m *mirror) onLead(ctx context.Context, sp *span, fn func(context.Context, *member, ldlm.Handle) error) error {
	p := sp.pin.copies
	o := m.members[p.lead]
	w := m.awaitRead(ctx, osc.ToRead|osc.OnDisk, p.lead, sp.avoid)
	err := fn(w, o, p.pins[p.lead].Handle())
	switch notNeeded := w.End(); {
	case notNeeded && err != nil, !m.candidates(0).has(p.lead): // The second: it may have dropped this client's own writes meanwhile.
		return &otherCopy{}
	case isFaultOfCopy(ctx, err):
		m.v.f.readFailed()
		if m.candidates(sp.avoid|1<<p.lead)&m.candidates(0) != 0 {
			return &otherCopy{o}
		}
	}
	return err
}

func (m *mirror) read(ctx context.Context, sp *span, b []byte, off uint64, _ bool) (uint64, error) {
	p := sp.pin.copies
	if p.piecewise {
		return 0, m.readPiecewise(ctx, p, b, off)
	}
	err := m.onLead(ctx, sp, func(ctx context.Context, o *member, lock ldlm.Handle) error { return o.Read(ctx, b, off, lock) })
	if sp.avoid != 0 && !sp.avoid.has(p.lead) && errors.Is(err, status.IO) {
		return 0, &otherCopy{m.members[p.lead]} // With all copies avoided, the next attempt is piecewise.
	}
	return 0, err
}

func (m *mirror) seek(ctx context.Context, sp *span, off uint64, hole bool) (at uint64, found bool, err error) {
	err = m.onLead(ctx, sp, func(ctx context.Context, o *member, lock ldlm.Handle) (err error) {
		at, found, err = o.Seek(ctx, off, hole, lock)
		return err
	})
	return at, found, err
}

func (m *mirror) fileSize(ctx context.Context, sp *span) (uint64, error) {
	s, err := m.glimpse(unyielding{ctx}, sp) // The locks know, so this sends no request.
	return s.Size, err
}

func (m *mirror) glimpse(ctx context.Context, sp *span) (Sizes, error) {
	return m.glimpseUnlocked(ctx, sp.slot)
}

// glimpseUnlocked asks the first copy that has its object.
func (m *mirror) glimpseUnlocked(ctx context.Context, sl *slot) (s Sizes, err error) {
	err = m.onAny(ctx, 0, 0, func(ctx context.Context, i int) (err error) {
		if s, err = sl.glimpseObject(ctx, &m.members[i].Object); s.Missing {
			return errMissingObject
		}
		return err
	})
	if s.Missing {
		return s, nil
	}
	return s, err
}

// contact tries the OST of member i if that is untried, and returns when it has replied or another copy would serve better. It comes before
// a call that has no alternative once it has found the OST healthy.
func (m *mirror) contact(ctx context.Context, i int) {
	o := m.members[i]
	if !o.found.Load() || !o.OSC().Untried() {
		return
	}
	w := m.awaitRead(ctx, osc.ToRead, i, 0)
	_ = o.OSC().Ping(w) // Its health tells the outcome.
	w.End()
}

// Version is the primary's, as the MDT counts it, unless that is away.
func (m *mirror) Version(ctx context.Context) (n uint64, err error) {
	m.contact(ctx, m.primary)
	for primary := m.members[m.primary]; primary.health() < osc.Away && m.candidates(0).has(m.primary); {
		w := primary.Await(ctx, osc.ToRead|osc.Yielding, new(m.alternatives(m.primary, 0, osc.Away)))
		n, err = primary.Version(w)
		if !w.End() || err == nil {
			return n, err
		}
		if primary.Outdated() {
			return 0, errLeft
		}
	}
	err = m.onAny(ctx, 0, 0, func(ctx context.Context, i int) (err error) {
		n, err = m.members[i].Version(ctx)
		return err
	})
	return n, err
}

func (m *mirror) reader(off uint64) *osc.Object {
	i, ok := m.choose(0, off)
	if !ok {
		return nil
	}
	return &m.members[i].Object
}

func (m *mirror) reachable() bool { return slices.ContainsFunc(m.members, (*member).answers) }

func (m *mirror) advise(ctx context.Context, drop bool, e extent.Extent) error {
	for i, o := range m.members {
		m.contact(ctx, i)
		if !o.answers() {
			continue
		}
		if err := o.Advise(ctx, drop, e); err != nil {
			return err
		}
	}
	return nil
}
