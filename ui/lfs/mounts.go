package lfs

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strakefs/strake/fs/mounttab"
	"golang.org/x/sys/unix"
)

// mount is an entry of /proc/self/mountinfo (proc_pid_mountinfo(5)).
type mount struct {
	// dev is the device number "major:minor", dir the mount point.
	dev, dir string
	// root is the folder of the mounted file system that is seen at dir: "/" but for bind mounts.
	root string
	// fileset is the folder of the whole file system that was mounted, "" for its root.
	fileset string
	// fsname is the file system's name.
	fsname string
}

// mounts lists the strake mounts that this process sees, in the order of the kernel's list. A folder mounted over is left
// out, since it cannot be reached.
func mounts() ([]mount, error) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	return parseMounts(string(b)), nil
}

func parseMounts(text string) []mount {
	var out []mount
	top := make(map[string]string) // mount point -> device mounted there last
	for _, e := range mounttab.Parse(text) {
		m := mount{dev: e.Device, root: "/" + e.Subdir, dir: e.Dir, fileset: filesetOf(e.Source), fsname: fsnameOf(e.Source)}
		top[m.dir] = m.dev
		if e.Type == mounttab.Strake {
			out = append(out, m)
		}
	}
	return slices.DeleteFunc(out, func(m mount) bool { return top[m.dir] != m.dev })
}

// filesetOf reads the fileset off a mount's source, HOST:/fsname/folder.
func filesetOf(source string) string {
	_, p, ok := strings.Cut(source, ":/")
	if !ok {
		return ""
	}
	_, folder, ok := strings.Cut(p, "/")
	if folder = strings.Trim(folder, "/"); !ok || folder == "" {
		return ""
	}
	return "/" + folder
}

// fsnameOf reads the file system's name off a mount's source.
func fsnameOf(source string) string {
	_, p, _ := strings.Cut(source, ":/")
	name, _, _ := strings.Cut(p, "/")
	return name
}

// mountOf finds the mount that a path is on: of the mounts with the path's device the one that holds it most closely.
// errNotStrake if it is on none.
func mountOf(name string) (mount, error) {
	var st unix.Stat_t
	if err := again(func() error { return unix.Stat(name, &st) }); err != nil {
		return mount{}, err
	}
	dev := fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	all, err := mounts()
	if err != nil {
		return mount{}, err
	}
	real, err := filepath.EvalSymlinks(name)
	if err != nil {
		return mount{}, err
	}
	if real, err = filepath.Abs(real); err != nil {
		return mount{}, err
	}
	var best *mount
	for i := range all {
		m := &all[i]
		if _, ok := below(real, m.dir); m.dev == dev && ok && (best == nil || len(m.dir) >= len(best.dir)) {
			best = m
		}
	}
	if best == nil {
		return mount{}, errNotStrake
	}
	return *best, nil
}

// below gives what is left of a clean path under a folder, "" for the folder itself.
func below(name, dir string) (string, bool) {
	if name == dir {
		return "", true
	}
	return strings.CutPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

// reach turns a path from the file system's root into one under the mount point; false if the mount shows another part.
func (m *mount) reach(inside string) (string, bool) {
	rest, ok := below("/"+strings.Trim(inside, "/"), path.Join("/", m.fileset, m.root))
	if !ok {
		return "", false
	}
	if rest == "" {
		return m.dir, true
	}
	return strings.TrimSuffix(m.dir, "/") + "/" + rest, true
}

// wantMounts gives the mount of the path that was named, or all of this machine's when none was.
func wantMounts(args []string) ([]mount, error) {
	if len(args) > 0 {
		m, err := mountOf(args[0])
		if err != nil {
			return nil, err
		}
		return []mount{m}, nil
	}
	all, err := mounts()
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("no strake file system is mounted")
	}
	return all, err
}
