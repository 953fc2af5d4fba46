package mdt

import (
	"bytes"
	"errors"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// slot is where a new entry goes.
type slot struct {
	cookie uint64
	run    bool
	// mark says that first, ordinal 0 of the run, has to be told that it has more now.
	mark  bool
	first record.Dirent
}

// entryScan looks for one name among the entries of its hash. Its fn is bound once, so that a lookup makes no closure.
type entryScan struct {
	fn    func(key, value []byte) bool
	name  []byte
	found bool
	entry record.Dirent
	err   error
	used  [record.Ordinals / 64]uint64
	count int
}

func (s *entryScan) init() { s.fn = s.visit }

func (s *entryScan) visit(key, value []byte) bool {
	var d record.Dirent
	if s.err = d.Decode(key, value); s.err != nil {
		return false
	}
	if len(d.Name) == 0 {
		return true
	}
	o := key[len(key)-1] & (record.Ordinals - 1)
	s.used[o/64] |= 1 << (o % 64)
	s.count++
	if !bytes.Equal(d.Name, s.name) {
		return true
	}
	s.entry, s.found = d, true
	s.entry.Name = s.name
	return false
}

// find looks a name up in a folder. Without it the error is NotExist, and then the slot is where a new entry of that
// name goes; its run may be full (NoSpace of putNew). The entry's name is the argument.
func (o *op) find(folder fid.FID, name []byte) (record.Dirent, slot, error) {
	h := o.h.key.Hash(name)
	key := record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], folder, h.Cookie(0))
	v, err := o.h.dev.Get(o.e, o.h.tables.Dirent, key)
	if errors.Is(err, store.ErrNotFound) {
		return record.Dirent{}, slot{cookie: h.Cookie(0)}, status.NotExist
	}
	if err != nil {
		return record.Dirent{}, slot{}, err
	}
	var d record.Dirent
	if err := d.Decode(key, v); err != nil {
		return record.Dirent{}, slot{}, err
	}
	if bytes.Equal(d.Name, name) {
		d.Name = name
		return d, slot{}, nil
	}
	if !d.Run {
		return record.Dirent{}, slot{cookie: h.Cookie(1), mark: true, first: d}, status.NotExist
	}
	return o.findInRun(folder, name, &d)
}

// findInRun looks a name up among the entries of its hash. first is ordinal 0.
func (o *op) findInRun(folder fid.FID, name []byte, first *record.Dirent) (record.Dirent, slot, error) {
	h := o.h.key.Hash(name)
	s := &o.scan
	s.name, s.found, s.err, s.count = name, false, nil, 0
	clear(s.used[:])
	from := record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], folder, h.Cookie(0))
	to := record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], folder, h.Cookie(0)+record.Ordinals)
	if err := o.h.dev.Scan(o.e, o.h.tables.Dirent, from, to, s.fn); err != nil {
		return record.Dirent{}, slot{}, err
	}
	switch {
	case s.err != nil:
		return record.Dirent{}, slot{}, s.err
	case s.found:
		return s.entry, slot{}, nil
	case s.count >= record.Ordinals:
		return record.Dirent{}, slot{}, status.NotExist
	}
	for i := range record.Ordinals {
		if s.used[i/64]&(1<<(i%64)) == 0 {
			return record.Dirent{}, slot{cookie: h.Cookie(i), run: i == 0 && first.Run}, status.NotExist
		}
	}
	panic("mdt: no free ordinal")
}

// putNew adds a new entry in its slot to the transaction.
func (o *op) putNew(folder fid.FID, d *record.Dirent, s *slot) error {
	if s.cookie == 0 {
		o.h.stats.hashRunsFull.Add(1)
		return status.Errorf(status.NoSpace, "mdt: %d names of %v have the hash of the new one", record.Ordinals, folder)
	}
	if s.mark {
		s.first.Run = true
		o.putRaw(folder, &s.first)
	}
	d.Cookie, d.Run = s.cookie, s.run
	o.putEntry(folder, d)
	return nil
}

// putEntry adds an entry to the transaction, stamped with it.
func (o *op) putEntry(folder fid.FID, d *record.Dirent) {
	d.Stamp = record.Stamp{Client: o.client}
	key := record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], folder, d.Cookie)
	value := d.AppendTo(o.e.Alloc(record.DirentFixed + len(d.Name))[:0])
	o.tx.Put(o.h.tables.Dirent, key, value, record.DirentAtStamp)
}

// putRaw puts an entry with the stamp that it has.
func (o *op) putRaw(folder fid.FID, d *record.Dirent) {
	key := record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], folder, d.Cookie)
	o.tx.Put(o.h.tables.Dirent, key, d.AppendTo(o.e.Alloc(record.DirentFixed + len(d.Name))[:0]))
}

// deleteEntry takes an entry away; ordinal 0 of a run with more keeps its place.
func (o *op) deleteEntry(folder fid.FID, d *record.Dirent) {
	o.removed = append(o.removed, removalKey(folder, d.Cookie))
	if d.Run && d.Cookie%record.Ordinals == 0 {
		o.putEntry(folder, &record.Dirent{Cookie: d.Cookie, Run: true})
		return
	}
	o.tx.Delete(o.h.tables.Dirent, record.AppendDirentKey(o.e.Alloc(record.DirentKeySize)[:0], folder, d.Cookie))
}
