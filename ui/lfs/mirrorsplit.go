package lfs

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// splitting is the flags of mirror split and mirror delete.
type splitting struct {
	mirror    uint16
	component uint32
	pool      string
	destroy   bool
	into      string
}

func newMirrorSplit() *cobra.Command {
	var x splitting
	c := x.command(&cobra.Command{
		Use:   "split {--mirror-id ID | -I ID | -p POOL} [-d | -f NEWFILE] FILE...",
		Short: "take a mirror away from a file, and make it a file of its own",
		Long: `split makes one mirror a new file, FILE.mirror~ID or NEWFILE, with the same owner and mode 0600. With -d the mirror is destroyed
instead. The servers first read the mirrors, and refuse unless those that stay are up, whole and in sync.`,
		Example: "  lfs mirror split --mirror-id 2 -f /mnt/big.before /mnt/big",
	})
	c.Flags().BoolVarP(&x.destroy, "destroy", "d", false, "destroy the mirror")
	c.Flags().StringVarP(&x.into, "file", "f", "", "the name of the new file, which must not exist")
	return c
}

func newMirrorDelete() *cobra.Command {
	return (&splitting{destroy: true}).command(&cobra.Command{
		Use:     "delete {--mirror-id ID | -I ID | -p POOL} FILE...",
		Short:   "destroy a mirror of a file",
		Long:    "delete is lfs mirror split -d. It is refused unless the mirrors that stay are up, whole and in sync.",
		Example: "  lfs mirror delete --mirror-id 2 /mnt/big",
	})
}

func (x *splitting) command(c *cobra.Command) *cobra.Command {
	fl := c.Flags()
	fl.SetNormalizeFunc(shortForms)
	fl.Uint16Var(&x.mirror, "mirror-id", 0, "the mirror with this `ID`")
	fl.Uint32VarP(&x.component, "component-id", "I", 0, "the mirror that has the component with this `ID`")
	fl.StringVarP(&x.pool, poolFlag, "p", "", "the first mirror that has a component in this `POOL`")
	c.RunE = run(1, -1, func(s *session, args []string) error {
		switch {
		case min(int(x.mirror), 1)+min(int(x.component), 1)+min(len(x.pool), 1) != 1:
			return usagef("name the mirror with one of --mirror-id, --component-id and --pool")
		case x.into != "" && (x.destroy || len(args) > 1):
			return usagef("-f takes the mirror of one file, and does not go with -d")
		}
		s.each(args, func(path string) error {
			return withFile(path, 0, func(f *mirroredFile) error { return x.file(path, f) })
		})
		return nil
	})
	return c
}

// choose finds the mirror that the flags mean, 0 if there is none.
func (x *splitting) choose(l *layout.Layout) uint16 {
	for _, e := range byMirror(l).Components {
		inPool := e.Pool != "" && e.Pool == poolOf(x.pool)
		if id := mirrorID(&e); id != 0 && (id == x.mirror || e.ID == x.component || inPool) {
			return id
		}
	}
	return 0
}

func (x *splitting) file(path string, f *mirroredFile) error {
	if err := f.has(nil); err != nil {
		return err
	}
	if f.layout.HasCode() {
		return errHasCode
	}
	id := x.choose(f.layout)
	if id == 0 {
		return errors.New("has no such mirror (lfs getstripe shows them)")
	}
	rest := f.layout.Template()
	for i := range rest.Components {
		c := &rest.Components[i]
		c.Mirrors = slices.DeleteFunc(c.Mirrors, func(m layout.Mirror) bool { return m.ID == id })
	}
	if x.destroy {
		return f.setMirrors(&rest, "")
	}
	real, err := os.Readlink(f.path())
	if err != nil {
		return err
	}
	name := cmp.Or(x.into, fmt.Sprintf("%s.mirror~%d", path, id))
	if err := again(func() error { return unix.Mknod(name, unix.S_IFREG|0o600, 0) }); err != nil {
		return fmt.Errorf("create %s: %w", safe(name), err)
	}
	if err = f.splitInto(real, name, &rest); err != nil {
		if fi, bad := os.Lstat(name); bad == nil && fi.Size() == 0 { // With a size it has got the mirror after all.
			err = errors.Join(err, discard(name))
		}
	}
	return err
}

// splitInto gives the empty file at name the owner of f, which is at path, and the mirror that rest lacks.
func (f *mirroredFile) splitInto(path, name string, rest *layout.Layout) error {
	to, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer to.Close()
	var like, st unix.Stat_t
	if err := again(func() error { return unix.Fstat(f.fd, &like) }); err != nil {
		return err
	}
	if err := again(func() error { return unix.Fstat(int(to.Fd()), &st) }); err != nil {
		return err
	}
	if st.Dev != like.Dev {
		return fmt.Errorf("%s is not on the same mount", safe(name))
	}
	id, err := getOpen(to, virtual.FID)
	if err == nil {
		err = giveAway(to, path, &like)
	}
	if err == nil {
		err = f.setMirrors(rest, string(id))
	}
	return err
}
