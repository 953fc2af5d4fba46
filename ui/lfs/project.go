package lfs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

// projectFlags are project's flags.
type projectFlags struct {
	id                    string
	inherit, check, clear bool
	recursive, folder     bool
	keep, nul             bool
	want                  owner // what id means
	forList, forSet       bool
}

const projectLong = `project shows and sets to which project files and directories belong: a number, whose use of space and inodes can be limited
(lfs setquota -p). What is made in a directory that hands its project on (-s) belongs to the project too.

Without -p, -s, -c and -C it lists the id, P for a directory that hands it on, and the path, of what is in a directory or with -d of
the directory itself. -c prints what does not belong to the project of the directory, or to that of -p, or is a directory that does not hand it on. Only
files and directories have a project of their own; symbolic links are never followed.`

func newProject() *cobra.Command {
	f := &projectFlags{}
	c := &cobra.Command{
		Use: "project [-d | -r] PATH...\n  lfs project [-p ID] [-s] [-r] PATH...\n" +
			"  lfs project -c [-p ID] [-d | -r] [-0] PATH...\n  lfs project -C [-k] [-r] PATH...",
		Short: "show and set the project of files and directories",
		Long:  projectLong,
		Example: `  lfs project -srp 1000 /mnt/strake/climate     all that is there, and what will be made there
  lfs project -d /mnt/strake/climate
  lfs project -cr -0 /mnt/strake/climate | xargs -0 -r lfs project -p 1000`,
	}
	fl := c.Flags()
	fl.StringVarP(&f.id, "projid", "p", "", "set the project to `ID`, a number or a name of /etc/projid; with -c: the one to expect")
	fl.BoolVarP(&f.inherit, "set-inherit", "s", false, "directories hand their project on")
	fl.BoolVarP(&f.check, "check", "c", false, "print what does not fit")
	fl.BoolVarP(&f.nul, "print0", "0", false, "with -c: paths alone, each ended by NUL")
	fl.BoolVarP(&f.clear, "clear", "C", false, "take out of the project: id 0, not handed on")
	fl.BoolVarP(&f.keep, "keep", "k", false, "with -C: the id stays, it is only not handed on")
	fl.BoolVarP(&f.recursive, "recursive", "r", false, "everything below directories too")
	fl.BoolVarP(&f.folder, "directory", "d", false, "the directory itself, not what is in it")
	c.RunE = run(1, -1, func(s *session, args []string) error {
		if err := f.parse(); err != nil {
			return err
		}
		defer s.count()()
		for _, p := range args {
			w := projectWalk{s: s, f: f}
			w.top(p)
		}
		return nil
	})
	return c
}

// parse checks the flags.
func (f *projectFlags) parse() error {
	f.forSet = !f.check && (f.id != "" || f.inherit)
	f.forList = !f.check && !f.clear && !f.forSet
	switch {
	case f.check && f.clear:
		return usagef("-c and -C exclude each other")
	case f.clear && f.forSet, f.check && f.inherit:
		return usagef("-p and -s set, -C clears, -c checks: they exclude each other, but for -c -p")
	case f.nul && !f.check:
		return usagef("-0 goes with -c")
	case f.keep && !f.clear:
		return usagef("-k goes with -C")
	}
	if f.folder {
		f.recursive = false
	}
	if f.id == "" {
		return nil
	}
	var err error
	f.want, err = parseOwner(virtual.QuotaProject, f.id)
	return err
}

// projectWalk is the way through what a path names. Everything is reached from its folder, which is held open, so that nobody can lead the walk
// elsewhere by putting a symbolic link in a folder's place.
type projectWalk struct {
	s   *session
	f   *projectFlags
	dev uint64
	// want is the project that -c expects.
	want uint32
}

var errNoProject = errors.New("only files and folders have a project of their own")

// top does what is named on the command line.
func (w *projectWalk) top(name string) {
	var st unix.Stat_t
	err := again(func() error { return unix.Lstat(name, &st) })
	mode := st.Mode & unix.S_IFMT
	switch {
	case err != nil:
	case mode == unix.S_IFLNK:
		err = fmt.Errorf("is a symbolic link: %w", errNoProject)
	case mode != unix.S_IFDIR && mode != unix.S_IFREG:
		err = fmt.Errorf("is a special file: %w", errNoProject)
	}
	var have virtual.ProjectInfo
	if err == nil {
		have, err = getProject(name)
	}
	if err != nil {
		w.s.fail(name, err)
		return
	}
	w.dev, w.want = st.Dev, have.ID
	if w.f.id != "" {
		w.want = w.f.want.id
	}
	dir := mode == unix.S_IFDIR
	if !dir || w.f.folder || !w.f.forList {
		if err := w.one(name, name, dir); err != nil {
			w.s.fail(name, err)
		}
	}
	if dir && !w.f.folder && (w.f.recursive || w.f.forList || w.f.check) {
		w.inside(unix.AT_FDCWD, name, name)
	}
}

// inside does everything in a folder, which is called name in the open folder at.
func (w *projectWalk) inside(at int, name, shown string) {
	fd, err := openFolder(at, name)
	if err != nil {
		w.below(shown, err)
		return
	}
	// What is opened by this name is looked up through the descriptor.
	d := os.NewFile(uintptr(fd), "/proc/self/fd/"+strconv.Itoa(fd))
	defer d.Close()
	for {
		entries, err := d.ReadDir(readdirBatch)
		for _, e := range entries {
			dir := e.IsDir()
			if !dir && !e.Type().IsRegular() {
				continue
			}
			in := join(shown, e.Name())
			if dir && !w.here(fd, e.Name(), in) {
				continue
			}
			if err := w.one(join(d.Name(), e.Name()), in, dir); err != nil {
				w.below(in, err)
			} else if dir && w.f.recursive {
				w.inside(fd, e.Name(), in)
			}
		}
		if err != nil {
			if !errors.Is(err, io.EOF) {
				w.below(shown, err)
			}
			return
		}
	}
}

func openFolder(at int, name string) (int, error) {
	return againInt(func() (int, error) {
		return unix.Openat(at, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	})
}

// here reports whether a folder belongs to the same file system.
func (w *projectWalk) here(at int, name, shown string) bool {
	var st unix.Stat_t
	if err := again(func() error { return unix.Fstatat(at, name, &st, unix.AT_SYMLINK_NOFOLLOW) }); err != nil {
		w.below(shown, err)
		return false
	}
	return st.Dev == w.dev
}

// below reports an error of something that nobody named. What has vanished meanwhile is none.
func (w *projectWalk) below(shown string, err error) {
	if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) {
		w.s.fail(shown, err)
	}
}

// one does a file or folder: lists, checks, sets or clears it.
func (w *projectWalk) one(name, shown string, dir bool) error {
	w.s.looked.Add(1)
	f := w.f
	var set virtual.ProjectSetting
	switch {
	case f.forSet:
		if f.id != "" {
			set.ID = &f.want.id
		}
		if f.inherit && dir {
			set.Inherit = new(true)
		}
		return setProject(name, &set)
	case f.clear:
		if set.Inherit = new(false); !f.keep {
			set.ID = new(uint32)
		}
		return setProject(name, &set)
	}
	have, err := getProject(name)
	if err != nil {
		return err
	}
	if f.check {
		w.check(shown, have, dir)
		return nil
	}
	mark := '-'
	if have.Inherit {
		mark = 'P'
	}
	w.s.printf("%5d %c %s\n", have.ID, mark, safe(shown))
	return nil
}

// check prints what does not fit.
func (w *projectWalk) check(shown string, have virtual.ProjectInfo, dir bool) {
	other, hands := have.ID != w.want, have.Inherit || !dir
	switch {
	case !other && hands:
	case w.f.nul:
		w.s.printf("%s\x00", shown)
	default:
		if other {
			w.s.printf("%s - belongs to project %d, not %d\n", safe(shown), have.ID, w.want)
		}
		if !hands {
			w.s.printf("%s - does not hand its project on\n", safe(shown))
		}
	}
}

// getProject reads the project of a path, which is not followed.
func getProject(name string) (virtual.ProjectInfo, error) {
	var p virtual.ProjectInfo
	err := getJSON(name, virtual.Project, &p)
	return p, err
}

// setProject changes the project of a path, which is not followed.
func setProject(name string, set *virtual.ProjectSetting) error {
	if *set == (virtual.ProjectSetting{}) {
		return nil
	}
	b, err := json.Marshal(set)
	if err != nil {
		return err
	}
	err = again(func() error { return unix.Lsetxattr(name, virtual.Project, b, 0) })
	if errors.Is(err, unix.EOPNOTSUPP) {
		return errNoProject
	}
	return err
}
