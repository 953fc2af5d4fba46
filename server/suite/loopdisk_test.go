package suite

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Requests of ioctl(2) that package unix does not name.
const (
	ioctlFreeze       = 0xc0045877 // FIFREEZE
	ioctlThaw         = 0xc0045878 // FITHAW
	ioctlExt4Shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
	// shutdownNoFlush makes ioctlExt4Shutdown drop what the journal has not committed.
	shutdownNoFlush = 2
)

// loopDisk is an ext4 file system on a loop device, which fails in the ways of a real disk. Its image is in memory.
type loopDisk struct {
	t      testing.TB
	dir    string // the mount point
	image  *os.File
	device string // such as /dev/loop3; empty while the disk is not mounted
}

// newLoopDisk mounts a new disk on dir until the test ends. Make it before the cluster that uses it, so that it goes last.
func newLoopDisk(t testing.TB, dir string, bytes int64) *loopDisk {
	t.Helper()
	needMount(t)
	need(t, "mkfs.ext4", "losetup")
	fd, err := unix.MemfdCreate("disk", unix.MFD_CLOEXEC)
	must(t, err)
	d := &loopDisk{t: t, dir: dir, image: os.NewFile(uintptr(fd), "disk")}
	t.Cleanup(func() {
		d.unmount()
		d.image.Close()
	})
	must(t, d.image.Truncate(bytes))
	must(t, os.MkdirAll(dir, 0o755))
	run(t, "", "mkfs.ext4", "-q", "-b", "4096", "-m", "0", d.imagePath())
	d.mount()
	return d
}

func (d *loopDisk) imagePath() string {
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), d.image.Fd())
}

// mount takes a new loop device, so that nothing of an earlier mount is cached.
func (d *loopDisk) mount() {
	d.t.Helper()
	device := d.losetup("--find", "--show", d.imagePath())
	err := unix.Mount(device, d.dir, "ext4", unix.MS_NOATIME, "errors=remount-ro,noinit_itable")
	d.losetup("--detach", device) // The kernel defers that until the unmount.
	must(d.t, err)
	d.device = device
}

func (d *loopDisk) losetup(args ...string) string {
	d.t.Helper()
	out, err := launchedOutput(append([]string{"losetup"}, args...)...)
	if err != nil {
		d.t.Fatalf("losetup %q: %v: %s", args, err, out)
	}
	return strings.TrimSpace(out)
}

// unmount takes the disk away as a pulled cable does: what was not flushed is lost, and open files give EIO.
func (d *loopDisk) unmount() {
	d.t.Helper()
	if d.device == "" {
		return
	}
	d.thaw()
	d.die()
	must(d.t, unix.Unmount(d.dir, unix.MNT_DETACH))
	d.device = ""
}

// remount is a power cycle of the disk. It ends every fault but fill.
func (d *loopDisk) remount() {
	d.t.Helper()
	d.unmount()
	d.mount()
}

// cutPower is remount after some pages of the files that are being written have reached the disk, and others have not.
func (d *loopDisk) cutPower(rnd *rand.Rand) {
	d.t.Helper()
	const tornPages = 64
	_ = filepath.Walk(d.dir, func(path string, info os.FileInfo, err error) error {
		if err != nil || !info.Mode().IsRegular() || time.Since(info.ModTime()) > 5*time.Second {
			return nil
		}
		f, err := os.Open(path)
		must(d.t, err)
		defer f.Close()
		pages := info.Size()/4096 + 1
		for range min(tornPages, (pages+1)/2) {
			must(d.t, unix.SyncFileRange(int(f.Fd()), rnd.Int64N(pages)*4096, 4096, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
		}
		return nil
	})
	d.remount()
}

// slow makes each write wait for up to delay, until end.
func (d *loopDisk) slow(delay time.Duration) (end func()) {
	over := make(chan struct{})
	var freezing sync.WaitGroup
	freezing.Go(func() {
		defer d.thaw()
		for d.ioctl(ioctlFreeze, 0) == nil {
			select {
			case <-over:
				return
			case <-time.After(delay):
			}
			d.thaw()
			time.Sleep(delay / 100)
		}
	})
	end = sync.OnceFunc(func() {
		close(over)
		freezing.Wait()
	})
	d.t.Cleanup(end)
	return end
}

func (d *loopDisk) ioctl(request uint, value int) error {
	if d.device == "" || !isMounted(d.dir) { // The request would hit the host's own file system.
		return fmt.Errorf("no loop disk is mounted on %s", d.dir)
	}
	fd, err := unix.Open(d.dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.IoctlSetPointerInt(fd, request, value)
}

// freeze makes all writes hang until thaw, or until the test ends.
func (d *loopDisk) freeze() {
	d.t.Helper()
	must(d.t, d.ioctl(ioctlFreeze, 0))
	d.t.Cleanup(d.thaw) // before the cluster stops, since not even SIGKILL ends a process that waits for the disk
}

func (d *loopDisk) thaw() {
	_ = d.ioctl(ioctlThaw, 0) // It fails on a disk that is not frozen.
}

// die makes all calls fail with EIO.
func (d *loopDisk) die() {
	d.t.Helper()
	must(d.t, d.ioctl(ioctlExt4Shutdown, shutdownNoFlush))
}

// turnReadOnly makes ext4 meet an error, after which changes fail with EROFS.
func (d *loopDisk) turnReadOnly() {
	d.t.Helper()
	trigger := filepath.Join("/sys/fs/ext4", filepath.Base(d.device), "trigger_fs_error")
	must(d.t, os.WriteFile(trigger, []byte("test"), 0))
}

// failFlushes makes the device reject all I/O. The page cache still takes writes, so the error shows at the next flush.
func (d *loopDisk) failFlushes() {
	d.t.Helper()
	f, err := os.OpenFile(d.device, os.O_RDONLY, 0)
	must(d.t, err)
	defer f.Close()
	info, err := unix.IoctlLoopGetStatus64(int(f.Fd()))
	must(d.t, err)
	info.Sizelimit = 4096
	must(d.t, unix.IoctlLoopSetStatus64(int(f.Fd()), info))
}

func (d *loopDisk) filler() string { return filepath.Join(d.dir, "filler") }

// fill takes all free space, as another program would.
func (d *loopDisk) fill() {
	d.t.Helper()
	f, err := os.OpenFile(d.filler(), os.O_CREATE|os.O_WRONLY, 0o600)
	must(d.t, err)
	defer f.Close()
	image, err := d.image.Stat()
	must(d.t, err)
	// ext4 keeps what a failed call has allocated.
	if err := unix.Fallocate(int(f.Fd()), 0, 0, image.Size()); !errors.Is(err, unix.ENOSPC) {
		d.t.Fatalf("filling %s: got %v, want ENOSPC", d.dir, err)
	}
}

// free ends fill.
func (d *loopDisk) free() {
	d.t.Helper()
	must(d.t, os.Remove(d.filler()))
}

// TestLoopDiskFails: each fault gives the error that tests rely on, and what was flushed survives it.
func TestLoopDiskFails(t *testing.T) {
	d := newLoopDisk(t, t.TempDir(), 64<<20)
	write := func(name string) error {
		path := filepath.Join(d.dir, name)
		if err := os.WriteFile(path, pattern(name, 1<<20), 0o644); err != nil {
			return err
		}
		return fsyncPath(path)
	}
	must(t, write("kept"))
	for _, c := range []struct {
		name       string
		begin, end func()
		want       []error
	}{
		{"full", d.fill, d.free, []error{unix.ENOSPC}},
		{"dead", d.die, d.remount, []error{unix.EIO}},
		{"read-only", d.turnReadOnly, d.remount, []error{unix.EROFS}},
		{"failed flush", d.failFlushes, d.remount, []error{unix.EIO, unix.EROFS}},
	} {
		c.begin()
		is(t, c.name, write(c.name), c.want...)
		c.end()
		must(t, write(c.name))
	}
	d.freeze()
	d.thaw()
	kept, err := os.ReadFile(filepath.Join(d.dir, "kept"))
	must(t, err)
	must(t, differ(kept, pattern("kept", 1<<20), 0))
}
