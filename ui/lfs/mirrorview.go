package lfs

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/layout"
)

// States of a mirrored file, by Lustre's names.
const (
	stateReadOnly     = "ro"
	stateWritePending = "wp"
	stateSyncPending  = "sp"
)

// mirrorsOf lists the mirrors of a layout in order of ID, each as its first component has it.
func mirrorsOf(l *layout.Layout) (all []layout.Mirror) {
	for i := range l.Components {
		all = append(all, l.Components[i].Mirrors...)
	}
	slices.SortStableFunc(all, func(a, b layout.Mirror) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(all, func(a, b layout.Mirror) bool { return a.ID == b.ID })
}

func mirrorCount(l *layout.Layout) int { return max(len(mirrorsOf(l)), 1) }

// mirrorState is empty for a file of one copy.
func mirrorState(l *layout.Layout) string {
	syncing := func(c layout.Component) bool {
		isSyncing := func(o layout.Copy) bool { return o.State == layout.Syncing }
		return slices.ContainsFunc(c.Copies, isSyncing) || slices.ContainsFunc(sealObjects(&c), isSyncing)
	}
	switch {
	case mirrorCount(l) == 1:
		return ""
	case slices.ContainsFunc(l.Components, syncing):
		return stateSyncPending
	case l.Unsettled || l.Degraded():
		return stateWritePending
	}
	return stateReadOnly
}

// entryID is the lcme_id of a component in one mirror. As in Lustre, the mirror is in its upper half, unless the component's ID needs that.
func entryID(mirror uint16, component uint32) uint32 {
	if component > math.MaxUint16 {
		return component
	}
	return uint32(mirror)<<16 | component
}

// byMirror returns a layout as Lustre shows it: the components that have no mirrors, and then all of the others for each mirror. Such an entry has
// one mirror and that mirror's copies; the objects of a coded component belong to each of its mirrors. The result is for printing, and does not
// pass Check.
func byMirror(l *layout.Layout) *layout.Layout {
	if !l.Mirrored() {
		return l
	}
	flat := &layout.Layout{Gen: l.Gen}
	for _, c := range l.Components {
		if len(c.Mirrors) == 0 {
			flat.Components = append(flat.Components, c)
		}
	}
	for _, mirror := range mirrorsOf(l) {
		for i := range l.Components {
			if m := l.Components[i].MirrorByID(mirror.ID); m != nil {
				flat.Components = append(flat.Components, entryOf(&l.Components[i], *m))
			}
		}
	}
	return flat
}

func entryOf(c *layout.Component, m layout.Mirror) layout.Component {
	e := *c
	e.ID = entryID(m.ID, c.ID)
	e.Flags = c.Flags | m.Flags
	e.Pool = cmp.Or(m.Pool, c.Pool)
	e.Mirrors = []layout.Mirror{m}
	if c.Coded() {
		return e
	}
	e.Stripes = nil
	e.Copies = nil
	for s := range c.Stripes {
		inSync := false
		for _, o := range c.CopiesOf(layout.StripeIndex(s)) {
			if o.Mirror == m.ID {
				e.Stripes = append(e.Stripes, o.Stripe)
				e.Copies = append(e.Copies, o)
				inSync = inSync || o.State == layout.InSync
			}
		}
		e.StripeOffset = layout.OffsetAny
		if !inSync {
			e.Flags |= layout.FlagStale
		}
	}
	return e
}

// mirrorID is that of an entry of byMirror, 0 for one without mirrors.
func mirrorID(entry *layout.Component) uint16 {
	if len(entry.Mirrors) == 0 {
		return 0
	}
	return entry.Mirrors[0].ID
}

// parseMirrorIDs reads ids with commas between them.
func parseMirrorIDs(text string) (ids []uint16, err error) {
	for item := range strings.SplitSeq(text, ",") {
		id, err := strconv.ParseUint(item, 10, 16)
		if err != nil || id == 0 {
			return nil, usagef("%s is not the id of a mirror (lfs getstripe shows them as lcme_mirror_id)", strconv.Quote(item))
		}
		ids = append(ids, uint16(id))
	}
	return ids, nil
}

// parseMirrorBound reads the id or the index of a mirror, with + for larger or - for smaller before it.
func parseMirrorBound(text string) (bound, error) {
	side, digits := cutSign(text)
	at, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return bound{}, usagef("%s is not the number of a mirror", strconv.Quote(text))
	}
	return bound{on: true, side: side, at: at}, nil
}

// mirrorTests are find's words about mirrors.
func mirrorTests() []word {
	return []word{
		{names: mirrorFlag, short: "N", test: func(_ *query, text string) (test, error) {
			a, err := parseNumber(text)
			return layoutTest(func(l *layout.Layout) bool { return a.holds(uint64(mirrorCount(l))) }), err
		}},
		{names: "mirror-state", test: func(_ *query, text string) (test, error) {
			want, not := strings.CutPrefix(text, "^")
			if want != stateReadOnly && want != stateWritePending && want != stateSyncPending {
				return test{}, usagef("%s is not a state of mirrors: ro, wp or sp", strconv.Quote(text))
			}
			return layoutTest(func(l *layout.Layout) bool {
				state := mirrorState(l)
				return state != "" && (state == want) != not
			}), nil
		}},
	}
}
