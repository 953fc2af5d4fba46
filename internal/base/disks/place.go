package disks

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// FileSystem identifies a local file system across reboots.
type FileSystem struct {
	// Mount is where it was mounted, for messages. It is no part of the identity.
	Mount string `json:"mount"`
	// UUID is empty where udev does not tell it.
	UUID string `json:"uuid,omitempty"`
	// ID is the type and f_fsid of statfs(2). XFS derives that from the device number, which a new disk may inherit.
	ID string `json:"id"`
}

// Same reports whether both are one file system.
func (f FileSystem) Same(other FileSystem) bool {
	if f.UUID != "" && other.UUID != "" {
		return f.UUID == other.UUID
	}
	return f.ID == other.ID
}

// Uncovered reports whether now is what shows in the place of f while f is not mounted.
func (f FileSystem) Uncovered(now FileSystem) bool {
	return !f.Same(now) && f.Mount != now.Mount && strings.HasPrefix(f.Mount, strings.TrimSuffix(now.Mount, "/")+"/")
}

// Of returns the file system that a directory is on, or would be created on.
func Of(dir string) FileSystem {
	dir = resolve(Absolute(dir), maxLinks)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			dir = resolved
			break
		}
	}
	var fs unix.Statfs_t
	var st, above unix.Stat_t
	if unix.Statfs(dir, &fs) != nil || unix.Stat(dir, &st) != nil {
		return FileSystem{Mount: dir}
	}
	for dir != filepath.Dir(dir) && unix.Stat(filepath.Dir(dir), &above) == nil && above.Dev == st.Dev {
		dir = filepath.Dir(dir)
	}
	return FileSystem{Mount: dir, UUID: uuidOf(st.Dev), ID: fmt.Sprintf("%x:%08x%08x", fs.Type, uint32(fs.Fsid.Val[0]), uint32(fs.Fsid.Val[1]))}
}

func uuidOf(device uint64) string {
	links, _ := filepath.Glob("/dev/disk/by-uuid/*")
	for _, link := range links {
		if st := new(unix.Stat_t); unix.Stat(link, st) == nil && st.Rdev == device {
			return filepath.Base(link)
		}
	}
	return ""
}

// SamePath reports whether two paths lead to one place, which need not exist.
func SamePath(a, b string) bool {
	var p Prober
	return Absolute(a) == Absolute(b) || p.Resolved(a) == p.Resolved(b)
}

// Resolved is Absolute without symbolic links, unless the disk hangs. The directory need not exist.
func (p *Prober) Resolved(dir string) string {
	dir = Absolute(dir)
	if !p.Responds(dir) {
		return dir
	}
	return resolve(dir, maxLinks)
}

// Absolute is filepath.Abs, or dir if the working directory is gone.
func Absolute(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

// maxLinks ends a loop of symbolic links, as in Linux.
const maxLinks = 40

// resolve follows the symbolic links of an absolute path, also those that lead to something missing, such as a directory of an unmounted disk.
func resolve(path string, links int) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil || path == filepath.Dir(path) {
		return cmp.Or(resolved, path)
	} else if !os.IsNotExist(err) {
		return path
	}
	parent := resolve(filepath.Dir(path), links)
	path = filepath.Join(parent, filepath.Base(path))
	to, err := os.Readlink(path)
	if err != nil || links == 0 {
		return path
	}
	if filepath.IsAbs(to) {
		parent = "/"
	}
	return resolve(filepath.Join(parent, to), links-1)
}

// paths returns a directory's path as given and, if that differs, without symbolic links. Both count, since a link may be on the missing disk.
func (p *Prober) paths(dir string) []string {
	dir = Absolute(dir)
	return slices.Compact([]string{dir, p.Resolved(dir)})
}

type anchor struct {
	Dir string     `json:"dir"`
	On  FileSystem `json:"on"`
	// Inode is the inode number and birth time, empty if the directory is missing.
	Inode string `json:"inode"`
}

func anchorAt(dir string) (anchor, error) {
	a := anchor{Dir: dir, On: Of(dir)}
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &st)
	if err == nil {
		a.Inode = fmt.Sprintf("%d %d.%09d", st.Ino, st.Btime.Sec, st.Btime.Nsec)
	} else if !os.IsNotExist(err) {
		return a, fmt.Errorf("statx %s: %w", dir, err)
	}
	return a, nil
}

// deleted reports whether the anchor's own file system is there and has lost it. Otherwise the anchor may be on another missing disk.
func (a anchor) deleted() bool {
	now, err := anchorAt(a.Dir)
	return err == nil && now.On.Same(a.On) && now.Inode != a.Inode
}
