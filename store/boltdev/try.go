package boltdev

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Check looks at a data folder as Open would and changes nothing, so that a process with several can see that all are good
// before it starts on the first. A folder that is absent or empty is good. Its errors are Open's.
func Check(o Options) error {
	_, err := Examine(o)
	return err
}

// Examine is Check, and returns the label, which is zero for a directory that is not formatted.
func Examine(o Options) (l Label, err error) {
	o = o.withDefaults()
	if err := check(o, &l); err != nil {
		return l, fmt.Errorf("data folder %s: %w", o.Dir, explain(o.Dir, err))
	}
	return l, nil
}

func check(o Options, label *Label) error {
	if _, err := os.Stat(o.Dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	lock, err := lockDir(o.Dir, o.LockTimeout)
	if err != nil {
		return err
	}
	defer lock.Close()
	o.dir = lock
	fresh, err := isFresh(o.dir)
	if err != nil || fresh {
		return err
	}
	x, err := openFiles(o)
	if err != nil {
		return err
	}
	defer x.close()
	err = x.examineRecords()
	*label = x.label
	return err
}

// CheckRoom says why Open could not write to a directory, which need not exist yet: it is not allowed to, or the disk is full.
func CheckRoom(dir string) error {
	need := Options{}.withDefaults().Reserve
	if IsDataDir(dir) {
		need = 1 << 20
	}
	nearest := dir
	err := unix.Access(nearest, unix.W_OK)
	for errors.Is(err, unix.ENOENT) && nearest != filepath.Dir(nearest) {
		nearest = filepath.Dir(nearest)
		err = unix.Access(nearest, unix.W_OK)
	}
	if err == nil {
		err = checkRoom(nearest, need)
	}
	if err != nil {
		return fmt.Errorf("data folder %s: %w", dir, explain(dir, err))
	}
	return nil
}

func checkRoom(dir string, need int64) error {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return err
	}
	if free := int64(s.Bavail) * s.Bsize; free < need {
		return fmt.Errorf("%d bytes free, the reserve alone is %d: %w", free, need, unix.ENOSPC)
	}
	return nil
}
