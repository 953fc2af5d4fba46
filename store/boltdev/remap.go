package boltdev

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"sync/atomic"

	"github.com/strakefs/strake/store/internal/boltfile"
	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// This file lets the database outgrow its map. bbolt would unmap it under the readers, who use the map without bbolt.
// So the file is opened a second time with a larger map, and the first one goes with its last reader.

const (
	// mapBytes is the address space of a database's first map, which costs nothing else.
	mapBytes = 256 << 30
	// mapReserve is the end of a map that cannot grow. It is kept for the txgs alive and for deletes.
	mapReserve = 768 << 20
)

// firstMapBytes is the size of the map with which a database of this size is opened.
func firstMapBytes(o Options, fileBytes int64) int {
	return int(max(cmp.Or(o.MapBytes, mapBytes), fileBytes+fileBytes/2+2*growBytes))
}

// mapping is the database's map, and replaces it. The methods whose names end in Locked need the device's writeMu.
type mapping struct {
	d *Device
	// bytes is its size: the file stays below. fixed says that the host has refused a larger one.
	bytes atomic.Int64
	fixed atomic.Bool
}

// left is what the database may still take before it reaches the end of a map that cannot grow.
func (m *mapping) left() int64 {
	if !m.fixed.Load() {
		return math.MaxInt64
	}
	return m.bytes.Load() - mapReserve - m.d.dbBytes.Load() + m.d.freeBytes.Load()
}

// growLocked doubles the map if the commit of l could come near its end. If that fails, the device is full at the end
// of the map.
func (m *mapping) growLocked(l *layer) {
	d := m.d
	cost, _ := d.costOf(l, d.dbBytes.Load())
	need := d.dbBytes.Load() + cost + 2*growBytes
	size := m.bytes.Load()
	if need+min(2*mapReserve, size/4) <= size || d.writeFailed {
		return
	}
	// The second opening takes the pages of replaced states for free.
	if age, _ := d.readers.oldest(); age > 0 && need <= size {
		return
	}
	d.readers.outlive()
	err := m.remapLocked(int(2 * max(need, size)))
	if wasFixed := m.fixed.Swap(err != nil); err != nil && !wasFixed {
		d.o.Log.Error("cannot enlarge the database's map, so the target will be full at its end: raise the limit on the process's address space (ulimit -v)",
			"dir", d.o.Dir, "map_bytes", size, "err", err)
	}
}

// remapLocked replaces the map. After an error the device goes on with the old one.
// Precondition: no replaced state is in use.
func (m *mapping) remapLocked(size int) error {
	d := m.d
	current := d.readers.current.Load()
	db, file, err := m.reopenLocked(size)
	if err != nil {
		return err
	}
	next := current.successor()
	err = next.loadCommit(boltfile.Pager{Mapped: mapOf(db, 0), File: file}, current.meta.TxID)
	if err == nil && (next.meta != current.meta || !bytes.Equal(next.freePages, current.freePages)) {
		err = fmt.Errorf("%w: it differs from the last commit", ErrCorrupt)
	}
	if err == nil { // The readers of the old map keep their pages through the new database.
		current.pin, err = db.Begin(false)
	}
	if err != nil {
		return errors.Join(err, db.Close(), lockDatabase(d.file))
	}
	d.nameMu.Lock()
	defer d.nameMu.Unlock()
	m.switchLocked(db, file, next)
	return nil
}

// reopenLocked opens the device's database a second time. The new file takes over bbolt's lock.
func (m *mapping) reopenLocked(size int) (*bolt.DB, *os.File, error) {
	d := m.d
	had, err := d.file.Stat()
	if err != nil {
		return nil, nil, err
	}
	if named, err := d.o.dir.Lstat(dbName); err != nil || !os.SameFile(had, named) {
		return nil, nil, errors.Join(fmt.Errorf("%s is not the file that was opened", dbName), err)
	}
	if err := unix.Flock(int(d.file.Fd()), unix.LOCK_UN); err != nil {
		return nil, nil, err
	}
	db, file, err := openDB(d.o, size)
	if err == nil && db.MaxSize < size {
		err = errors.Join(unix.ENOMEM, db.Close())
	}
	if err != nil {
		return nil, nil, errors.Join(err, lockDatabase(d.file))
	}
	return db, file, nil
}

func lockDatabase(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// switchLocked makes db the device's database, and s its current state. The channel is closed when the old database has
// been.
// Precondition: nameMu is held.
func (m *mapping) switchLocked(db *bolt.DB, file *os.File, s *state) <-chan struct{} {
	d := m.d
	old := d.db.Swap(db)
	oldFile := d.file
	broken := d.broken
	d.file = file
	d.broken = false
	m.bytes.Store(int64(db.MaxSize))
	d.showLocked(s)
	closed := make(chan struct{})
	d.background.Go(func() {
		defer close(closed)
		d.readers.outlive()
		_ = closeDB(old, oldFile, broken) // Nothing in it is needed.
		d.space.stale.Store(true)
	})
	return closed
}
