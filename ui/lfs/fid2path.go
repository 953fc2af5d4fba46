package lfs

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
)

// fid2pathFlags are fid2path's flags.
type fid2pathFlags struct {
	zero, fid, name, number bool
	link                    int
}

func newFid2path() *cobra.Command {
	var f fid2pathFlags
	c := &cobra.Command{
		Use:   "fid2path [-0] [-f] [-c] [-n] [-l NUMBER] MOUNT|FSNAME FID...",
		Short: "show the paths of a FID",
		Long: `fid2path shows every path of each FID, one a line: a file with hard links has several. The file system
is named by any path on its mount, or by its name if it is mounted on this machine. FIDs may stand
with or without their brackets.

Only what the caller may reach is shown. Names that hold line breaks, control characters or bytes
that are no text are printed between quotes with escapes, unless -0 is given.`,
		Example: `  lfs fid2path /mnt/strake [0x200000401:0x5:0x0]
  lfs fid2path -0 strake 0x200000401:0x5:0x0 | xargs -0 ls -l`,
	}
	fl := c.Flags()
	fl.BoolVarP(&f.zero, "print0", "0", false, "end each path with NUL, names as they are")
	fl.BoolVarP(&f.fid, "print-fid", "f", false, "the FID before each path")
	fl.BoolVarP(&f.name, "name", "n", false, "the last part of the path only")
	fl.IntVarP(&f.link, "link", "l", -1, "only the link with this number, from 0")
	fl.BoolVarP(&f.number, "print-link", "c", false, "the number of the link before each path")
	c.RunE = run(2, -1, func(s *session, args []string) error {
		m, err := mountNamed(args[0])
		if err != nil {
			return inPath(args, err)
		}
		s.each(args[1:], func(text string) error { return s.fid2path(&f, &m, text) })
		return nil
	})
	return c
}

// mountNamed finds a mount by a path on it, or by the file system's name. It refuses a word that means one file system as a path and
// another as a name: both have the same FIDs.
func mountNamed(name string) (mount, error) {
	all, err := mounts()
	if err != nil {
		return mount{}, err
	}
	found := slices.DeleteFunc(all, func(m mount) bool { return m.fsname != name })
	switch m, err := mountOf(name); {
	case len(found) == 0, err == nil && m.fsname == name:
		return m, err
	case err == nil:
		return mount{}, fmt.Errorf("is a file system, and a path on %s too: write %s or ./%s", safe(m.fsname), safe(found[0].dir), safe(name))
	case len(found) == 1:
		return found[0], nil
	}
	return mount{}, fmt.Errorf("%d mounts have this file system's name, such as %s and %s: give a path on one of them",
		len(found), safe(found[0].dir), safe(found[1].dir))
}

func (s *session) fid2path(f *fid2pathFlags, m *mount, text string) error {
	id, paths, err := m.pathsOf(text)
	if err != nil {
		return err
	}
	if f.link >= len(paths) {
		return fmt.Errorf("has no link number %d", f.link)
	}
	for i, p := range paths {
		if f.link >= 0 && i != f.link {
			continue
		}
		at, ok := m.reach(p)
		if !ok {
			s.fail(text, fmt.Errorf("%s is outside of what is mounted at %s", safe(p), safe(m.dir)))
			continue
		}
		s.path(f, id, i, at)
	}
	return nil
}

var errNoFID = errors.New("no file has this FID")

// pathsOf gives the FID that a text means, and its file's paths from the file system's root.
func (m *mount) pathsOf(text string) (fid.FID, []string, error) {
	id, err := fid.Parse(text)
	if err != nil || id.IsZero() {
		return id, nil, errors.New("is not a FID, such as [0x200000401:0x5:0x0]")
	}
	b, err := get(m.dir, virtual.PathsOf+id.String())
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ESTALE), errors.Is(err, unix.EINVAL), errors.Is(err, errNoValue):
		return id, nil, errNoFID
	case err != nil:
		return id, nil, err
	}
	return id, splitPaths(b), nil
}

// path prints one path, that of a link with a number.
func (s *session) path(f *fid2pathFlags, id fid.FID, link int, at string) {
	if f.name {
		at = path.Base(at)
	}
	end := "\x00"
	if !f.zero {
		at, end = safe(at), "\n"
	}
	if f.fid {
		s.printf("%s ", id)
	}
	if f.number {
		s.printf("%d ", link)
	}
	s.printf("%s%s", at, end)
}
