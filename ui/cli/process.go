package cli

import (
	"log/slog"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/client/fusermount"
	"github.com/strakefs/strake/internal/mountpoint"
	"github.com/strakefs/strake/server/config"
)

const (
	// serverProcs is the least number of Go processors of a server. A page fault on bbolt's map stops the processor it
	// happens on, so two cores need more than two.
	serverProcs = 8
	// mountProcs is that of a process with mounts: more than the goroutines that wait in read(2) for requests, each of which keeps a processor from
	// the others until the scheduler takes it away.
	mountProcs = 4
)

// prepareProcess sets what belongs to the process as a whole, before the node's threads start.
func prepareProcess(cfg config.Config, environ []string, log *slog.Logger) {
	if cfg.Roles.Servers() && len(cfg.Mounts) > 0 {
		setIOFlusher(log)
	}
	if hasEnv(environ, "GOMAXPROCS") {
		return
	}
	least := mountProcs
	if cfg.Roles.Servers() {
		least = serverProcs
	}
	runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), least))
}

// setIOFlusher marks all threads, and through them those to come, as part of the way to the disk: when the kernel
// needs memory, it does not wait for them to write back what only they can write back (prctl(2), PR_SET_IO_FLUSHER).
// It needs CAP_SYS_RESOURCE; without it the process works, and the risk under memory pressure stays.
func setIOFlusher(log *slog.Logger) {
	_, _, errno := syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0, 0)
	if errno == syscall.ENOTSUP { // Go cannot reach all threads of a binary that uses cgo.
		log.Info("this binary cannot set PR_SET_IO_FLUSHER, which guards against stalls when memory is short; build it with CGO_ENABLED=0")
	} else if errno != 0 {
		log.Debug("PR_SET_IO_FLUSHER is not set", "error", errno)
	}
}

// mountPlaces are the mount points as the kernel's table will have them. They are asked for before the start: a process never touches its own mount.
func mountPlaces(cfg config.Config) (places []string) {
	for _, m := range cfg.Mounts {
		place, _ := filepath.Abs(m.Dir)
		if real, err := mountpoint.Resolve(place); err == nil {
			place = real
		}
		places = append(places, place)
	}
	return places
}

// ownMounts are the entries of the mounts that this process has just made there.
func ownMounts(places []string) []mounttab.Entry {
	var own []mounttab.Entry
	for _, place := range places {
		if e, _ := mounttab.At(place); e.Type == mounttab.Strake {
			own = append(own, e)
		}
	}
	return own
}

// detachMounts takes the mount points off the name space when the node did not, unless another mount has the place by now. A lazy
// unmount asks nothing of the file system, so it cannot wait for the process itself. A mount that is to be guarded stays: it is dead
// once the process has left.
func detachMounts(own []mounttab.Entry, guard mountpoint.Guard, log *slog.Logger) {
	for _, m := range own {
		if guard != mountpoint.GuardNever && !mountpoint.Automounted(m.Dir) {
			continue
		}
		if now, _ := mounttab.At(m.Dir); now.Device != m.Device {
			continue
		}
		if err := fusermount.Detach(m.Dir); err != nil {
			log.Error("cannot unmount; run umount -l", "mount", m.Dir, "error", err)
		}
	}
}

// hasEnv reports whether an environment sets a variable.
func hasEnv(environ []string, name string) bool { return getEnv(environ, name) != "" }

// getEnv returns a variable's value; the last setting counts.
func getEnv(environ []string, name string) string {
	for i := len(environ) - 1; i >= 0; i-- {
		if v, ok := strings.CutPrefix(environ[i], name+"="); ok {
			return v
		}
	}
	return ""
}
