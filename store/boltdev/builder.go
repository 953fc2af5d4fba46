package boltdev

import (
	"errors"
	"os"
	"slices"

	bolt "go.etcd.io/bbolt"
)

// Bounds of one transaction of a builder: its dirty pages are in memory, bbolt splits pages only at its end, and
// inserts into a page in linear time.
const (
	buildRecords = 10_000
	buildBytes   = 4 << 20
)

// builder writes a new database under a name of its own, for a format, a restore, a compaction or a rebuild.
type builder struct {
	db     *bolt.DB
	file   *os.File
	dir    *dataDir
	name   string
	summed bool
	// fill is how full pages get when they are split.
	fill      float64
	sizeBytes int64 // after the last transaction

	tx     *bolt.Tx
	sinks  map[string]*sink
	values arena
	count  int
}

// newBuilder replaces the file of that name by an empty database. mapSize is that of its map, or 0 for a small one that
// grows.
func newBuilder(dir *dataDir, name string, mapSize int, summed bool) (*builder, error) {
	if err := dir.removeFile(name); err != nil {
		return nil, err
	}
	b := &builder{dir: dir, name: name, summed: summed, fill: fillAscending}
	o := boltOptions()
	o.InitialMmapSize = mapSize
	o.NoSync = true
	o.OpenFile = func(_ string, flag int, _ os.FileMode) (_ *os.File, err error) {
		b.file, err = dir.openNoFollow(name, flag)
		return b.file, err
	}
	var err error
	if b.db, err = openMapped(dir.path(name), o); err != nil {
		return nil, errors.Join(err, dir.removeFile(name))
	}
	b.db.AllocSize = buildBytes
	return b, nil
}

// bucket returns a bucket, which it creates if need be. It is valid until the next call.
func (b *builder) bucket(name string) (_ *sink, err error) {
	if b.count++; b.count > buildRecords || b.values.used > buildBytes {
		if err := b.commit(); err != nil {
			return nil, err
		}
	}
	if b.tx == nil {
		if b.tx, err = b.db.Begin(true); err != nil {
			return nil, err
		}
		b.sinks = map[string]*sink{}
		b.values = arena{}
	}
	if b.sinks[name] == nil {
		s, err := openSink(b.tx, name, b.summed, &b.values)
		if err != nil {
			return nil, err
		}
		s.FillPercent = b.fill
		b.sinks[name] = &s
	}
	return b.sinks[name], nil
}

// set is sink.set on a bucket.
func (b *builder) set(bucket string, key, value []byte, lost damages) error {
	s, err := b.bucket(bucket)
	if err != nil {
		return err
	}
	return s.set(key, value, lost)
}

// commit ends the transaction, if there is one. It does not flush.
func (b *builder) commit() error {
	tx := b.tx
	b.tx = nil
	b.count = 0
	b.values = (arena{})
	if tx == nil {
		return nil
	}
	b.sizeBytes = tx.Size()
	return tx.Commit()
}

// finish writes the records, so that both meta pages have them, and flushes. Neither meta page gets the transaction
// number avoid, by which meta.copy could be taken for a description of the new database.
func (b *builder) finish(r *records, avoid uint64) error {
	var txids []uint64
	for len(txids) < 2 || slices.Contains(txids[len(txids)-2:], avoid) {
		err := r.write(func(bucket, key string, value []byte) error {
			if value == nil {
				return nil
			}
			return b.set(bucket, []byte(key), value, nil)
		})
		if err != nil {
			return err
		}
		txids = append(txids, uint64(b.tx.ID()))
		if err := b.commit(); err != nil {
			return err
		}
	}
	b.db.NoSync = false
	b.db.AllocSize = growBytes
	return errors.Join(giveToOwner(b.dir, b.name), b.file.Sync())
}

// discard removes the database, unless it has been renamed.
func (b *builder) discard() error {
	if b.tx != nil {
		_ = b.tx.Rollback() // It fails only if it has ended.
	}
	return errors.Join(b.db.Close(), b.dir.removeFile(b.name))
}

// rename makes the finished database that of its directory. The caller flushes the directory.
func (b *builder) rename() error {
	return b.dir.Rename(b.name, dbName)
}
