package boltdev

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	bolt "go.etcd.io/bbolt"
)

// The formats of a data folder that this program opens; it writes the newest. One number stands for everything in the folder,
// the records of all tables included. docs/upgrade.md says when it is raised.
const (
	formatOldest  = 1
	formatVersion = 3
)

// formatChanges says, for each format after the oldest, what happens to a folder that is brought to it.
var formatChanges = [formatVersion + 1]string{
	2: "format 2: no record is rewritten; from now on the registry may hold the cluster's authority, nodemaps and removed OSTs, which older programs would not heed",
	3: "format 3: no record is rewritten; from now on the newest entries of large folders may be in a journal, which older programs would not read",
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

// upgrade brings a database from a format to the newest, and says so first.
func upgrade(tx *bolt.Tx, from uint64, o Options) error {
	if from == formatVersion {
		return nil
	}
	o.Log.Warn("upgrading the data folder: older programs will refuse it", "dir", o.Dir, "from", from, "to", formatVersion, "changes", changesFrom(from))
	return putUint(tx.Bucket(bucketDevice), keyFormat, formatVersion)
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
			err = fmt.Errorf("data folder %s: %w", dir, explain(err))
		}
	}()
	o := Options{Dir: dir, ReadOnly: dry, Upgrade: true}.withDefaults()
	lock, err := lockDir(dir, o.LockTimeout)
	if err != nil {
		return 0, nil, err
	}
	defer lock.Close()
	path := filepath.Join(dir, dbName)
	if err = checkFile(path); err == nil && !dry {
		err = readFromDisk(path)
	}
	if err != nil {
		return 0, nil, err
	}
	db, got, err := openDB(o)
	if err != nil {
		return 0, nil, err
	}
	if !dry && got.format != formatVersion {
		err = db.Update(func(tx *bolt.Tx) error { return upgrade(tx, got.format, o) })
	}
	return got.format, changesFrom(got.format), errors.Join(err, db.Close())
}
