package boltdev

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
)

// examined is a stopped target's database, read without bbolt.
type examined struct {
	*state
	o     Options
	file  *os.File // nil if it is missing
	size  int64
	metas boltfile.MetaPages
	copy  copied
	// vouched says that meta.copy describes this very commit.
	vouched bool
	// found is what is wrong, as far as a start looks. rebuild says that it takes a rebuild before anything can be
	// written.
	found   damages
	rebuild bool
	// fellBack says that the rollback was found now, and is not noted in the database yet.
	fellBack bool
	// partial says that buckets may be missing from the catalog, which only Salvage accepts.
	partial bool
}

// surveyPages is the size up to which a start reads all of a database that meta.copy does not vouch for. Of a larger
// one it reads the branches.
const surveyPages = 64 << 20 / pageBytes

// examine reads what a start needs, and changes nothing. Its errors are Open's. The caller closes the result.
func examine(o Options) (x *examined, err error) {
	if x, err = openFiles(o); err != nil {
		return nil, err
	}
	if err = x.examine(); err != nil {
		x.close()
		return nil, err
	}
	return x, nil
}

// openFiles reads meta.copy and the meta pages, as far as they are there.
func openFiles(o Options) (_ *examined, err error) {
	x := &examined{state: &state{}, o: o}
	if x.copy, err = readCopy(o.dir); err != nil {
		return nil, err
	}
	path := filepath.Join(o.Dir, dbName)
	info, err := o.dir.Lstat(dbName)
	switch {
	case errors.Is(err, os.ErrNotExist) && x.copy.exists:
		return x, nil
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%w: there is no %s", ErrForeign, dbName)
	case err != nil:
		return nil, err
	case info.Mode()&os.ModeSymlink != 0:
		return nil, noSymlink(path)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%w: %s is not a file", ErrCorrupt, path)
	}
	if x.file, err = o.dir.openNoFollow(dbName, os.O_RDONLY); err != nil {
		return nil, err
	}
	x.size = info.Size()
	if x.metas, err = boltfile.ReadMetas(x.pager()); err != nil {
		x.close()
		return nil, err
	}
	return x, nil
}

func (x *examined) close() {
	if x.file != nil {
		_ = x.file.Close() // It was only read.
	}
}

func (x *examined) pager() *boltfile.Pager {
	return &boltfile.Pager{File: x.file, Count: uint64(x.size / pageBytes)}
}

func (x *examined) notice(rebuild bool, format string, args ...any) {
	x.found = append(x.found, store.Damage{Cause: fmt.Sprintf(format, args...)})
	x.rebuild = x.rebuild || rebuild
}

func (x *examined) examine() error {
	if err := x.examineRecords(); err != nil {
		return err
	}
	x.judgeMetas()
	if err := x.readTables(); err != nil || x.vouched {
		return err
	}
	return x.survey(x.meta.Pages > surveyPages)
}

// examineRecords is the part of examine that can refuse a database.
func (x *examined) examineRecords() error {
	switch {
	case x.file == nil:
		return fmt.Errorf("%w: %s is missing", ErrCorrupt, dbName)
	case x.size < 2*pageBytes:
		return fmt.Errorf("%w: %s is truncated to %d bytes", ErrCorrupt, dbName, x.size)
	case len(x.metas.Valid) == 0:
		return fmt.Errorf("%w: %s has no valid meta page", ErrCorrupt, dbName)
	}
	m := x.metas.Valid[0]
	if err := checkMeta(m, dbName, uint64(x.size)); err != nil {
		if !x.o.ReadOnly || checkMeta(m, dbName, m.Pages*pageBytes) != nil {
			return err
		}
		x.notice(true, "%s is truncated to %d bytes, its pages need %d", dbName, x.size, m.Pages*pageBytes)
	}
	if err := x.useCommit(m); boltfile.IsFlaw(err) {
		return fmt.Errorf("%w: the root page of %s %w", ErrCorrupt, dbName, err)
	} else if err != nil {
		return err
	}
	if !hasDeviceBuckets(x.catalog) && !x.copy.exists {
		return fmt.Errorf("%w: %s is no database of strake", ErrForeign, dbName)
	}
	device, label, err := x.readRecords()
	if err != nil {
		return err
	}
	if bad := slices.Concat(device, label); len(bad) > 0 {
		return fmt.Errorf("%w: %s", ErrCorrupt, bad[0].Cause)
	}
	return x.match()
}

// useCommit reads the list of free pages and the catalog of a commit. It returns a flaw if buckets may be missing from
// the catalog.
func (x *examined) useCommit(m boltfile.Meta) error {
	last := x.copy.last
	x.meta = m
	x.pages = x.pager()
	x.vouched = last != nil && last.meta == m
	x.pages.Count = min(x.pages.Count, m.Pages)
	var err error
	if x.catalog, _, err = boltfile.ReadCatalog(x.pages, m.Root); err == nil && x.vouched && x.contradicts(last.catalog) {
		x.vouched = false
	}
	x.freePages, x.pages.Free, err = x.pages.ReadFreelist(m)
	if err == nil && x.vouched && boltfile.Checksum(x.freePages) != last.freeSum {
		x.freePages = nil
		x.pages.Free = nil
		err = boltfile.Flaw("fails its checksum")
	}
	if boltfile.IsFlaw(err) {
		x.notice(true, "the list of free pages of %s %v", dbName, err)
		if x.vouched && last.freePages != nil {
			x.freePages, x.pages.Free, _ = boltfile.ParseFreelist(last.freePages, m)
		}
	} else if err != nil {
		return err
	}
	x.catalog, _, err = boltfile.ReadCatalog(x.pages, m.Root)
	differs := x.vouched && err == nil && !bytes.Equal(x.catalog, last.catalog)
	if x.vouched && (boltfile.IsFlaw(err) || differs) {
		x.notice(true, "the root page of %s is damaged; %s has a good copy", dbName, copyName)
		x.catalog = last.catalog
		err = nil
	}
	return err
}

// contradicts reports whether the device's own records pass their checksums and are not those of a copy. The copy is
// then of another database, which happens to have the same meta page.
func (x *examined) contradicts(copy boltfile.Catalog) bool {
	return slices.ContainsFunc([]string{bucketDevice, bucketLabel}, func(name string) bool {
		t := x.bucket(name)
		t.Summed = true
		own, err := readBucket(t)
		t.Header = copy.Header(name)
		other, otherErr := readBucket(t)
		delete(own.values, keyFormat)
		delete(other.values, keyFormat)
		return err == nil && otherErr == nil && len(own.damage) == 0 && len(own.values) > 0 &&
			!maps.EqualFunc(own.values, other.values, bytes.Equal)
	})
}

// readRecords reads the buckets device and label, and returns what is damaged in them. It fails for a format that it
// does not know.
func (x *examined) readRecords() (deviceDamage, labelDamage damages, err error) {
	var device, label smallBucket
	read := func(summed bool) (err error) {
		x.summed = summed
		if device, err = readBucket(x.bucket(bucketDevice)); err == nil {
			label, err = readBucket(x.bucket(bucketLabel))
		}
		return err
	}
	// The format does not tell whether records have checksums: an upgraded database gains them later. One record that
	// passes does.
	err = read(true)
	if err == nil && device.values[keyStarts] == nil && device.values[keyCommitted] == nil && len(label.values) == 0 {
		if err = read(false); err == nil && len(device.values[keyStarts]) != 8 && x.copy.identity != nil &&
			x.copy.identity.Summed {
			err = read(true)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	x.records = records{
		format: device.number(keyFormat), starts: device.number(keyStarts),
		committed: store.Transno(device.number(keyCommitted)),
	}
	device.decode(keyRestored, &x.restored, false)
	device.decode(keyRolledBack, &x.rolledBack, false)
	label.decode(keyRecord, &x.label, true)
	if id := x.copy.identity; id != nil && len(label.damage) == 0 && id.Label.UUID != x.label.UUID {
		x.copy = copied{} // It is another device's.
	}
	// The format has no checksum. An unknown one that differs from meta.copy's in one bit is damage.
	if err := checkFormat(x.format); err != nil && len(device.values[keyFormat]) == 8 {
		if id := x.copy.identity; id == nil || checkFormat(id.Format) != nil || bits.OnesCount64(id.Format^x.format) != 1 {
			return nil, nil, err
		}
		device.malformed(keyFormat)
	}
	if id := x.copy.identity; id != nil {
		x.starts = max(x.starts, id.Starts)
	}
	return device.damage, label.damage, nil
}

// match compares the records with the options.
func (x *examined) match() error {
	o := x.o
	if x.format < formatVersion && !o.ReadOnly && !o.Upgrade {
		return fmt.Errorf("%w: it has format %d, this program writes %d: see strake upgrade --help",
			ErrFormat, x.format, formatVersion)
	}
	if want := o.Label.FSName; want != "" && want != x.label.FSName {
		return fmt.Errorf("%w: it belongs to file system %q, not %q", ErrMismatch, x.label.FSName, want)
	}
	if want := o.Label.Kind; want != "" && want != x.label.Kind {
		return fmt.Errorf("%w: it belongs to an %s, not an %s", ErrMismatch, x.label.Kind, want)
	}
	if x.starts+restoreStarts+1 >= 1<<(64-store.CountBits) {
		return fmt.Errorf("started %d times: transnos are used up", x.starts)
	}
	return nil
}

// judgeMetas decides whether commits are lost that somebody may have been told of.
func (x *examined) judgeMetas() {
	last := x.copy.last
	txid := x.meta.TxID
	bad := &x.metas
	switch {
	case last != nil && last.committed > x.committed:
		x.rollBack("the newer meta page of %s is damaged, or the file was replaced by an older one", dbName)
	case len(bad.Valid) != 1:
	case last != nil && (last.closed || last.meta.TxID == txid+1):
		x.notice(bad.Unreadable, "a meta page of %s is damaged; the other one has the same records", dbName)
	case x.copy.exists && bad.MayBeTorn && (bad.TxID == txid+1 || bad.TxID == txid-1):
		x.o.Log.Warn("a meta page is not valid, as a loss of power during a commit can leave it: the other one is used",
			"dir", x.o.Dir)
	case bad.TxID == txid-1 || (x.vouched && bad.TxID != txid+1 && !x.mayHaveSuccessor()):
		x.notice(bad.Unreadable, "the older meta page of %s is damaged; nothing is lost", dbName)
	default:
		x.rollBack("a meta page of %s is damaged, and may have been the newer one", dbName)
	}
}

// mayHaveSuccessor reports whether a later commit has written its root into the pages that this one does not use.
// meta.copy cannot tell: after a loss of power it may be one commit behind.
func (x *examined) mayHaveSuccessor() bool {
	_, committed, err := x.newestRoot(func(id uint64) bool {
		return id >= x.meta.Pages || x.pages.Free == nil || x.pages.Free.Has(id)
	})
	return err != nil || committed > x.committed
}

// rollBack notes that commits may be lost.
func (x *examined) rollBack(format string, args ...any) {
	x.notice(x.metas.Unreadable, "%s: the database has fallen back to transno %#x, and what was committed later is lost",
		fmt.Sprintf(format, args...), uint64(x.committed))
	made := time.Now()
	if last := x.copy.last; last != nil && last.committed > x.committed && last.before.Unix() > 0 {
		made = last.before
	}
	x.fellBack = true
	if x.rolledBack == nil {
		x.rolledBack = &Restored{Made: made.UTC().Truncate(time.Second)}
	}
	x.rolledBack.Transno = x.committed
	if x.copy.identity == nil { // Nobody knows how many starts are lost.
		x.starts += restoreStarts
	}
}

// readTables reads the lost ranges and the journals.
func (x *examined) readTables() error {
	var names []string
	for _, s := range x.o.Specs {
		names = append(names, s.Name)
	}
	for _, name := range x.catalog.Tables() {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	b, err := readBucket(x.bucket(bucketLost))
	if err != nil {
		return err
	}
	b.decode(keyRecord, &x.lost, false)
	x.tables = make([]table, len(names))
	for i, name := range names {
		t := &x.tables[i]
		t.table = name
		t.Tree = *x.bucket(bucketOf(name))
		if len(b.damage) > 0 {
			x.lose(store.Damage{Table: name, Cause: "the list of lost records is damaged: " + b.damage[0].Cause})
		}
		cause, err := t.loadJournal(x.bucket(journalOf(name)), x.o.journals.newMemory())
		if err != nil {
			return err
		}
		if cause != "" {
			x.notice(true, "%s", cause)
			x.lose(t.stale...)
		}
	}
	x.lost = x.lost.merged()
	x.bind()
	return nil
}

// lose adds ranges that are not in the stored list.
func (x *examined) lose(ranges ...store.Damage) {
	x.found = append(x.found, ranges...)
	x.lost = x.lost.merged(ranges...)
	x.rebuild = true
	x.bind()
}

// survey checks what has no checksum unless meta.copy vouches for it: that no page in use is listed as free, where a
// commit would overwrite it, and that no bucket's root points into the middle of its tree.
func (x *examined) survey(branchesOnly bool) error {
	if x.pages.Free == nil {
		return nil
	}
	_, seen, _ := boltfile.ReadCatalog(x.pages, x.meta.Root)
	damaged := false
	for name := range x.catalog.All() {
		w := boltfile.Walker{BranchesOnly: branchesOnly, Damaged: func(store.Damage, *boltfile.Guess) { damaged = true }}
		if err := w.Walk(x.bucket(string(name)), nil); err != nil {
			return err
		}
		seen.AddAll(w.Seen)
		if len(w.Conflicts) > 0 {
			x.notice(true, "page %d of %s %v", w.Conflicts[0], dbName, boltfile.FlawFree)
			return nil
		}
	}
	if branchesOnly || damaged {
		return nil
	}
	strays, err := x.strays(x.pages, seen)
	for i, leaves := range strays {
		if len(leaves) > 0 {
			x.lose(store.Damage{
				Table: x.tables[i].table,
				Cause: fmt.Sprintf("page %d of %s is cut off from its table", leaves[0].id, dbName),
			})
		}
	}
	return err
}
