package server_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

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

// starts runs the server once. It must warn of formatting with these words, or not at all if there are none.
func (h *diskHost) starts(warning string) {
	h.Helper()
	var log bytes.Buffer
	o := options(h.cfg)
	o.StateDir, o.Log = h.state, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	_, stop := start(h.T, o)
	stop()
	for _, text := range []string{log.String(), o.Stats.EventsText()} {
		if strings.Contains(text, "was formatted") != (warning != "") || !strings.Contains(text, warning) {
			h.Errorf("want the warning %q, got:\n%s", warning, text)
		}
	}
}

func (h *diskHost) refuses(dir, target string) {
	h.Helper()
	o := options(h.cfg)
	o.StateDir = h.state
	n, err := server.Start(h.Context(), o)
	if err == nil {
		h.must(errors.Join(errors.New("the server has started"), n.Close(h.Context())))
	}
	for _, word := range []string{dir, target, "not mounted", "--replace"} {
		if !strings.Contains(err.Error(), word) {
			h.Errorf("no %q in: %v", word, err)
		}
	}
	if names, _ := os.ReadDir(dir); len(names) > 0 {
		h.Errorf("%s holds %v", dir, names)
	}
}

func TestDiskThatIsNotMountedIsRefused(t *testing.T) {
	h := newDiskHost(t, config.MDT, config.OST)
	dir := h.cfg.Targets[1].Dir
	h.mount(dir)
	h.starts("")
	h.unmount(dir)
	h.refuses(dir, "OST0000")
	h.must(os.RemoveAll(h.state)) // The MDT's directory remembers it too.
	h.refuses(dir, "OST0000")
	h.mount(dir)
	h.refuses(dir, "OST0000")
	h.cfg.Replace = true
	h.starts("--replace gave up the disk of strake-OST0000")
	h.cfg.Replace = false
	h.unmount(dir)
	h.refuses(dir, "OST0001")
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
