package boltdev

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"unsafe"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// rebuilding copies all that can be read of a state into a new database of the newest format, with empty journals.
type rebuilding struct {
	*builder
	from  *state
	pages *boltfile.Pager
	// trusted says that the list of free pages is certainly right.
	trusted bool
	// records are the new database's, and found is the damage that the copy has met.
	records records
	found   damages

	seen      boltfile.PageSet
	conflicts []uint64
}

// rebuild writes the new database, and leaves it finished and open. avoid is for builder.finish.
func rebuild(dir *dataDir, from *state, trusted bool, mapSize int, avoid uint64) (*rebuilding, error) {
	b, err := newBuilder(dir, rebuiltName, mapSize, true)
	if err != nil {
		return nil, err
	}
	r := &rebuilding{
		builder: b, from: from, pages: from.pages.Unmapped(), trusted: trusted, records: from.records,
		seen: boltfile.PageSet{},
	}
	r.records.format = formatVersion
	if err = r.run(); err == nil {
		err = b.finish(&r.records, avoid)
	}
	if err != nil {
		return nil, errors.Join(err, b.discard())
	}
	return r, nil
}

func (r *rebuilding) run() error {
	for i := range r.from.tables {
		if err := r.copyTable(&r.from.tables[i]); err != nil {
			return err
		}
	}
	r.records.lost = r.records.lost.widened(r.found...).without(r.from.inBacklog)
	if err := r.adopt(); err != nil {
		return err
	}
	for i := range r.from.tables {
		t := &r.from.tables[i]
		for _, c := range t.backlog {
			if err := r.set(t.Name, c.key(), c.value(), r.records.lost.of(t.table)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *rebuilding) copyTable(t *table) error {
	_, err := r.bucket(t.Name)
	if err != nil {
		return err
	}
	w := boltfile.Walker{Damaged: func(d store.Damage, _ *boltfile.Guess) { r.found = append(r.found, d) }}
	w.Record = func(key, value []byte) bool {
		var s *sink
		if s, err = r.bucket(t.Name); err == nil && t.stale.covering(key) == nil {
			err = s.put(key, value)
		}
		return err == nil
	}
	failed := w.Walk(&t.Tree, nil)
	r.seen.AddAll(w.Seen)
	r.conflicts = append(r.conflicts, w.Conflicts...)
	return errors.Join(err, failed)
}

// stray is a leaf that no tree leads to.
type stray struct {
	id          uint64
	first, last []byte
}

// strays returns, by table, the leaves that are neither seen nor free. Those are in use, below a pointer that is lost.
// Checksums tell whose they are.
func (s *state) strays(pages *boltfile.Pager, seen boltfile.PageSet) ([][]stray, error) {
	all := make([][]stray, len(s.tables))
	for id := uint64(2); s.summed && pages.Free != nil && id < pages.Count; id++ {
		if seen.Has(id) {
			continue
		}
		p, err := pages.Load(id)
		if err != nil && !boltfile.IsFlaw(err) {
			return nil, err
		}
		if err != nil || !p.Leaf() {
			continue
		}
		if t, leaf := s.owner(p); t >= 0 {
			all[t] = append(all[t], leaf)
			if p.Filled() {
				id += p.Span() - 1 // Overflow pages hold values, whatever they look like.
			}
		}
	}
	return all, nil
}

// owner returns the table whose records a leaf has, or -1.
func (s *state) owner(p boltfile.Page) (int, stray) {
	for t := range s.tables {
		leaf := stray{id: p.ID()}
		for i := range p.Count() {
			if key, _, ok := s.tables[t].Record(p, i); ok {
				leaf.last = bytes.Clone(key)
				if leaf.first == nil {
					leaf.first = leaf.last
				}
			}
		}
		if leaf.first != nil {
			return t, leaf
		}
	}
	return -1, stray{}
}

// adopt copies the records of stray leaves that lie in lost ranges.
//
// If a page is both in use and listed as free, either the pointer is damaged or the list. In the second case one stray
// is really an old free page. Unless the list is trusted, leaves that compete for the same keys are therefore all left
// out.
func (r *rebuilding) adopt() error {
	if len(r.records.lost) == 0 {
		return nil
	}
	strays, err := r.from.strays(r.pages, r.seen)
	if err != nil {
		return err
	}
	for _, id := range r.conflicts {
		if p, err := (&boltfile.Pager{File: r.pages.File, Count: r.pages.Count}).Load(id); err == nil && p.Leaf() &&
			!r.trusted {
			if t, leaf := r.from.owner(p); t >= 0 {
				strays[t] = append(strays[t], leaf)
			}
		}
	}
	for t, leaves := range strays {
		slices.SortFunc(leaves, func(a, b stray) int { return bytes.Compare(a.first, b.first) })
		var reached []byte
		for i, leaf := range leaves {
			alone := bytes.Compare(reached, leaf.first) < 0 &&
				(i+1 == len(leaves) || bytes.Compare(leaf.last, leaves[i+1].first) < 0)
			if bytes.Compare(leaf.last, reached) > 0 {
				reached = leaf.last
			}
			if alone {
				if err := r.adoptLeaf(&r.from.tables[t], leaf.id); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (r *rebuilding) adoptLeaf(t *table, id uint64) error {
	p, err := r.pages.Load(id)
	if boltfile.IsFlaw(err) {
		return nil
	}
	lost := r.records.lost.of(t.table)
	for i := 0; err == nil && i < p.Count(); i++ {
		if key, value, ok := t.Record(p, i); ok && lost.covering(key) != nil && t.stale.covering(key) == nil {
			var s *sink
			if s, err = r.bucket(t.Name); err == nil && s.Get(key) == nil {
				err = s.put(key, value)
			}
		}
	}
	return err
}

func availBytes(dir string) int64 {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return 0
	}
	return int64(st.Bavail) * st.Bsize
}

// keepOriginal gives the damaged database a second name, if the disk has room to spare, and returns its path. It
// replaces an earlier one.
func keepOriginal(o Options, sizeBytes int64) string {
	path := filepath.Join(o.Dir, damagedName)
	if availBytes(o.Dir) < o.Reserve+sizeBytes || o.dir.removeFile(damagedName) != nil ||
		o.dir.Link(dbName, damagedName) != nil {
		return ""
	}
	return path
}

// rebuildLocked replaces the database by a rebuilt one while readers go on. A failure before the rename leaves the
// device as it was.
// Precondition: writeMu is held.
func (d *Device) rebuildLocked(cause error) error {
	if err := d.Err(); err != nil {
		return err
	}
	d.o.Log.Error("rebuilding the damaged database: commits wait until that is done", "dir", d.o.Dir, "cause", cause)
	d.tail.Load().fail(&store.Damage{Cause: cause.Error()})
	s := d.readers.current.Load()
	r, err := rebuild(d.o.dir, s, true, int(d.mapping.bytes.Load()), s.meta.TxID)
	original := ""
	if err == nil {
		original = keepOriginal(d.o, d.dbBytes.Load())
		_, err = d.installLocked(r.builder, r.records)
	}
	if err != nil {
		return fmt.Errorf("rebuilding the database: %w", err)
	}
	d.removed(r.found, true)
	d.o.Log.Warn("the database is rebuilt", "dir", d.o.Dir, "lost_ranges", len(r.records.lost), "original", original)
	return nil
}

// mustRebuildLocked is rebuildLocked that waits for room. Precondition: writeMu is held.
func (d *Device) mustRebuildLocked(cause error) error {
	for {
		avail := availBytes(d.o.Dir)
		err := d.rebuildLocked(cause)
		if !isFull(err) || d.writeFailed {
			return err
		}
		if !d.reservation.awaitRebuildRoom(max(avail+buildBytes, d.dbBytes.Load()-d.freeBytes.Load())) {
			return err
		}
	}
}

// mapOf returns the map of a database whose file had a size when it was opened.
func mapOf(db *bolt.DB, sizeBytes int64) []byte {
	return unsafe.Slice((*byte)(unsafe.Add(nil, db.Info().Data)), max(int64(db.MaxSize), sizeBytes))
}

// installLocked makes a finished database the device's, or discards it. It has the current state's tables, and no
// journals. A failure from the rename on stops the device. The channel is closed when the old database has been.
// Precondition: writeMu is held.
func (d *Device) installLocked(b *builder, r records) (<-chan struct{}, error) {
	current := d.readers.current.Load()
	s := current.successor()
	s.records = r
	s.summed = true
	s.repairs++
	for i := range s.tables {
		s.tables[i].sweeper = sweeper{}
	}
	metas, err := boltfile.ReadMetas(&boltfile.Pager{File: b.file, Count: 2})
	if err == nil && len(metas.Valid) < 2 {
		err = fmt.Errorf("%w: the copy has a damaged meta page", ErrCorrupt)
	}
	if err == nil {
		err = s.loadCommit(boltfile.Pager{Mapped: mapOf(b.db, 0), File: b.file}, metas.Valid[0].TxID)
	}
	if err == nil { // From here on a crash leaves a meta.copy that names the transaction which the new database avoids.
		err = errors.Join(d.copy.save(current, false), d.Err(), d.fault("compact-rename"))
	}
	if err != nil {
		return nil, errors.Join(err, b.discard())
	}
	d.nameMu.Lock()
	defer d.nameMu.Unlock()
	if err = b.rename(); err == nil {
		err = errors.Join(d.fault("compact-renamed"), d.o.dir.sync())
	}
	if err == nil {
		err = d.copy.save(s, false)
	}
	if err != nil {
		// Nobody knows which file a crash would leave under the name. They hold the same as long as neither is written.
		d.writeFailed = true
		d.stop(fmt.Errorf("naming the new database: %w", err))
		return nil, errors.Join(err, b.discard())
	}
	d.repeated = true
	closed := d.mapping.switchLocked(b.db, b.file, s)
	d.freeBytes.Store(0)
	return closed, nil
}
