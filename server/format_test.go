package server_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
)

// diskHost is a server whose data directories are under base.
type diskHost struct {
	*testing.T
	base, state string
	cfg         config.Config
}

func newDiskHost(t *testing.T, kinds ...config.TargetKind) *diskHost {
	base := filepath.Join(t.TempDir(), "srv")
	return &diskHost{t, base, t.TempDir(), config.Config{Roles: config.RoleMDS | config.RoleOSS, HostMGS: true, Targets: targets(base, kinds...)}}
}

func (h *diskHost) must(err error) {
	if h.Helper(); err != nil {
		h.Fatal(err)
	}
}

// mount puts a new disk at dir.
func (h *diskHost) mount(dir string) {
	h.must(os.MkdirAll(dir, 0o700))
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1g"); err != nil {
		h.Skipf("no tmpfs: %v", err)
	}
	h.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

func (h *diskHost) unmount(dir string) { h.must(unix.Unmount(dir, unix.MNT_DETACH)) }

// starts runs the server once. It must warn of a disk with these words, or not at all if there are none.
func (h *diskHost) starts(warning string) {
	h.Helper()
	var log bytes.Buffer
	o := options(h.cfg)
	o.StateDir, o.Log = h.state, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	_, stop := start(h.T, o)
	stop()
	for _, text := range []string{log.String(), o.Stats.EventsText()} {
		if strings.Contains(text, "on the file system mounted at") != (warning != "") || !strings.Contains(text, warning) {
			h.Errorf("want the warning %q, got:\n%s", warning, text)
		}
	}
}

func (h *diskHost) refuses(dir, target string) {
	h.Helper()
	o := options(h.cfg)
	o.StateDir = h.state
	before, _ := os.ReadDir(dir)
	n, err := server.Start(h.Context(), o)
	if err == nil {
		h.must(errors.Join(errors.New("the server has started"), n.Close(h.Context())))
	}
	for _, word := range []string{dir, target, "not mounted", "--replace"} {
		if !strings.Contains(err.Error(), word) {
			h.Errorf("no %q in: %v", word, err)
		}
	}
	if names, _ := os.ReadDir(dir); len(names) > len(before) {
		h.Errorf("%s holds %v", dir, names)
	}
}

// startsWithout runs the server once. It must leave the OST in dir offline, and dir as it is.
func (h *diskHost) startsWithout(dir, target string) {
	h.Helper()
	o := options(h.cfg)
	o.StateDir = h.state
	n, stop := start(h.T, o)
	if dirs := n.DataDirs(); len(dirs) != len(h.cfg.Targets)-1 {
		h.Errorf("the server has %v", dirs)
	}
	stop()
	for _, word := range []string{dir, target, "not mounted", "--replace"} {
		if events := o.Stats.EventsText(); !strings.Contains(events, word) {
			h.Errorf("no %q in: %s", word, events)
		}
	}
	if names, _ := os.ReadDir(dir); len(names) > 0 {
		h.Errorf("%s holds %v", dir, names)
	}
}

func TestOSTWhoseDiskIsNotMountedIsLeftOut(t *testing.T) {
	h := newDiskHost(t, config.MDT, config.OST)
	dir := h.cfg.Targets[1].Dir
	h.mount(dir)
	h.starts("")
	h.unmount(dir)
	h.startsWithout(dir, "OST0000")
	h.must(os.RemoveAll(h.state)) // The MDT's directory remembers it too.
	h.startsWithout(dir, "OST0000")
	h.mount(dir)
	h.startsWithout(dir, "OST0000")
	h.cfg.Replace = true
	h.starts("--replace gave up the disk of strake-OST0000")
	h.cfg.Replace = false
	h.unmount(dir)
	h.startsWithout(dir, "OST0001")
}

func TestOnlyDiskThatIsNotMountedIsRefused(t *testing.T) {
	h := newDiskHost(t, config.MDT)
	dir := h.cfg.Targets[0].Dir
	h.mount(h.base)
	h.mount(dir)
	h.starts("")
	h.unmount(h.base) // The mount point goes with the disk above it.
	h.refuses(dir, "MDT0000")
}

func TestDiskThatHidesATargetIsRefused(t *testing.T) {
	h := newDiskHost(t, config.MDT)
	h.starts("")
	h.mount(h.base)
	h.refuses(h.cfg.Targets[0].Dir, "MDT0000")
	h.unmount(h.base)
	h.starts("")
}

func TestFormattingOnTheSameDiskWarns(t *testing.T) {
	h := newDiskHost(t, config.MDT)
	h.mount(h.base)
	h.starts("")
	h.cfg.Targets = targets(h.base, config.MDT, config.OST)
	h.starts("beside existing targets")
	h.must(os.RemoveAll(h.cfg.Targets[1].Dir))
	h.starts("held strake-OST0000 before")
}

func TestDiskOfADeletedInstallationIsForgotten(t *testing.T) {
	h := newDiskHost(t, config.MDT)
	dir := h.cfg.Targets[0].Dir
	h.mount(filepath.Dir(h.base)) // tmpfs reuses no inode numbers.
	h.mount(dir)
	h.starts("")
	h.unmount(dir)
	h.must(os.RemoveAll(h.base))
	h.mount(dir)
	h.starts("")
}

func TestDiskIsKnownThroughSymbolicLinks(t *testing.T) {
	h := newDiskHost(t, config.MDT)
	dir, links := h.cfg.Targets[0].Dir, t.TempDir()
	h.mount(h.base)
	h.must(errors.Join(os.Symlink(h.base, links+"/a"), os.Symlink("a", links+"/b"), os.Symlink(dir, links+"/dangling")))
	h.cfg.Targets = targets(links+"/a", config.MDT)
	h.starts("")
	h.unmount(h.base)
	for _, path := range []string{dir, links + "/b/" + filepath.Base(dir), links + "/dangling"} {
		h.cfg.Targets[0].Dir = path
		h.refuses(path, "MDT0000")
	}
}

func TestStrayTargetUnderADiskIsRefused(t *testing.T) {
	h := newDiskHost(t, config.MDT)
	dir, saved := h.cfg.Targets[0].Dir, t.TempDir()
	h.starts("")
	h.must(os.RemoveAll(h.state))
	h.mount(h.base)
	h.starts("")
	h.must(os.CopyFS(saved, os.DirFS(dir)))
	h.unmount(h.base)
	h.refuses(dir, "MDT0000")
	h.must(errors.Join(os.RemoveAll(dir), os.Rename(saved, dir)))
	h.starts("unless you have moved it")
}

func TestBackupOnTheDiskOfTheMDTIsNotElsewhere(t *testing.T) {
	h := newDiskHost(t, config.MDT)
	h.mount(h.base + "/other")
	o := options(h.cfg)
	n, stop := start(t, o)
	defer stop()
	for i, name := range []string{"/first", "/other/second", "/third"} {
		h.must(o.Stats.Walk("mdt.*.backup", func(e stats.Entry) error {
			err := e.Set(h.base + name)
			for strings.HasPrefix(e.Text(), "state: running") {
				time.Sleep(time.Millisecond)
			}
			return err
		}))
		if s := n.BackupStatus(); s.File != h.base+name || s.Elsewhere.IsZero() != (i == 0) {
			t.Errorf("after %s: %+v", name, s)
		}
	}
}
