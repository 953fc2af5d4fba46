package boltdev

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// damages is a list of damage. The methods that take keys need the ranges of one table, merged.
type damages []store.Damage

// maxDamages bounds a merged list. Beyond it neighbouring ranges are joined, which refuses more keys but never gives a
// wrong result.
const maxDamages = 8192

func overlaps(d *store.Damage, keys span) bool {
	return boltfile.Below(keys.from, d.To) && boltfile.Below(d.From, keys.to)
}

// same reports whether two entries are about the same damage.
func same(a, b *store.Damage) bool {
	if a.Table == "" || a.Table != b.Table {
		return a.Table == b.Table && a.Cause == b.Cause
	}
	return overlaps(a, span{b.From, b.To})
}

func isOneKey(d *store.Damage) bool {
	return len(d.To) == len(d.From)+1 && d.To[len(d.From)] == 0 && bytes.HasPrefix(d.To, d.From)
}

// clone returns a Damage for a caller to keep.
func clone(d *store.Damage) *store.Damage {
	return &store.Damage{Table: d.Table, From: bytes.Clone(d.From), To: bytes.Clone(d.To), Cause: d.Cause}
}

// merged returns a new list with more in it, by table and key, in which no ranges overlap.
func (l damages) merged(more ...store.Damage) damages {
	all := slices.Concat(l, more)
	slices.SortStableFunc(all, func(a, b store.Damage) int {
		if a.Table == "" && b.Table == "" {
			return cmp.Compare(a.Cause, b.Cause)
		}
		return cmp.Or(cmp.Compare(a.Table, b.Table), bytes.Compare(a.From, b.From))
	})
	for all = all.joined(false); len(all) > maxDamages; {
		all = all.joined(true)
	}
	return all
}

// widened is merged for the lost ranges of a running device. A range that takes in new damage takes its cause too: by
// the cause a caller that has rebuilt the range's records can tell that more have been lost there since.
func (l damages) widened(more ...store.Damage) damages {
	all := l.merged(more...)
	for _, d := range more {
		if around := all.of(d.Table).covering(d.From); d.Table != "" && around != nil {
			around.Cause = d.Cause
		}
	}
	return all
}

// joined joins overlapping ranges of a sorted list in place, and with pairs every second one with its neighbour.
func (l damages) joined(pairs bool) damages {
	out := l[:0]
	for i, d := range l {
		n := len(out) - 1
		isPair := pairs && i%2 == 1 && out[n].Table == d.Table
		joins := n >= 0 && (same(&out[n], &d) || isPair)
		if !joins {
			out = append(out, d)
		} else if out[n].To != nil && boltfile.Below(out[n].To, d.To) {
			out[n].To = d.To
		}
	}
	return out
}

// without returns a list without some entries. It is l itself if there are none such.
func (l damages) without(drop func(store.Damage) bool) damages {
	if !slices.ContainsFunc(l, drop) {
		return l
	}
	return slices.DeleteFunc(slices.Clone(l), drop)
}

// of returns the part of a merged list that is about a table.
func (l damages) of(table string) damages {
	first := sort.Search(len(l), func(i int) bool { return l[i].Table >= table })
	end := sort.Search(len(l), func(i int) bool { return l[i].Table > table })
	return l[first:end:end]
}

// from returns the ranges that end above key.
func (l damages) from(key []byte) damages {
	return l[sort.Search(len(l), func(i int) bool { return boltfile.Below(key, l[i].To) }):]
}

// covering returns the range that key lies in, or nil.
func (l damages) covering(key []byte) *store.Damage {
	if l = l.from(key); len(l) > 0 && l[0].Covers(key) {
		return &l[0]
	}
	return nil
}

// findings is the damage that is in the file, as far as it is known. Once a commit or a rebuild has removed it, what it
// has cost is in the state's lost ranges.
type findings struct {
	mu   sync.Mutex
	list damages // guarded by mu
}

// note adds damage that was found in a state, and logs what is new. It returns false if the damage may have been
// removed since.
func (d *Device) note(s *state, found ...store.Damage) bool {
	d.found.mu.Lock()
	if s.repairs != d.readers.current.Load().repairs {
		d.found.mu.Unlock()
		return false
	}
	news := d.found.unknownLocked(found)
	d.found.list = d.found.list.merged(found...)
	d.found.mu.Unlock()
	logDamage(d.o, news)
	if len(found) > 0 { // Also for known damage: the reader that found it first may not have got here yet.
		d.stepDownIfReplaceable()
	}
	return true
}

func (f *findings) unknownLocked(l damages) damages {
	return l.without(func(found store.Damage) bool {
		return slices.ContainsFunc(f.list, func(known store.Damage) bool { return same(&known, &found) })
	})
}

// removed notes that damage has left the file, and with all that none is left. The state that shows this is current.
func (d *Device) removed(gone damages, all bool) {
	d.found.mu.Lock()
	news := d.found.unknownLocked(gone)
	d.found.list = d.found.list.without(func(known store.Damage) bool {
		return all || slices.ContainsFunc(gone, func(g store.Damage) bool { return same(&known, &g) })
	})
	d.found.mu.Unlock()
	d.tellDamage(news)
}

func (d *Device) tellDamage(news damages) {
	logDamage(d.o, news)
	if len(news) > 0 {
		d.stepDownIfReplaceable()
	}
}

func logDamage(o Options, l damages) {
	for _, d := range l {
		if d.Table == "" {
			o.Log.Error("the database is damaged outside its tables", "dir", o.Dir, "cause", d.Cause)
		} else {
			o.Log.Error("damaged records: reading them fails until they are overwritten; to repair, stop the target and run strake check --repair, "+
				"unless it has replicas",
				"dir", o.Dir, "table", d.Table,
				"from", fmt.Sprintf("%x", d.From), "to", fmt.Sprintf("%x", d.To), "cause", d.Cause)
		}
	}
}

// Damaged implements store.Verifier. A damaged record leaves the list when the Put or Delete of its key is committed. A
// wider range stays until ForgetDamage.
func (d *Device) Damaged() []store.Damage {
	d.found.mu.Lock()
	s, found := d.readers.current.Load(), d.found.list
	d.found.mu.Unlock()
	all := s.lost.merged(found.without(s.inBacklog)...)
	for i := range all {
		all[i] = *clone(&all[i])
	}
	return all
}

// ForgetDamage commits what is published and then drops the lost ranges: keys that are missing in them count as absent
// from now on. It is durable when it returns. Damage that is still in the file stays; Salvage removes that.
func (d *Device) ForgetDamage() error {
	if err := d.WaitStored(context.Background(), d.Last()); err != nil {
		return err
	}
	return d.change("forgetting lost records", func(r *records) { r.lost = nil })
}
