package lfs

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"

	"github.com/strakefs/strake/fs/layout"
	"golang.org/x/sys/unix"
)

// ErrNoName says that a FID has no path: its file was removed, and may still be open somewhere.
var ErrNoName = errors.New("it was removed, and is still open somewhere")

// Mover moves files off an OST through a mount, as migrate does. It is safe for concurrent use.
type Mover struct {
	mount  mount
	ost    layout.OSTIndex
	copied atomic.Int64
}

// NewMover works through the mount at dir, which has to show all of a file system; without dir, through the only such mount of this host.
func NewMover(fsname, dir string, ost layout.OSTIndex) (*Mover, error) {
	all, err := mounts()
	if dir != "" {
		if all, err = wantMounts([]string{dir}); err != nil {
			err = fmt.Errorf("%s: %w", safe(dir), err)
		}
	}
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(m mount) bool {
		_, whole := m.reach("/")
		return !whole || m.fsname != fsname
	})
	switch len(all) {
	case 0:
		return nil, fmt.Errorf("files are reached through a mount of all of %s: mount it on this host, and name it with --mount", fsname)
	case 1:
		return &Mover{mount: all[0], ost: ost}, nil
	}
	return nil, fmt.Errorf("%s is mounted at %s and at %s: choose with --mount", fsname, safe(all[0].dir), safe(all[1].dir))
}

// CopiedBytes is how much has been copied so far.
func (m *Mover) CopiedBytes() int64 { return m.copied.Load() }

// Paths are the paths of a FID below the mount, one at least; else the error is ErrNoName or the mount's.
func (m *Mover) Paths(id string) ([]string, error) {
	_, paths, err := m.mount.pathsOf(id)
	if errors.Is(err, errNoFID) || err == nil && len(paths) == 0 {
		return nil, ErrNoName
	}
	for i, p := range paths {
		paths[i], _ = m.mount.reach(p)
	}
	return paths, err
}

// Move gives a file new objects if it needs the OST, or leaves it as it is and says why. Precondition: the OST takes no new objects.
func (m *Mover) Move(path string) error {
	if fi, err := os.Lstat(path); err == nil && fi.IsDir() {
		return errors.New("its default layout names the OST: give it another with lfs setstripe")
	}
	real, l, err := fileWithLayout(path)
	if err != nil || !l.Needs(m.ost) {
		return err
	}
	to := l.Without(m.ost)
	for i := range to.Components {
		if c := &to.Components[i]; c.Pool != "" && m.poolIsGone(c.Pool) {
			c.Pool = "" // A file outlives its pool.
		}
		for k := range to.Components[i].Mirrors {
			if mirror := &to.Components[i].Mirrors[k]; m.poolIsGone(mirror.Pool) {
				mirror.Pool = ""
			}
		}
	}
	one := migration{tries: migrateTries, copied: &m.copied}
	if err = one.keepingMirrors(real, l, &to); errors.Is(err, unix.EPERM) {
		err = fmt.Errorf("%w (is it immutable or append-only, or is root squashed on this mount?)", err)
	}
	return err
}

// poolIsGone reports whether a pool was destroyed, or has no OSTs.
func (m *Mover) poolIsGone(pool string) bool {
	return checkPool(m.mount.dir, pool, nil) != nil
}

// Printable is a path as the tools print it: between quotes and with escapes, if it holds what is no text.
func Printable(path string) string { return safe(path) }
