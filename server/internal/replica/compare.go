package replica

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// Compare compares the next slice of the leader's tables with that of every replica that is there, which thereby verifies its own checksums.
// A replica that differs is rebuilt; if a majority agrees against the leader, the leader is. A pass begins with an empty cursor and is
// complete when next is nil. A cursor is a table's name, a zero byte and a key.
func (t *ServingTerm) Compare(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error) {
	names := t.n.o.tableNames()
	name, from, _ := bytes.Cut(cursor, []byte{0})
	table := max(slices.Index(names, string(name)), 0)
	t.n.mu.Lock()
	v := t.n.state
	others := slices.DeleteFunc(slices.Clone(v.Members), func(m member) bool { return !t.n.soundLocked(m) })
	t.n.mu.Unlock()
	if len(others) == 0 || len(t.Device.Damaged()) > 0 {
		return nil, 0, nil
	}
	own, err := t.Device.ReadSlice(names[table], from, nil)
	if err != nil {
		return nil, 0, err
	}
	if v.format() < t.n.o.format && len(from) == 0 && isEmpty(own.Records) {
		others = nil // An older replica may not know the table.
	}
	differs := map[memberID]string{}
	for _, m := range others {
		difference, err := t.compareWith(ctx, m, own)
		if err != nil && status.Of(err) != status.Again && !t.n.dropsOut(ctx, m) {
			return nil, 0, fmt.Errorf("comparing with %s: %w", m.Name, err)
		}
		if difference != "" {
			differs[m.ID] = difference
		}
	}
	if err := t.settle(ctx, &v, differs); err != nil {
		return nil, 0, err
	}
	if own.To == nil {
		table++
	}
	if table < len(names) {
		next = slices.Concat([]byte(names[table]), []byte{0}, own.To)
	}
	return next, int64(len(own.Records)), nil
}

func isEmpty(r boltdev.Records) bool {
	return r.Each(func(string, []byte, []byte) error { return io.EOF }) == nil
}

// settle requests the rebuilds that differences call for.
func (t *ServingTerm) settle(ctx context.Context, s *state, differs map[memberID]string) error {
	for _, difference := range differs {
		if s.majority(func(m member) bool { return differs[m.ID] == difference }) {
			t.n.tables.distrust("scrub found that it differs from the majority, which has " + difference)
			return nil
		}
	}
	for id, difference := range differs {
		t.n.o.Log.Error("a replica's tables differ from the leader's: it is rebuilt", "node", s.member(id).Name, "has", difference)
		if err := t.n.call(ctx, id, verbRebuild, "scrub found that it differs from the leader, with "+difference, nil); err != nil {
			return err
		}
	}
	return nil
}

// compareWith describes the first record in which a member differs from a slice, and returns "" if there is none.
func (t *ServingTerm) compareWith(ctx context.Context, m member, own boltdev.Slice) (string, error) {
	c, done, err := t.n.dialWatched(ctx, m)
	if err != nil {
		return "", err
	}
	defer done()
	for q := (sliceRequest{Slice: own, Unless: digest(own.Records)}); ; q.Unless = nil {
		theirs, err := c.fetchSlice(q)
		if err != nil {
			return "", err
		}
		if theirs.Same {
			theirs.Records = own.Records
		}
		if difference, err := t.difference(ctx, own, theirs.Slice); difference != "" || err != nil || bytes.Equal(theirs.To, own.To) {
			return difference, err
		}
		q.From = theirs.To
	}
}

// difference compares a slice with a newer one of a part of its range. Keys that the log has changed in between do not count.
func (t *ServingTerm) difference(ctx context.Context, own, theirs boltdev.Slice) (string, error) {
	if bytes.Equal(own.Records, theirs.Records) {
		return "", nil
	}
	odd, err := oddRecords(own, theirs)
	if err != nil || len(odd) == 0 {
		return "", err
	}
	if err := t.Device.WaitCommitted(ctx, theirs.Transno); err != nil {
		return "", err
	}
	at := own.Transno
	err = t.n.eachChange(t.n.covered(at), t.n.view().Index, func(_ uint64, changes boltdev.Entry) error {
		if at >= theirs.Transno || changes.Last() <= at || changes.Previous() > at {
			return nil
		}
		at = changes.Last()
		return changes.Records().Each(func(table string, key, _ []byte) error {
			if table == own.Table {
				delete(odd, string(key))
			}
			return nil
		})
	})
	if err == nil && at < theirs.Transno {
		err = boltdev.ErrGap
	}
	if err != nil || len(odd) == 0 {
		return "", err
	}
	key := slices.Min(slices.Collect(maps.Keys(odd)))
	return fmt.Sprintf("%s for key %x of table %s", odd[key], key, own.Table), nil
}

// oddRecords says what theirs has, for each key of its range in which the slices differ.
func oddRecords(own, theirs boltdev.Slice) (map[string]string, error) {
	values, odd, keys := map[string]string{}, map[string]string{}, store.Damage{From: theirs.From, To: theirs.To}
	err := own.Records.Each(func(_ string, key, value []byte) error {
		if keys.Covers(key) {
			values[string(key)] = string(value)
			odd[string(key)] = "no record"
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return odd, theirs.Records.Each(func(_ string, key, value []byte) error {
		if mine, ok := values[string(key)]; ok && mine == string(value) {
			delete(odd, string(key))
		} else {
			odd[string(key)] = fmt.Sprintf("a record of digest %.4x", digest(value))
		}
		return nil
	})
}

// dropsOut reports whether a member that has failed a request turns out to be down or in a rebuild.
func (n *node) dropsOut(ctx context.Context, m member) bool {
	ctx, cancel := context.WithTimeout(ctx, silentTicks*n.o.tick)
	defer cancel()
	return n.await(ctx, func() bool { return !n.soundLocked(m) }) == nil
}
