package boltdev

import (
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"
)

// Open opens the device in o.Dir and formats it first if the folder is absent or empty. It fails without a change to
// anything on disk, and takes back what it made. It waits for the disk, and up to o.LockTimeout for the folder.
func Open(o Options) (*Device, error) {
	o = o.withDefaults()
	d, err := open(o)
	if err != nil {
		return nil, fmt.Errorf("data folder %s: %w", o.Dir, explain(o.Dir, err))
	}
	return d, nil
}

// explain adds what an operator can do.
func explain(dir string, err error) error {
	switch {
	case errors.Is(err, unix.EROFS), errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return fmt.Errorf("%w (make it writable for this process)", err)
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return fmt.Errorf("%w (make room on that disk)", err)
	case errors.Is(err, ErrForeign):
		return fmt.Errorf("%w (give an empty folder)", err)
	case errors.Is(err, ErrCorrupt):
		return fmt.Errorf("%w (run strake check --repair --data %s, or restore it from a backup; nothing was changed)", err, dir)
	}
	return err
}

func open(o Options) (d *Device, err error) {
	var made []string
	defer func() {
		if err != nil {
			for _, dir := range made {
				_ = unix.Rmdir(dir) // only if it is empty still, and never a link to a disk that is missing
			}
		}
	}()
	o.dir, err = lockDir(o.Dir, o.LockTimeout) // The first use of the path decides which disk this device has.
	if errors.Is(err, os.ErrNotExist) && !o.ReadOnly {
		if made, err = makeDir(o.Dir); err == nil {
			o.dir, err = lockDir(o.Dir, o.LockTimeout)
		}
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, o.dir.Close())
		}
	}()
	for _, name := range []string{dbName, copyName, objectsName} {
		if err := noSymlink(o.dir.path(name)); err != nil {
			return nil, err
		}
	}
	if o.ReadOnly {
		o.journals = new(spilledJournals)
		if d, err = start(o); err != nil {
			o.journals.close()
		}
		return d, err
	}
	fresh, err := isFresh(o.dir)
	if err != nil {
		return nil, err
	}
	if fresh {
		if err := format(o); err != nil {
			return nil, fmt.Errorf("format: %w", err)
		}
	}
	if err := readFromDisk(o.dir); err != nil {
		return nil, err
	}
	d, err = start(o)
	if err != nil && fresh {
		err = errors.Join(err, o.dir.removeFile(copyName), o.dir.Remove(dbName))
	}
	return d, err
}

// readFromDisk makes the next read of the database one of the disk. After a flush that failed the host's page cache holds pages
// that are not on the disk and that no later flush writes: a commit on top of them would be lost with the power.
func readFromDisk(dir *dataDir) error {
	f, err := dir.openNoFollow(dbName, os.O_RDONLY)
	if err != nil {
		return err
	}
	err = pastOldError(f.Sync) // only pages that are on the disk are dropped
	if err == nil {
		err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	}
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) {
		err = nil // a file system without a cache
	}
	return errors.Join(err, f.Close())
}

// makeDir makes a folder and those above it that are missing, and returns what it made, innermost first.
func makeDir(dir string) (made []string, err error) {
	for p := filepath.Clean(dir); ; p = filepath.Dir(p) {
		info, err := os.Stat(p)
		if err == nil && !info.IsDir() {
			return nil, fmt.Errorf("%s: %w", p, unix.ENOTDIR)
		}
		if err == nil {
			break
		}
		if !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		made = append(made, p)
	}
	for i := len(made) - 1; i >= 0; i-- {
		if err := os.Mkdir(made[i], 0o700); err != nil && !errors.Is(err, os.ErrExist) {
			return made, err
		}
		if err := syncPath(filepath.Dir(made[i])); err != nil {
			return made, err
		}
	}
	return made, nil
}

// lockDir locks the folder for this process. The lock is on the folder, so that one that is about to be formatted is
// locked too.
func lockDir(dir string, timeout time.Duration) (*dataDir, error) {
	f, err := openDataDir(dir)
	if err != nil {
		return nil, err
	}
	for end := time.Now().Add(timeout); ; time.Sleep(20 * time.Millisecond) {
		err := unix.Flock(int(f.file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			return nil, errors.Join(fmt.Errorf("lock: %w", err), f.Close())
		}
		if time.Now().After(end) {
			return nil, errors.Join(ErrInUse, f.Close())
		}
	}
}

// isFresh reports whether a folder is to be formatted: it holds nothing, or what a format that was cut short left.
func isFresh(dir *dataDir) (bool, error) {
	names, err := dir.entryNames()
	if err != nil {
		return false, err
	}
	foreign := ""
	for _, n := range names {
		switch n {
		case dbName:
			return false, nil
		case newName, "lost+found":
		default:
			foreign = max(foreign, n)
		}
	}
	if slices.Contains(names, copyName) {
		return false, fmt.Errorf("%w: %s is missing", ErrCorrupt, dbName)
	}
	if foreign != "" {
		return false, fmt.Errorf("%w: it holds %q and no %s", ErrForeign, foreign, dbName)
	}
	return true, nil
}

// format makes the database under a name of its own and then gives it its name, so that it is whole or not there.
func format(o Options) error {
	if err := checkRoom(o.Dir, o.Reserve); err != nil {
		return err
	}
	b, err := newBuilder(o.dir, newName, 0, true)
	if err != nil {
		return err
	}
	if err = b.finish(&records{format: formatVersion, label: o.Label}, 0); err == nil {
		err = b.rename()
	}
	if err := errors.Join(err, b.discard()); err != nil {
		return err
	}
	return o.dir.sync()
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// openDB gives a database that examine has read to bbolt. A fault becomes ErrCorrupt. The file is not changed.
func openDB(o Options, mapSize int) (db *bolt.DB, file *os.File, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			db, err = nil, fmt.Errorf("%w: %v", ErrCorrupt, r)
			_ = file.Close() // bbolt's own, with its lock; the map stays until the process ends
		}
	}()
	options := boltOptions()
	options.ReadOnly, options.InitialMmapSize = o.ReadOnly, mapSize
	options.OpenFile = func(_ string, flag int, _ os.FileMode) (_ *os.File, err error) {
		file, err = o.dir.openNoFollow(dbName, flag&^os.O_CREATE)
		return file, err
	}
	db, err = openMapped(filepath.Join(o.Dir, dbName), options)
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, nil, ErrInUse
	}
	if err == nil {
		db.AllocSize = growBytes
	}
	return db, file, err
}

// examineToStart is examine, and for a device that may write the rebuild that it calls for. It logs what it finds, and returns the format
// that it has found.
func examineToStart(o Options) (x *examined, format uint64, err error) {
	if x, err = examine(o); err != nil {
		return nil, 0, err
	}
	logDamage(o, x.found)
	if format = x.format; o.ReadOnly {
		return x, format, nil
	}
	if logUpgrade(format, o); !x.rebuild {
		return x, format, nil
	}
	result, err := x.replace()
	if x.close(); err != nil {
		return nil, 0, fmt.Errorf("rebuilding the damaged database: %w", err)
	}
	o.Log.Warn("the database is rebuilt", "dir", o.Dir, "lost_ranges", len(result.Lost), "original", result.Original)
	x, err = examine(o)
	return x, format, err
}

// start opens the database, counts this start on disk and begins to work.
func start(o Options) (*Device, error) {
	x, format, err := examineToStart(o)
	if err != nil {
		return nil, err
	}
	defer x.close()
	x.starts = max(x.starts, uint64(x.committed)>>store.CountBits) // A replica's transnos have the group's start count.
	mapSize := firstMapBytes(o, x.size)
	db, file, err := openDB(o, mapSize)
	if err != nil {
		return nil, err
	}
	d := &Device{
		o: o, format: format, file: file, seed: maphash.MakeSeed(),
		firstOfStart: store.Transno((x.starts+1)<<store.CountBits | 1), copy: metaCopy{o: o, committed: x.committed, at: time.Now()},
		moved: make(chan struct{}), wake: make(chan struct{}, 1), ended: make(chan struct{}), converting: make(chan struct{}, 1),
	}
	d.reservation = reservation{dir: o.dir, path: o.Dir, log: o.Log, space: &d.space, givenUp: func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.closing || !d.started || d.Err() != nil // A start fails rather than wait.
	}}
	if x.fellBack { // Until the database has the note, meta.copy must show that it lacks something.
		d.copy.committed++
	}
	if o.ReadOnly {
		d.found.list = x.found.merged()
	}
	x.pages.SetMap(mapOf(db, x.size), file)
	d.db.Store(db)
	d.mapping.d = d
	d.mapping.bytes.Store(int64(db.MaxSize))
	d.mapping.fixed.Store(db.MaxSize < mapSize)
	d.last.Store(uint64(x.committed))
	d.done.Store(uint64(x.committed))
	d.stored.Store(uint64(x.committed))
	d.readers.d = d
	d.readers.current.Store(x.state)
	d.updateMetrics(x.state)
	d.open = newLayer(len(o.Specs))
	d.setViewLocked()
	if err := d.begin(); err != nil {
		err = errors.Join(err, d.closeFiles())
		// A start that found no room may have made the file longer; what is behind the pages is nobody's.
		return nil, errors.Join(err, shrink(o.dir, x.size))
	}
	d.started = true
	d.hold()
	d.register()
	if !o.ReadOnly && !d.readers.current.Load().summed {
		d.converting <- struct{}{}
		d.background.Go(d.convert)
	}
	go d.committer()
	return d, nil
}

// shrink gives the database the size it had, unless its pages need more by now.
func shrink(dir *dataDir, size int64) error {
	f, err := dir.openNoFollow(dbName, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() <= size {
		return err
	}
	metas, err := boltfile.ReadMetas(&boltfile.Pager{File: f, Count: 2})
	if err != nil || len(metas.Valid) == 0 || int64(metas.Valid[0].Pages)*pageBytes > size {
		return err
	}
	writable, err := dir.openNoFollow(dbName, os.O_WRONLY)
	if err != nil {
		return err
	}
	return errors.Join(writable.Truncate(size), writable.Close())
}

// begin does what can fail of a start.
func (d *Device) begin() error {
	if err := d.space.init(d.o, d.Label().Kind); err != nil {
		return err
	}
	if err := d.objects.init(d); err != nil || d.o.ReadOnly {
		return err
	}
	d.objects.inherited = true
	err := settleCompaction(d.o.dir)
	if err == nil {
		err = d.countStart()
	}
	if err != nil {
		d.objects.close()
	}
	return err
}

// countStart stores the start count, the format and the tables.
func (d *Device) countStart() error {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	s := d.readers.current.Load()
	s.starts++
	s.format = formatVersion
	// First, so that meta.copy no longer says that the device is closed, or names a commit that is lost.
	if err := d.copy.save(s, false); err != nil {
		return err
	}
	err := d.updateLocked(func(w *writer) error {
		for t := range w.before.tables {
			if w.before.tables[t].Header == nil {
				if _, err := w.openTable(store.Table(t)); err != nil {
					return err
				}
			}
		}
		return w.records.write(w.putRecord)
	})
	if err != nil {
		return err
	}
	return d.repeatLocked()
}

// fault asks the test's fault script.
func (d *Device) fault(point string) error {
	if d.o.Fault == nil {
		return nil
	}
	return d.o.Fault(point)
}
