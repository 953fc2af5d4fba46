package fusefs

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/internal/client/fusermount"
	"github.com/strakefs/strake/internal/mountpoint"
	"github.com/strakefs/strake/internal/mountwatch"
	"github.com/strakefs/strake/internal/takeover"
	"golang.org/x/sys/unix"
)

// MountOptions say where and how the kernel mounts.
type MountOptions struct {
	Options
	// Dir is the mount point, an existing folder.
	Dir string
	// Source is what mount(8) and df(1) show in the first column.
	Source                string
	ReadOnly, AllowOther  bool
	NoSuid, NoDev, NoExec bool
	// NoAtime and StrictAtime are shown among the mount's flags; the client follows them.
	NoAtime, StrictAtime bool
	Sync, DirSync        bool
	// Spinners lets the reader wait awake for the next request of a task that works alone; it may be nil.
	Spinners *wakeup.Spinners
	Idmap    Idmap
	// ChecksAccepted says that the MDT accepts the kernel's permission checks from this client (wire.FeatureChecked).
	ChecksAccepted bool
	// Keep prepares the mount for a successor of this process: see Mount.Kept.
	Keep bool
	// Watcher, which may be nil, is told of a new mount before it is served.
	Watcher mountwatch.Watcher
	// idmapped says that the kernel is offered id-mapped mounts.
	idmapped bool
}

// Flock says how far locks of applications reach.
type Flock uint8

const (
	// GlobalFlock: all clients see them.
	GlobalFlock Flock = iota
	// LocalFlock: this mount alone sees them.
	LocalFlock
	// NoFlock: they fail with ENOSYS.
	NoFlock
)

// maxWrite is the largest request: 256 pages, the kernel's default bound.
const maxWrite = 1 << 20

// backgroundMax is how many requests the kernel has under way that no task waits for itself: read-ahead, mapped pages, closes. From congested
// on it reads no further ahead than somebody waits for. The rest is room for mapped pages beside READs that cannot be failed: see makeRoom.
const (
	backgroundMax = 512
	congested     = 48
)

// Mount is a served mount.
type Mount struct {
	fs     *FS
	kernel *coherence.Conn
	dir    string
	served chan struct{}
	server *server
	kept   *takeover.Kept // nil unless a successor can take the mount over
}

// Errors of Start.
var (
	// ErrNoFuse: the kernel has no FUSE.
	ErrNoFuse = errors.New("cannot open /dev/fuse")
	// ErrMountPoint: the mount point cannot be used.
	ErrMountPoint = errors.New("mount point cannot be used")
)

// Check refuses a mount point that cannot be used, before anything is started. The error says what to do.
// A dead mount of strake is no obstacle: Start replaces it.
func Check(dir string) error {
	if err := CheckPageSize(); err != nil {
		return err
	}
	if !mountpoint.Blocked(dir) {
		if err := checkDirectory(dir); err != nil {
			return err
		}
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("%w: %w: load the kernel's module (modprobe fuse) and run as root", ErrNoFuse, err)
	}
	return unix.Close(fd)
}

// checkDirectory refuses what is no directory, or has a mount on it.
func checkDirectory(dir string) error {
	fi, err := os.Stat(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("%w: %s does not exist: create it (mkdir -p %s)", ErrMountPoint, dir, dir)
	case errors.Is(err, syscall.ENOTCONN):
		return fmt.Errorf("%w: %s holds a dead mount: remove it first (umount -l %s)", ErrMountPoint, dir, dir)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrMountPoint, err)
	case !fi.IsDir():
		return fmt.Errorf("%w: %s is not a folder", ErrMountPoint, dir)
	}
	if occupied(dir) {
		return fmt.Errorf("%w: %s is busy, something is mounted there already: unmount it or choose another folder", ErrMountPoint, dir)
	}
	return nil
}

// occupied reports whether something is mounted at dir, other than an automounter's trigger.
func occupied(dir string) bool {
	real, err := mountpoint.Resolve(dir)
	if err != nil {
		return false
	}
	e, ok := mounttab.At(real)
	return ok && e.Type != mounttab.Trigger
}

// Start mounts and serves. The mount can be used when it returns.
func Start(o MountOptions) (*Mount, error) {
	if err := Check(o.Dir); err != nil {
		return nil, err
	}
	dir, err := mountpoint.Resolve(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", o.Dir, err)
	}
	if o.Keep {
		if o.ledger, err = ledger.New(); err != nil {
			o.Log.Warn("the mount will end with its client, which cannot be restarted", "dir", o.Dir, "err", err)
		}
	}
	m := &Mount{dir: o.Dir, served: make(chan struct{})}
	o.Dir = dir
	attach := attachAndWarn
	undo := func() { _ = fusermount.Detach(dir) }
	if mountpoint.Blocked(dir) {
		attach = replace
		undo = func() {} // Without its connection the new mount blocks the mount point as the old one did.
	}
	fd, err := attach(&o)
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", o.Dir, err)
	}
	k, err := coherence.NewConn(fd)
	if err != nil {
		_ = unix.Close(fd)
		undo()
		return nil, fmt.Errorf("mount %s: %w", o.Dir, err)
	}
	k.Dir = dir
	if e, ok := mounttab.At(k.Dir); ok {
		k.Device = e.Device
	}
	if o.Watcher != nil {
		o.Watcher.Watch(mounttab.Entry{Dir: k.Dir, Device: k.Device})
	}
	m.kernel = k
	m.fs = newFS(o.Options, k)
	o.idmapped = m.fs.allowsIdmap(&o)
	// The server owns fd from here on, whether it starts or not.
	m.server, _, err = newServer(fd, m.fs, &o)
	if err != nil {
		undo()
		m.fs.close()
		return nil, fmt.Errorf("mount %s: %w", o.Dir, err)
	}
	if o.ledger != nil {
		m.keep(&o)
	}
	m.serve(&o, nil)
	return m, nil
}

// serve serves the held requests, and the kernel's, in the background.
func (m *Mount) serve(o *MountOptions, held []*heldRequest) {
	m.fs.requests.turns = &m.server.turns
	o.Client.SetKernel(m.fs)
	o.Client.FollowReadAhead(m.setReadAhead)
	m.fs.cache.Start()
	m.server.serveHeld(held)
	go func() {
		if m.server.serve() {
			m.fs.close()
			close(m.served)
		}
	}()
}

func serverOptions(o *MountOptions) *fuse.MountOptions {
	extra := uint64(fuse.CAP_ATOMIC_O_TRUNC | fuse.CAP_EXPORT_SUPPORT | fuse.CAP_DONT_MASK | fuse.CAP_HANDLE_KILLPRIV_V2 |
		fuse.CAP_READDIRPLUS_AUTO | fuse.CAP_ASYNC_DIO | fuse.CAP_DIRECT_IO_ALLOW_MMAP | fuse.CAP_SETXATTR_EXT)
	return &fuse.MountOptions{
		MaxWrite: maxWrite, MaxBackground: backgroundMax, CongestionThreshold: congested, Name: "strake", FsName: o.Source,
		EnableAcl: o.ACL, EnableSymlinkCaching: true, ExplicitDataCacheControl: true,
		ExtraCapabilities: extra | initHasSyncfs, DisableSplice: true, EnableLocks: o.Flock != LocalFlock,
		IDMappedMount: o.idmapped, MaxReadAhead: firstKernelWindow(o.Client),
		Logger:       slog.NewLogLogger(o.Log.Handler(), slog.LevelWarn),
		PanicHandler: func(why any) fuse.Status { return logPanic(o.Log, why) },
	}
}

// kernelOptions are the options of the kernel's FUSE for a mount with the connection fd.
func kernelOptions(fd int, o *MountOptions) []string {
	options := []string{
		fmt.Sprintf("fd=%d", fd), fmt.Sprintf("rootmode=%o", unix.S_IFDIR), fmt.Sprintf("user_id=%d", os.Geteuid()),
		fmt.Sprintf("group_id=%d", os.Getegid()), "default_permissions", fmt.Sprintf("max_read=%d", maxWrite),
	}
	if o.AllowOther {
		options = append(options, "allow_other")
	}
	return options
}

// mountFlag is one setting as mount(2) takes it, and as fsconfig(2) and fsmount(2) do.
type mountFlag struct {
	on        bool
	flag      uintptr
	option    string
	attribute int
}

func mountFlags(o *MountOptions) []mountFlag {
	return []mountFlag{
		{on: o.ReadOnly, flag: unix.MS_RDONLY, option: "ro", attribute: unix.MOUNT_ATTR_RDONLY},
		{on: o.NoSuid, flag: unix.MS_NOSUID, attribute: unix.MOUNT_ATTR_NOSUID},
		{on: o.NoDev, flag: unix.MS_NODEV, attribute: unix.MOUNT_ATTR_NODEV},
		{on: o.NoExec, flag: unix.MS_NOEXEC, attribute: unix.MOUNT_ATTR_NOEXEC},
		{on: o.NoAtime, flag: unix.MS_NOATIME, attribute: unix.MOUNT_ATTR_NOATIME},
		{on: o.StrictAtime, flag: unix.MS_STRICTATIME, attribute: unix.MOUNT_ATTR_STRICTATIME},
		{on: o.Sync, flag: unix.MS_SYNCHRONOUS, option: "sync"},
		{on: o.DirSync, flag: unix.MS_DIRSYNC, option: "dirsync"},
	}
}

func mountKernel(fd int, o *MountOptions) error {
	var flags uintptr
	for _, f := range mountFlags(o) {
		if f.on {
			flags |= f.flag
		}
	}
	return unix.Mount(o.Source, o.Dir, mounttab.Strake, flags, strings.Join(kernelOptions(fd, o), ","))
}

// Done is closed when the mount is gone, by Unmount or from outside.
func (m *Mount) Done() <-chan struct{} { return m.served }

// Requests is how many requests of the kernel were answered since the mount's statistics were last cleared.
func (m *Mount) Requests() int64 { return m.fs.counts.requests() }

// Dir is the mount point.
func (m *Mount) Dir() string { return m.dir }
