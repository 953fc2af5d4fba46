package treecopy

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

// A temporary name has the source's inode number, by which a shard knows its own leftovers. It also has a random
// number, so that a run never renames the half-written file of another. The MDT keeps names
// that begin with virtual.MigratePrefix out of the trash.
const (
	temporaryPrefix = virtual.MigratePrefix + "copy."
	temporaryFormat = temporaryPrefix + "%016x.%016x"
)

func temporaryName(ino uint64) string { return fmt.Sprintf(temporaryFormat, ino, rand.Uint64()) }

func parseTemporaryName(name string) (ino uint64, ok bool) {
	if !strings.HasPrefix(name, temporaryPrefix) {
		return 0, false
	}
	var random uint64
	_, err := fmt.Sscanf(name, temporaryFormat, &ino, &random)
	return ino, err == nil && name == fmt.Sprintf(temporaryFormat, ino, random)
}

// publish gives a temporary file the copy's name, or else removes it.
func (f *file) publish(temporary string) (err error) {
	dir := f.dir.destination
	if f.removeOld != nil {
		err = f.removeOld()
	}
	if err == nil {
		err = call("renaming", f.path(), func() error { return unix.Renameat(dir.fd, temporary, dir.fd, f.name) })
	}
	if err != nil {
		_ = dir.remove(temporary, 0) // Or the next run does.
	}
	return err
}

// removeLeftovers removes the temporary files for some source inodes. It runs before the directory's first job.
func (c *copier) removeLeftovers(d *directory, isOwn func(ino uint64) bool) error {
	if d.isNew || c.DryRun {
		return nil
	}
	for e, err := range d.destination.entries() {
		if err != nil {
			return err
		}
		if ino, ok := parseTemporaryName(e.name); ok && isOwn(ino) && !e.isDirectory {
			if err := d.destination.remove(e.name, 0); err != nil {
				return err
			}
		}
	}
	return nil
}
