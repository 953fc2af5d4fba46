package boltdev

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
)

// CheckPresent fails if the database or a directory of objects was deleted or replaced under the open device. Writes
// to them would go on succeeding, and be lost at the next start. It may wait for the disk, and leaves the disk's own
// errors to those who read and write.
func (d *Device) CheckPresent() error {
	if !d.nameMu.TryLock() { // The device is replacing the database itself.
		return nil
	}
	defer d.nameMu.Unlock()
	if d.Err() != nil {
		return nil
	}
	if err := d.checkName(dbName, d.file); err != nil {
		return err
	}
	if err := d.checkName(objectsName, d.objects.root); err != nil {
		return err
	}
	if !d.objects.mu.TryLock() { // A wait would count against the disk. The next check looks again.
		return nil
	}
	dirs := maps.Clone(d.objects.fds)
	d.objects.mu.Unlock()
	for k, dir := range dirs {
		if err := d.checkName(fmt.Sprintf("%s/%d/d%d", objectsName, k.group, k.index), dir); err != nil {
			return err
		}
	}
	return nil
}

// checkName fails if a name in the data directory is known not to lead to an open file any more.
func (d *Device) checkName(name string, file *os.File) error {
	path := filepath.Join(d.o.Dir, name)
	named, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s has been deleted", path)
	}
	open, openErr := file.Stat()
	if err == nil && openErr == nil && !os.SameFile(named, open) {
		return fmt.Errorf("%s has been replaced", path)
	}
	return nil
}
