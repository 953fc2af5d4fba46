package lfs

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/ui/internal/lacking"
)

var (
	errNoMirrors   = errors.New("this mount or the MDT runs a version of strake without mirrors: upgrade it")
	errNotMirrored = errors.New("is not a mirrored file")
)

func newMirror() *cobra.Command {
	c := &cobra.Command{
		Use:   "mirror",
		Short: "keep two or three copies of files",
		Long: `A mirrored file has each stripe on two or three OSTs, in different failure domains. Clients write all copies at once, and the MDS
repairs a copy that has missed writes or was lost. Mirrors may differ in pool and in the flag prefer, but not in geometry.`,
	}
	c.RunE = run(0, -1, func(_ *session, args []string) error {
		if len(args) > 0 {
			return usagef("unknown command %s: there are create, extend, split, delete, resync, verify and read", safe(args[0]))
		}
		return c.Help()
	})
	c.AddCommand(newMirrorCreate(), newMirrorExtend(), newMirrorSplit(), newMirrorDelete(), newMirrorResync(), newMirrorVerify(), newMirrorRead())
	lacking.Add(c, lackingMirrorVerbs)
	for _, v := range c.Commands() {
		v.DisableFlagsInUseLine = true
	}
	return c
}

func newMirrorCreate() *cobra.Command {
	var f setstripeFlags
	c := &cobra.Command{
		Use:   "create -N[COUNT] [SETSTRIPE FLAGS] [--flags prefer] ... PATH...",
		Short: "create a mirrored file, or have a directory's new files mirrored",
		Long: `create is lfs setstripe -N. The flags behind an -N are for its mirrors, and what is left out is as in the mirror before. Without
flags about stripes or components the file gets the geometry that it would have had anyway.`,
		Example: `  lfs mirror create -N2 /mnt/results
  lfs mirror create -N -c 4 -p flash --flags prefer -N -p disks /mnt/big`,
	}
	f.describeMirrors(c.Flags())
	c.RunE = run(1, -1, func(s *session, args []string) error {
		if !slices.ContainsFunc(f.components, aboutMirrors) {
			return usagef("-N is needed: -N2 for two copies")
		}
		f.domains.session = s
		do, err := f.action()
		if err == nil {
			s.each(args, do)
		}
		return err
	})
	return withMirrorCounts(c)
}

// mirroredFile is a file that stays the same when its name is given to another one, without being open at the MDT.
type mirroredFile struct {
	fd int
	// layout is the one that it had when it was found.
	layout *layout.Layout
}

// withFile runs do on the regular file at path. flags may be O_NOFOLLOW.
func withFile(path string, flags int, do func(f *mirroredFile) error) error {
	short, done, err := shorten(path)
	if err != nil {
		return err
	}
	defer done()
	fd, err := againInt(func() (int, error) { return unix.Open(short, unix.O_PATH|unix.O_CLOEXEC|flags, 0) })
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	f := &mirroredFile{fd: fd}
	var st unix.Statx_t // Without the size, which may need an OST that is down.
	if err := again(func() error {
		return unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st)
	}); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return errors.New("is not a regular file")
	}
	if err := f.reload(); err != nil {
		return err
	}
	return do(f)
}

func (f *mirroredFile) path() string { return fmt.Sprintf("/proc/self/fd/%d", f.fd) }

// get reads an attribute with one call, since reading it may do work.
func (f *mirroredFile) get(name string) ([]byte, error) {
	b := make([]byte, valueMax)
	n, err := unix.Getxattr(f.path(), name, b)
	return b[:max(n, 0)], err
}

func (f *mirroredFile) reload() error {
	var b []byte
	err := again(func() (err error) { b, err = f.get(virtual.Layout); return err })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENODATA) {
		return errNotStrake
	}
	if err == nil {
		f.layout, err = decodeLayout(b)
	}
	return err
}

// step does one step of work. change is the value of a virtual.MirrorSet, else nil.
func (f *mirroredFile) step(q virtual.MirrorQuery, change []byte) (r virtual.MirrorResult, err error) {
	var b []byte
	err = again(func() (err error) {
		if change != nil {
			err = unix.Setxattr(f.path(), q.Name(), change, 0)
		}
		if err == nil {
			b, err = f.get(q.Name())
		}
		return err
	})
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENODATA) {
		return r, errNoMirrors
	}
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err == nil && r.Problem != "" {
		err = errors.New(r.Problem)
	}
	return r, err
}

// setMirrors gives the file the mirrors of a template. into is as in virtual.MirrorChange.
func (f *mirroredFile) setMirrors(template *layout.Layout, into string) error {
	change, err := json.Marshal(virtual.MirrorChange{Layout: template.Append(nil), Into: into})
	if err == nil {
		_, err = f.step(virtual.MirrorQuery{Verb: virtual.MirrorSet, Cursor: []byte(rand.Text())}, change)
	}
	return err
}

// work repeats a verb until it is done, and reports each step.
func (f *mirroredFile) work(verb string, each func(r *virtual.MirrorResult), mirrors ...uint16) error {
	for q := (virtual.MirrorQuery{Verb: verb, Mirrors: mirrors}); ; {
		r, err := f.step(q, nil)
		each(&r)
		q.Cursor = r.Cursor
		if err != nil || len(r.Cursor) == 0 {
			return err
		}
	}
}

// has refuses a file of one copy, and ids that are not its mirrors'.
func (f *mirroredFile) has(ids []uint16) error {
	mirrors := mirrorsOf(f.layout)
	if len(mirrors) < 2 {
		return errNotMirrored
	}
	for _, id := range ids {
		if !slices.ContainsFunc(mirrors, func(m layout.Mirror) bool { return m.ID == id }) {
			return fmt.Errorf("has no mirror %d (lfs getstripe shows them as lcme_mirror_id)", id)
		}
	}
	return nil
}

// flagMirror changes the flags of the entry with an lcme_id.
func (f *mirroredFile) flagMirror(id uint32, flags flagChoice) error {
	t := f.layout.Template()
	for i := range t.Components {
		for k := range t.Components[i].Mirrors {
			if m := &t.Components[i].Mirrors[k]; entryID(m.ID, f.layout.Components[i].ID) == id {
				m.Flags = m.Flags&^flags.without | flags.with
				return f.setMirrors(&t, "")
			}
		}
	}
	return fmt.Errorf("has no component %d (lfs getstripe -I shows them)", id)
}
