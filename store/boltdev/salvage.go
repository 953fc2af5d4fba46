package boltdev

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// Salvaged tells what Salvage has done.
type Salvaged struct {
	// Lost is the ranges that may have lost records, now or earlier. Keys that are missing in them give ErrDamaged
	// until ForgetDamage.
	Lost []store.Damage
	// Repaired is the damage outside the tables.
	Repaired []store.Damage
	// RolledBack says that Device.RolledBack will report a loss of commits.
	RolledBack bool
	// Original is the path of the damaged database, or empty if it was not damaged or there was no room to keep it.
	Original string
}

// IsDataDir reports whether dir is a target's data directory, even one that has lost its database.
func IsDataDir(dir string) bool {
	return slices.ContainsFunc([]string{dbName, copyName}, func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	})
}

// ReadLabel returns the label of a stopped target whose database may be too damaged to open. Its errors are Salvage's.
func ReadLabel(dir string) (l Label, err error) {
	err = salvaging(Options{Dir: dir}, func(x *examined) error {
		l = x.label
		return nil
	})
	return l, err
}

// Salvage rebuilds the database of a stopped target from all that can be read, in the newest format. specs are the
// target's tables. It needs room for a second database. After a crash or an error the directory has the old database or
// the new one.
//
// It fails with ErrCorrupt if both copies of the label are lost, or an MDT's whole database: only a backup helps then.
func Salvage(dir string, specs []store.Spec) (result Salvaged, err error) {
	err = salvaging(Options{Dir: dir, Specs: specs}, func(x *examined) (err error) {
		if err = x.salvageTables(); err == nil {
			result, err = x.replace()
		}
		return err
	})
	return result, err
}

// ReplaceDatabase is Salvage for a stopped target that has lost both copies of its label. It writes a database with the
// given label, which counts as rolled back and in which all records are lost. It fails with ErrMismatch if meta.copy
// still has a label.
func ReplaceDatabase(dir string, specs []store.Spec, label Label) error {
	x := &examined{
		state: &state{records: records{label: label}, pages: &boltfile.Pager{}},
		o:     Options{Dir: dir, Specs: specs}.withDefaults(), partial: true,
	}
	lock, err := lockDir(dir, x.o.LockTimeout)
	if err != nil {
		return err
	}
	defer lock.Close()
	x.o.dir = lock
	if x.copy, err = readCopy(lock); err != nil {
		return err
	}
	if id := x.copy.identity; id != nil {
		return fmt.Errorf("%w: it belongs to an %s", ErrMismatch, id.Label.Kind)
	}
	if info, err := os.Lstat(filepath.Join(dir, dbName)); err == nil {
		x.size = info.Size()
	}
	x.rollBack("%s is replaced", dbName)
	if err = x.salvageTables(); err == nil {
		_, err = x.replace()
	}
	return err
}

// salvaging locks a directory, finds the best commit and its records, and calls fn.
func salvaging(o Options, fn func(*examined) error) (err error) {
	o = o.withDefaults()
	defer func() {
		if errors.Is(err, ErrCorrupt) {
			err = fmt.Errorf("data folder %s: %w (restore it from a backup; nothing was changed)", o.Dir, err)
		} else if err != nil {
			err = fmt.Errorf("data folder %s: %w", o.Dir, explain(o.Dir, err))
		}
	}()
	lock, err := lockDir(o.Dir, o.LockTimeout)
	if err != nil {
		return err
	}
	defer lock.Close()
	o.dir = lock
	x, err := openFiles(o)
	if err != nil {
		return err
	}
	defer x.close()
	whyOlder, err := x.findCommit()
	if err == nil {
		err = x.salvageRecords(whyOlder)
	}
	if err != nil {
		return err
	}
	return fn(x)
}

// findCommit chooses the commit to read. whyOlder says why it may not be the last one.
func (x *examined) findCommit() (whyOlder string, err error) {
	x.pages = x.pager()
	if x.pages.Count < 2 {
		x.partial = true
		return dbName + " is missing or empty", nil
	}
	for i, m := range x.metas.Valid {
		x.found = nil
		if err := x.useCommit(m); err != nil && !boltfile.IsFlaw(err) {
			return "", err
		} else if err == nil && hasDeviceBuckets(x.catalog) {
			return []string{"", "the root page of the last commit is damaged"}[i], nil
		}
	}
	x.found = nil
	if last := x.copy.last; len(x.metas.Valid) == 0 && last != nil && last.closed {
		x.notice(true, "both meta pages of %s are damaged; %s has a good copy", dbName, copyName)
		return "", x.useCommit(last.meta)
	}
	if len(x.metas.Valid) == 0 {
		return "both meta pages of " + dbName + " are damaged", x.searchCommit()
	}
	x.partial = true
	if err := x.useCommit(x.metas.Valid[0]); err != nil && !boltfile.IsFlaw(err) {
		return "", err
	}
	if !x.copy.exists && x.catalog.Header(bucketDevice) == nil && x.catalog.Header(bucketLabel) == nil {
		return "the root page of " + dbName + " is damaged", x.searchCommit()
	}
	x.notice(true, "the root page of %s is damaged", dbName)
	return "", nil
}

// newestRoot searches the pages that are candidates for the root with the highest transno. The catalog is nil if there
// is none.
func (x *examined) newestRoot(candidate func(id uint64) bool) (best boltfile.Catalog, committed store.Transno, err error) {
	pages := x.pager()
	var bestRank []uint64
	for id := uint64(2); id < pages.Count; id++ {
		if !candidate(id) {
			continue
		}
		if p, err := pages.Load(id); err != nil && !boltfile.IsFlaw(err) {
			return nil, 0, err
		} else if err != nil || !p.BeginsWith([]byte(bucketDevice)) {
			continue
		}
		c, _, err := boltfile.ReadCatalog(pages, id)
		if err != nil || !hasDeviceBuckets(c) {
			continue
		}
		trial := examined{state: &state{pages: pages, catalog: c}}
		if bad, _, err := trial.readRecords(); err != nil || len(bad) > 0 {
			continue
		}
		if rank := []uint64{uint64(trial.committed), trial.starts, uint64(len(c.Tables()))}; slices.Compare(rank, bestRank) > 0 {
			best = c
			committed = trial.committed
			bestRank = rank
		}
	}
	return best, committed, nil
}

// searchCommit reads all pages, and takes the root page with the highest transno, unless meta.copy knows a commit that
// is as new.
func (x *examined) searchCommit() error {
	best, committed, err := x.newestRoot(func(uint64) bool { return true })
	if err != nil {
		return err
	}
	if last := x.copy.last; last != nil && last.committed >= committed {
		return x.useCommit(last.meta)
	}
	// The page may be one leaf of a larger catalog.
	x.meta = boltfile.Meta{}
	x.pages = x.pager()
	x.catalog = best
	x.partial = true
	x.vouched = false
	return nil
}

// salvageRecords reads the records, and takes from meta.copy what is damaged.
func (x *examined) salvageRecords(whyOlder string) error {
	device, label, err := x.readRecords()
	if err != nil {
		return err
	}
	id := x.copy.identity
	if len(label) > 0 {
		if id == nil {
			return fmt.Errorf("%w: the label is lost, in %s and in %s", ErrCorrupt, dbName, copyName)
		}
		x.label = id.Label
		x.notice(true, "the label in %s is lost; %s has a good copy", dbName, copyName)
	}
	if x.pages.Count < 2 && x.label.Kind != store.KindOST {
		return fmt.Errorf("%w: %s", ErrCorrupt, whyOlder)
	}
	if id != nil && len(device) > 0 {
		if err := checkFormat(id.Format); err != nil {
			return err
		}
	}
	if len(device) > 0 {
		if x.starts == 0 && x.committed == 0 {
			return fmt.Errorf("%w: the start count is lost, in %s and in %s", ErrCorrupt, dbName, copyName)
		}
		x.starts = max(x.starts, uint64(x.committed)>>store.CountBits)
		whyOlder = cmp.Or(whyOlder, device[0].Cause)
	}
	if whyOlder != "" {
		x.rollBack("%s", whyOlder)
	} else {
		x.judgeMetas()
	}
	return nil
}

// salvageTables is readTables for a catalog that may lack buckets.
func (x *examined) salvageTables() error {
	if err := x.readTables(); err != nil {
		return err
	}
	if !x.partial {
		if x.vouched {
			return nil
		}
		return x.survey(false)
	}
	// Journals and the lost ranges lie between these buckets.
	journals := hasDeviceBuckets(x.catalog)
	hasNeighbours := x.catalog.Header(bucketLabel) != nil && len(x.catalog.Tables()) > 0
	lost := x.catalog.Header(bucketLost) != nil || hasNeighbours
	for i := range x.tables {
		t := &x.tables[i]
		all := store.Damage{Table: t.table, Cause: "the root page of " + dbName + " is lost"}
		if !journals && x.catalog.Header(journalOf(t.table)) == nil && i < len(x.o.Specs) && x.o.Specs[i].Scattered {
			t.stale = damages{all}
		}
		if t.Header == nil || !lost || len(t.stale) > 0 {
			x.lose(all)
		}
	}
	return nil
}

// replace rebuilds the database and gives the new one its name.
func (x *examined) replace() (Salvaged, error) {
	var avoid uint64
	if last := x.copy.last; last != nil {
		avoid = last.meta.TxID
		if err := x.o.dir.syncFile(copyName); err != nil {
			return Salvaged{}, err
		}
	}
	r, err := rebuild(x.o.dir, x.state, x.vouched, 0, avoid)
	if err != nil {
		return Salvaged{}, err
	}
	x.found = x.found.merged(r.found...)
	result := Salvaged{Lost: r.records.lost, Repaired: x.found.of(""), RolledBack: x.rolledBack != nil}
	if len(x.found) > 0 && x.size > 0 {
		result.Original = keepOriginal(x.o, x.size)
	}
	s := &state{records: r.records, summed: true}
	pages := boltfile.Pager{File: r.file, Count: 2}
	metas, err := boltfile.ReadMetas(&pages)
	if err == nil && len(metas.Valid) == 0 {
		err = fmt.Errorf("the copy %w", boltfile.FlawHeader)
	}
	if err == nil {
		err = s.load(pages, metas.Valid[0])
	}
	if err == nil {
		err = x.raiseCopyFormat()
	}
	if err == nil {
		err = r.rename()
	}
	if err := errors.Join(err, r.discard()); err != nil {
		return Salvaged{}, err
	}
	if err := makeObjectsDir(x.o.dir); err != nil {
		return Salvaged{}, err
	}
	c := metaCopy{o: x.o}
	defer c.close()
	return result, c.save(s, true)
}
