package lfs

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
)

const extendLong = `extend adds mirrors to files, which may be in use, and waits until the new copies are in sync. The servers copy the data, and go on
when the wait is interrupted. A new mirror has the file's geometry, and may have a pool and the flag prefer.

-N adds one mirror and -N2 two. -N=2 adds what a file lacks to have two.

With -r it works on all files below directories, and changes the directories' defaults so that new files get the mirrors too. The
count is then added to one copy, whatever a file has: -r -N is -r -N=2, and can be run again after an interruption. Files and
directories with an erasure code are passed over.`

// extendJobs is how many files of a tree are worked on at once: enough to keep the mount's requests about mirrors in flight.
const extendJobs = 8

// extension is one run of mirror extend.
type extension struct {
	*session
	groups    mirrorGroups
	recursive bool
	progress  mirrorProgress
	extended  atomic.Int64
}

func newMirrorExtend() *cobra.Command {
	var f setstripeFlags
	var list fileList
	var x extension
	c := &cobra.Command{
		Use:   "extend -N[[=]COUNT] [-p POOL] [--flags prefer] ... [-r] [-0] [--files-from LIST] PATH...",
		Short: "add mirrors to files, or to a whole tree",
		Long:  extendLong,
		Example: `  lfs mirror extend -N /mnt/big              one more copy
  lfs mirror extend -N -p flash --flags prefer /mnt/big
  lfs mirror extend -r -N=2 /mnt             two copies of everything, from now on too`,
	}
	fl := c.Flags()
	f.describeMirrors(fl)
	fl.BoolVarP(&x.recursive, "recursive", "r", false, "all files below directories, and the new files in them")
	fl.BoolVarP(&list.nul, "null", "0", false, "read names that end with NUL from standard input, or from the list")
	fl.StringVar(&list.path, "files-from", "", "read names of files from `LIST` too, one a line; - is standard input")
	refuseFlags(c, []refusal{
		{"file", "f", true, noVictims}, {"no-verify", "", false, noVictims},
		{"bandwidth", "W", true, "the servers copy, at the rate of lod.*.rebuild_rate_mb"},
	})
	c.RunE = run(0, -1, func(s *session, args []string) (err error) {
		x.session = s
		x.groups, err = groupsOf(f.components)
		switch {
		case err != nil:
			return err
		case x.groups == nil:
			return usagef("-N is needed: -N for one more copy")
		case x.total(1) > layout.MaxMirrors:
			return usagef("%d more mirrors: a file has at most %d; -N=%[2]d gives it so many", x.groups.count(), layout.MaxMirrors)
		case len(args) == 0 && !list.on():
			return usagef("too few arguments; usage: %s", c.UseLine())
		}
		defer s.line.Show(func() string { return fmt.Sprintf("%d files extended  %s", x.extended.Load(), x.progress.text()) })()
		return list.each(args, c.InOrStdin(), func(path string) {
			if err := x.path(path); err != nil {
				s.fail(path, err)
			}
		})
	})
	return withMirrorCounts(c)
}

const noVictims = "another file cannot become a mirror; lfs mirror extend -N makes a new one"

// total is how many mirrors a file is to have.
func (x *extension) total(has int) int {
	switch {
	case x.groups[0].total:
		has = 0
	case x.recursive:
		has = 1
	}
	return has + x.groups.count()
}

func (x *extension) path(path string) error {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	for _, g := range x.groups {
		if err := checkOSTs(real, g.template); err != nil {
			return err
		}
	}
	if fi, err := os.Stat(real); err == nil && fi.IsDir() {
		if !x.recursive {
			return errors.New("is a directory: -r extends the files in it, and lfs setstripe -N sets what new ones get")
		}
		return x.tree(real)
	}
	return withFile(real, 0, func(f *mirroredFile) error {
		if err := x.add(path, f); err != nil {
			return err
		}
		return x.await(path, f)
	})
}

// lacks reports whether l is to get more mirrors. With -r, a layout with an erasure code is not.
func (x *extension) lacks(l *layout.Layout) bool {
	return mirrorCount(l) < x.total(mirrorCount(l)) && !(x.recursive && l.HasCode())
}

func (x *extension) add(_ string, f *mirroredFile) error {
	if !x.lacks(f.layout) {
		return nil
	}
	if f.layout.HasCode() {
		return errHasCode
	}
	t, err := x.groups.extend(f.layout, x.total(mirrorCount(f.layout)))
	if err == nil {
		err = f.setMirrors(t, "")
	}
	if err == nil {
		x.extended.Add(1)
	}
	return err
}

func (x *extension) await(path string, f *mirroredFile) error {
	if err := f.reload(); err != nil || !f.layout.Degraded() || f.layout.HasCode() {
		return err
	}
	if err := x.progress.resync(path, f); err != nil {
		return fmt.Errorf("has the mirror, but it is not in sync yet: %w", err)
	}
	return nil
}

// tree goes through a tree twice, so that the servers copy many files at once and no list of them is needed.
func (x *extension) tree(root string) error {
	before := x.extended.Load()
	err := x.walk(root, x.add, func(e *found) bool {
		if e.IsDir() { // Before it is listed, so that a file is either in the listing or born with the mirrors.
			x.report(e.path(), x.directory(e.path()))
		}
		return e.IsFile() && x.lacks(&e.layout)
	})
	if err == nil {
		err = x.walk(root, x.await, func(e *found) bool { return e.IsFile() && e.layout.Degraded() })
	}
	x.printf("%s: %d files extended to %d mirrors\n", safe(root), x.extended.Load()-before, x.total(1))
	flushErr := x.out.Flush()
	return cmp.Or(err, flushErr)
}

// walk runs do on the files of a tree that choose picks.
func (x *extension) walk(root string, do func(string, *mirroredFile) error, choose func(*found) bool) error {
	var jobs errgroup.Group
	jobs.SetLimit(extendJobs)
	visit := action{needAttr | needLayout, func(b []byte, e *found) []byte {
		if choose(e) {
			path := e.path()
			jobs.Go(func() error {
				x.report(path, withFile(path, unix.O_NOFOLLOW, func(f *mirroredFile) error { return do(path, f) }))
				return nil
			})
		}
		return b
	}}
	err := x.search(&query{paths: []string{root}, maxDepth: math.MaxInt, actions: []action{visit}})
	jobsErr := jobs.Wait() // Also after a failed search: the jobs that have started use x.
	return cmp.Or(err, jobsErr)
}

// report passes over what has been removed meanwhile, and over what has nothing on OSTs to mirror.
func (x *extension) report(path string, err error) {
	if err != nil && !vanished(err) && !errors.Is(err, errOnlyOnMDT) && !errors.Is(err, errNotStrake) {
		x.fail(path, err)
	}
}

func (x *extension) directory(path string) error {
	l, err := presentLayout(path)
	if err != nil || !x.lacks(l) {
		return err
	}
	if !l.Mirrored() && x.mirroredByDefault(path) {
		return nil
	}
	if l, err = x.groups.extend(l, x.total(1)); err != nil {
		return err
	}
	return setLayout(path, l)
}

// mirroredByDefault reports whether new files in a directory are known to get enough mirrors anyway. Only the MDT knows default_copies, so
// this looks at a new file without a name.
func (x *extension) mirroredByDefault(dir string) bool {
	fd, err := againInt(func() (int, error) { return unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600) })
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	f := mirroredFile{fd: fd}
	return f.reload() == nil && !x.lacks(f.layout)
}
