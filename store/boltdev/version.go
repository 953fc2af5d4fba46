package boltdev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
)

// The formats of a data folder that this program opens; it writes the newest. One number stands for everything in the folder,
// the records of all tables included. docs/upgrade.md says when it is raised. An upgrade raises the number in meta.copy
// first, or older programs take the new one for a flipped bit.
const (
	formatOldest  = 1
	formatVersion = 6
	// formatSummed is the first in which new databases have checksums.
	formatSummed = 4
)

// formatChanges says, for each format after the oldest, what happens to a folder that is brought to it.
var formatChanges = [formatVersion + 1]string{
	2: "format 2: no record is rewritten; from now on the registry may hold the cluster's authority, nodemaps and removed OSTs, which older programs would not heed",
	3: "format 3: no record is rewritten; from now on the newest entries of large folders may be in a journal, which older programs would not read",
	4: "format 4: records gain checksums, which older programs would take for data; the target rewrites its database in the background once there is room for a copy",
	5: "format 5: no record is rewritten; older programs would not heed replicas, mirrors, the trash, snapshots, or the records that tell a current directory from an outdated one",
	6: "format 6: no record is rewritten; older programs would take the entries that lead to other MDTs for damage, and would not read placements or the times of open files",
}

func checkFormat(version uint64) error {
	switch {
	case version > formatVersion:
		return fmt.Errorf("%w: it has format %d, this program knows %d to %d: use the newer strake that wrote it; nothing was changed",
			ErrFormat, version, formatOldest, formatVersion)
	case version < formatOldest:
		return fmt.Errorf("%w: it has format %d, this program knows %d to %d; nothing was changed", ErrFormat, version, formatOldest, formatVersion)
	}
	return nil
}

// changesFrom lists what an upgrade from a format does; empty for the newest.
func changesFrom(version uint64) []string { return slices.Clone(formatChanges[version+1:]) }

// logUpgrade says that a folder is about to get the newest format, unless it has that.
func logUpgrade(from uint64, o Options) {
	if from != formatVersion {
		o.Log.Warn("upgrading the data folder: older programs will refuse it", "dir", o.Dir, "from", from, "to", formatVersion, "changes", changesFrom(from))
	}
}

// convertRetry is how long a database that could not be given checksums waits for the next try.
const convertRetry = time.Minute

// convert gives an older database its checksums, by a compaction. It tries until that has worked or the device stops.
// Precondition: converting is full.
func (d *Device) convert() {
	for warned := false; ; warned = true {
		t := &tail{}
		err := d.claimTail(context.Background(), t)
		if err == nil {
			_, err = d.compact(context.Background(), t, nil)
		}
		if s := d.readers.current.Load(); errors.Is(err, store.ErrDamaged) && !s.summed {
			err = d.rescue(s, err.Error())
		}
		<-d.converting
		if d.readers.current.Load().summed {
			d.o.Log.Info("all records of the database have checksums now", "dir", d.o.Dir)
			return
		}
		if !warned && d.Err() == nil {
			d.o.Log.Warn("the database has no checksums yet: adding them is tried every minute", "dir", d.o.Dir, "err", err)
		}
		select {
		case <-d.ended:
			return
		case <-time.After(convertRetry):
		}
		if d.readers.current.Load().summed { // by somebody's compaction
			return
		}
		d.converting <- struct{}{}
	}
}

// Format is the format that the folder has now.
func (d *Device) Format() uint64 {
	if d.o.ReadOnly {
		return d.format
	}
	return formatVersion
}

// Upgraded reports whether Open has changed the folder's format.
func (d *Device) Upgraded() bool { return d.Format() != d.format }

// Upgrade brings the folder of a target that does not run to the newest format, or with dry only looks. It returns the format that
// it found and a sentence for each change. Its errors are Open's.
func Upgrade(dir string, dry bool) (found uint64, changes []string, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("data folder %s: %w", dir, explain(dir, err))
		}
	}()
	o := Options{Dir: dir, ReadOnly: dry, Upgrade: true}.withDefaults()
	lock, err := lockDir(dir, o.LockTimeout)
	if err != nil {
		return 0, nil, err
	}
	defer lock.Close()
	o.dir = lock
	if _, err := os.Lstat(filepath.Join(dir, dbName)); err == nil && !dry {
		if err := readFromDisk(o.dir); err != nil {
			return 0, nil, err
		}
	}
	x, err := examine(o)
	if err != nil {
		return 0, nil, err
	}
	defer x.close()
	if dry || x.format == formatVersion {
		return x.format, changesFrom(x.format), nil
	}
	if x.rebuild || x.fellBack {
		return 0, nil, fmt.Errorf("%w: %s", ErrCorrupt, x.found[0].Cause)
	}
	if err := x.raiseCopyFormat(); err != nil {
		return 0, nil, err
	}
	db, _, err := openDB(o, 0)
	if err != nil {
		return 0, nil, err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte(bucketDevice)).Put([]byte(keyFormat), number(formatVersion))
	})
	return x.format, changesFrom(x.format), errors.Join(err, db.Close())
}

// raiseCopyFormat writes the newest format into meta.copy, if that names an older one.
func (x *examined) raiseCopyFormat() error {
	if x.copy.identity == nil || x.copy.identity.Format >= formatVersion {
		return nil
	}
	f, err := x.o.dir.openNoFollow(copyName, os.O_WRONLY)
	if err != nil {
		return err
	}
	id := *x.copy.identity
	id.Format = formatVersion
	return errors.Join(id.write(f), f.Sync(), f.Close())
}
