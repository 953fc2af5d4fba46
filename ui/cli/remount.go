package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/server/config"
)

// remount does mount -o remount. It changes what the kernel alone enforces: ro, nosuid, nodev, noexec and their opposites.
func remount(c helperCall, say io.Writer) error {
	e, _ := mounttab.At(c.dir)
	if e.Type != mounttab.Strake {
		return fmt.Errorf("%s: no strake file system is mounted there; mount it without remount", c.dir)
	}
	// mount(8) hands the options of the table back, the kernel's own among them, or those of fstab.
	asked := slices.DeleteFunc(slices.Clone(c.options), func(o string) bool {
		name, _, _ := strings.Cut(o, "=")
		return o == "remount" || slices.ContainsFunc(config.Keys(), func(k config.Key) bool { return k.Name == name }) ||
			!config.KnownMountOption(name) && (c.sloppy || slices.Contains(e.Options, o))
	})
	o, err := config.ParseMountOptions(strings.Join(asked, ","))
	if err != nil || c.fake {
		return err
	}
	if !o.ReadOnly && slices.Contains(e.Options, "ro") {
		if err := canWrite(e.Dir); err != nil {
			return err
		}
	}
	flags := uintptr(unix.MS_REMOUNT)
	for flag, on := range map[uintptr]bool{unix.MS_RDONLY: o.ReadOnly, unix.MS_NOSUID: o.NoSuid, unix.MS_NODEV: o.NoDev,
		unix.MS_NOEXEC: o.NoExec, unix.MS_SYNCHRONOUS: slices.Contains(e.Options, "sync")} {
		if on {
			flags |= flag
		}
	}
	if err := unix.Mount("", e.Dir, "", flags, ""); err != nil {
		return fmt.Errorf("remount %s: %w (it needs root, and for ro that no file is open for writing)", e.Dir, err)
	}
	rest := o
	rest.ReadOnly, rest.NoSuid, rest.NoDev, rest.NoExec = false, false, false, false
	if rest != config.DefaultMountOptions() {
		fmt.Fprintf(say, "%s: a remount does not change %s; unmount and mount for that\n", e.Dir, rest)
	}
	if o.ReadOnly {
		return syncMount(e.Dir, say)
	}
	return nil
}

// canWrite holds that a mount has not told its servers that it only reads.
func canWrite(dir string) error {
	var info virtual.Info
	text, err := askMount(dir, virtual.Page(virtual.About, 0))
	if errors.Is(err, unix.ENODATA) { // The mount has no pages.
		text, err = askMount(dir, virtual.About)
	}
	if err == nil {
		err = json.Unmarshal(text, &info)
	}
	switch {
	case err != nil:
		return fmt.Errorf("remount %s: %w", dir, err)
	case info.ReadOnly:
		return fmt.Errorf("remount %s: it was mounted with ro, and its servers hold it to that; unmount it and mount it with rw", dir)
	}
	return nil
}
