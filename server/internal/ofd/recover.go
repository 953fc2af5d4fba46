package ofd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"golang.org/x/sys/unix"
)

// Recovery makes the tables agree with the object files at a start. It runs alone, before anything is served. This file
// finds the objects that the tables may be wrong about, and rescan.go puts each of them right.
type Recovery struct {
	preserver  Preserver
	tables     *tables
	groups     *Groups
	transnos   *Transnos
	sums       *checksums
	digests    *digests
	accounting *Accounting
	history    History
	damage     *reporter
	metrics    *metrics
	log        *slog.Logger

	last   lastRun
	raised []*group // whose last id was taken from the files
}

// lastRun is what the tables tell of the OST's last run.
type lastRun struct {
	// clean says that it was stopped cleanly.
	clean bool
	// committed is its last_committed.
	committed uint64
	// flushed is a time before which every change is in the tables; zero if that is not known.
	flushed time.Time
	// noChecksums says that it kept none: the tables are of format 3 or older.
	noChecksums bool
	// rolledBack says that the database has lost commits.
	rolledBack bool
	// scanAll says that the marks and groups do not tell which objects were being written.
	scanAll bool
	// marksLost says that an object without a mark may have had one. It implies scanAll.
	marksLost bool
}

// rollingBack is a device whose database can fall back to an older commit.
type rollingBack interface {
	RolledBack() (boltdev.Restored, bool)
	TakenNote() error
}

func readLastRun(dev store.Device) (l lastRun, err error) {
	if r, ok := dev.(rollingBack); ok {
		_, l.rolledBack = r.RolledBack()
	}
	e := env.New()
	v, err := dev.Get(e, TableMeta, []byte(MetaKey))
	hasMeta := err == nil
	switch {
	case hasMeta:
		l.clean, l.committed, _ = DecodeMeta(v) // One that does not decode is taken for that of a crash.
	case errors.Is(err, store.ErrNotFound): // A new device, or tables that were lost.
		l.scanAll = true
		l.marksLost = true
	case !errors.Is(err, store.ErrDamaged):
		return l, err
	}
	l.clean = l.clean && !l.rolledBack

	v, err = dev.Get(e, TableMeta, []byte(flushedKey))
	switch {
	case err == nil:
		l.flushed, _ = DecodeFlushed([]byte(flushedKey), v)
	case errors.Is(err, store.ErrNotFound):
		l.noChecksums = hasMeta
	case !errors.Is(err, store.ErrDamaged):
		return l, err
	}
	return l, nil
}

// mayHaveDestroyed reports whether a record without a file can be that of a destroyed object.
func (l *lastRun) mayHaveDestroyed() bool { return l.noChecksums || l.rolledBack }

// effectiveMark returns the mark to go by for an object whose file has fileSize bytes, given the stored one. behind says
// that the file may have changed in any way. For an object without a record it also decides what the tables vouch for.
func (l *lastRun) effectiveMark(ob *Object, stored mark, fileSize uint64) (m mark, behind bool) {
	markLost := l.marksLost && stored == mark{}
	foundByScan := l.scanAll && !ob.recorded
	markUnknown := markLost || foundByScan || ob.unreadable
	switch {
	case l.noChecksums && !l.clean:
		behind = true
	case l.rolledBack, !l.clean && markUnknown && !l.flushed.IsZero():
		behind = changedSince(ob.file, l.flushed)
	}
	recordMayBeLost := l.noChecksums || l.scanAll || l.rolledBack || ob.unreadable
	if !ob.recorded && recordMayBeLost {
		ob.rec.checksummed = false
		ob.rec.size = cmp.Or(storedDigest(ob.file).size, fileSize)
		ob.rec.adopted = !l.noChecksums
	}
	if behind {
		return mark{hasFloor: true}, true // All of it is write-pending.
	}
	return stored, false
}

// changedSince reports whether the host says that a file has changed at t or later. One that is no file of the host may
// have.
func changedSince(file store.Object, t time.Time) bool {
	opener, ok := file.(store.Opener)
	if !ok {
		return true
	}
	f, err := opener.OpenFile()
	if err != nil {
		return true
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return true
	}
	tick := 20 * time.Millisecond // The kernel stamps files by a coarse clock.
	if st.Ctim.Nsec == 0 {
		tick = 2 * time.Second
	}
	return !time.Unix(st.Ctim.Unix()).Add(tick).Before(t)
}

// Run reads the tables and Options.History. After a crash it puts the records and checksums of the objects right that
// were being written. What it publishes is on disk after Finish.
func (r *Recovery) Run(ctx context.Context) error { return r.run(ctx, false) }

// run is Run. With all it looks at every file.
func (r *Recovery) run(ctx context.Context, all bool) (err error) {
	dev := r.tables.dev
	if r.last, err = readLastRun(dev); err != nil {
		return fmt.Errorf("reading the tables: %w", err)
	}
	r.transnos.committed.Store(r.last.committed)
	groupsLost, err := r.groups.load(dev)
	if err != nil {
		return fmt.Errorf("reading the tables: %w", err)
	}
	r.last.scanAll = r.last.scanAll || groupsLost || all
	if !r.last.clean || r.last.scanAll {
		if err := r.rescanAll(ctx, r.last); err != nil {
			return fmt.Errorf("looking at objects after a crash: %w", err)
		}
	}
	tablesLost := r.last.marksLost && r.groups.LastID(0) > 0 // A new device has no objects.
	if err := r.history.Load(dev, r.last.committed, r.last.rolledBack || tablesLost); err != nil {
		return fmt.Errorf("reading the tables: %w", err)
	}
	if r.last.noChecksums {
		return r.tables.listUnsummed(env.New(), fid.ObjectID{})
	}
	return nil
}

// Finish notes on disk that the OST runs, so that a crash from now on is seen as one, and chooses the transnos of this
// start. Objects may be changed afterwards.
func (r *Recovery) Finish(ctx context.Context) error {
	n, err := r.store(ctx, false)
	if err != nil {
		return err
	}
	if r.last.rolledBack { // Only now, when the result is on disk, may the device forget that.
		r.log.Warn("the database had fallen back to an older state: the records now follow the object files")
		if err := r.tables.dev.(rollingBack).TakenNote(); err != nil {
			return err
		}
	}
	// The device's start count, in the upper bits, is new with each start and now on disk, so no transno is given twice.
	// A directory that was rolled back to an earlier state has gone on above that count.
	startCount := uint64(n) >> store.CountBits
	r.transnos.begin(max(startCount<<store.CountBits, r.history.UnusedTransnos()))
	return nil
}

// store publishes the raised groups, the meta records and the history, and waits until they are on disk.
func (r *Recovery) store(ctx context.Context, clean bool) (store.Transno, error) {
	e := env.New()
	tx := r.tables.dev.Begin(e)
	for _, g := range r.raised {
		putGroup(tx, g.id, g.record())
	}
	putMeta(tx, e, clean, r.transnos.Committed())
	putFlushed(tx, e, time.Now())
	r.history.Put(tx, 0, Baselines{})
	n, err := r.tables.publish(tx)
	if err != nil {
		return 0, err
	}
	return n, r.tables.dev.WaitCommitted(ctx, n)
}

// readMarks returns the marked objects, and whether marks are lost.
func readMarks(kv store.KV) (marks map[fid.ObjectID]mark, damaged bool, err error) {
	marks = map[fid.ObjectID]mark{}
	add := func(k, v []byte) bool {
		if id, ok := ParseObjectKey(k); ok {
			var m mark
			if m.parse(v) != nil {
				damaged = true
			}
			marks[id] = m
		}
		return true
	}
	err = store.ScanReadable(kv, env.New(), store.Range{Table: TableMarks}, add, func(d *store.Damage) bool {
		damaged = true
		if _, err := kv.Get(env.New(), TableMarks, d.From); errors.Is(err, store.ErrDamaged) {
			add(d.From, nil) // So that it is removed.
		}
		return true
	})
	return marks, damaged, err
}

// rescanAll rescans the marked and the fresh objects, or all if it is not known which those are.
func (r *Recovery) rescanAll(ctx context.Context, last lastRun) error {
	// The host may know a file's blocks only after its flush: the crash may have been the process's alone.
	if err := r.tables.dev.Objects().Flush(ctx); err != nil {
		return err
	}
	marks, damaged, err := readMarks(r.tables.dev)
	if err != nil {
		return err
	}
	if damaged {
		last.scanAll = true
		last.marksLost = true
	}
	ids := slices.Collect(maps.Keys(marks))
	if last.scanAll || last.rolledBack {
		all, err := r.allObjects()
		if err != nil {
			return err
		}
		r.raiseGroups(all)
		ids = append(ids, all...)
	} else {
		for _, g := range r.groups.all() {
			for id := g.fresh.Load() + 1; id <= g.last.Load(); id++ {
				ids = append(ids, fid.ObjectID{Group: g.id, ID: id})
			}
		}
	}
	slices.SortFunc(ids, func(a, b fid.ObjectID) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ID, b.ID))
	})
	ids = slices.Compact(ids)
	if len(ids) == 0 {
		return nil
	}
	r.log.Info("looking at objects that were hot", "marked", len(marks), "fresh", len(ids)-len(marks))
	scan := &rescan{
		tables: r.tables, sums: r.sums, digests: r.digests, damage: r.damage, metrics: r.metrics, log: r.log,
		last: last, marks: marks, e: env.New(), buf: make([]byte, segmentBytes), readsLeft: rescanBytes, preserver: r.preserver,
	}
	for _, id := range ids {
		if err := scan.object(ctx, id); err != nil {
			return fmt.Errorf("object %v: %w", id, err)
		}
	}
	return nil
}

// allObjects lists every object that has a record or a file, some of them twice.
func (r *Recovery) allObjects() (ids []fid.ObjectID, err error) {
	err = store.ScanReadable(r.tables.dev, env.New(), store.Range{Table: TableObjects}, func(k, _ []byte) bool {
		if id, ok := ParseObjectKey(k); ok {
			ids = append(ids, id)
		}
		return true
	}, skipDamage)
	if err != nil {
		return nil, err
	}
	r.groups.get(0) // That of the only MDT, if no record names it.
	for _, id := range ids {
		r.groups.get(id.Group)
	}
	for _, g := range r.groups.all() {
		err := r.tables.dev.Objects().Walk(g.id, func(id fid.ObjectID) bool {
			ids = append(ids, id)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// raiseGroups raises each group's last id to the highest of ids. An id that was destroyed above that is not given again
// either, because the MDT tells Precreate which it has used.
func (r *Recovery) raiseGroups(ids []fid.ObjectID) {
	highest := map[uint32]uint64{}
	for _, id := range ids {
		highest[id.Group] = max(highest[id.Group], id.ID)
	}
	for group, id := range highest {
		if g := r.groups.get(group); id > g.last.Load() {
			g.last.Store(id)
			g.fresh.Store(id)
			r.raised = append(r.raised, g)
		}
	}
}

// Rebuild makes the tables of a stopped OST anew where records were lost, from the object files if need be, and waits
// until they are on disk. It takes the place of Run and Finish, and may be repeated.
func (r *Recovery) Rebuild(ctx context.Context) error {
	if err := r.noteLostChecksums(ctx); err != nil {
		return err
	}
	if err := r.run(ctx, true); err != nil {
		return err
	}
	if _, err := r.accounting.recount(); err != nil {
		return err
	}
	_, err := r.store(ctx, r.last.clean)
	return err
}

// noteLostChecksums notes, of each object that may have lost records of checksums, that an absent one is no hole.
func (r *Recovery) noteLostChecksums(ctx context.Context) error {
	e := env.New()
	var ranges []*store.Damage
	goOn := func(_, _ []byte) bool { return ctx.Err() == nil }
	err := store.ScanReadable(r.tables.dev, e, store.Range{Table: TableSums}, goOn, func(d *store.Damage) bool {
		ranges = append(ranges, d)
		return true
	})
	if err != nil {
		return err
	}
	for _, d := range ranges {
		for from := objectAtKey(d.From); ; {
			id, found, err := r.tables.firstObject(TableObjects, from)
			if err != nil {
				return err
			}
			if !found || (d.To != nil && bytes.Compare(id.AppendKey(nil), d.To) >= 0) {
				break
			}
			if err := r.clearChecksummed(e, id); err != nil {
				return err
			}
			if id.ID == math.MaxUint64 {
				break
			}
			from = fid.ObjectID{Group: id.Group, ID: id.ID + 1}
		}
	}
	return ctx.Err()
}

func (r *Recovery) clearChecksummed(e *env.Env, id fid.ObjectID) error {
	e.Reset()
	ob := &Object{id: id}
	if err := ob.readRecordLocked(r.tables.dev, e); err != nil || !ob.recorded {
		return err
	}
	ob.rec.checksummed = false
	tx := r.tables.dev.Begin(e)
	ob.putRecordLocked(tx, e)
	tx.Put(TableUnsummed, objectKey(e, id), versionOnly)
	_, err := r.tables.publish(tx)
	return err
}
