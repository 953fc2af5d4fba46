package coherence

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// This file opens the kernel's inodes for this process itself. It goes through an anchor: a private mount of the file system that is attached nowhere.
// Descriptors there do not make umount(8) fail with EBUSY, and no path leads from there into a mount that stands on a directory of the file system.

// anchorLinger is how long an unused anchor is kept, since closing one waits for an RCU grace period. An unmounted file system lives so much longer.
const anchorLinger = 100 * time.Millisecond

// anchor is opened on demand and shared by its users.
type anchor struct {
	mu sync.Mutex
	// mount keeps the private mount, and root is its root directory; both are -1 while there is none. guarded by mu
	mount, root int
	users       int         // guarded by mu
	idle        *time.Timer // guarded by mu
}

// useAnchor returns the root of the anchor, which stays open until releaseAnchor.
func (m *mount) useAnchor() (root int, err error) {
	a := &m.anchor
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.root < 0 {
		if a.mount, a.root, err = m.openAnchor(); err != nil {
			return -1, fmt.Errorf("this process cannot reach its own mount: %w", err)
		}
	}
	a.users++
	return a.root, nil
}

func (m *mount) releaseAnchor() {
	a := &m.anchor
	if m.conn.cloneDenied.Load() { // The anchor is the mount itself, which it must not keep busy.
		defer a.closeUnused()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch a.users--; {
	case a.users > 0:
	case a.idle == nil:
		a.idle = time.AfterFunc(anchorLinger, a.closeUnused)
	default:
		a.idle.Reset(anchorLinger)
	}
}

func (a *anchor) closeUnused() {
	a.mu.Lock()
	mount, root := a.mount, a.root
	unused := a.users == 0 && root >= 0
	if unused {
		a.mount = -1
		a.root = -1
	}
	a.mu.Unlock()
	if unused {
		_ = unix.Close(root)
		_ = unix.Close(mount)
	}
}

func (m *mount) openAnchor() (mount, root int, err error) {
	if m.conn.Gone() { // The mount point may belong to a successor.
		return -1, -1, unix.ENOTCONN
	}
	if mount, err = m.conn.cloneMount(); err != nil {
		var second error
		if mount, second = m.conn.mountAgain(); second != nil {
			return -1, -1, errors.Join(err, second)
		}
	}
	err = m.internal.run(new(internalReplies), func() (err error) {
		root, err = unix.Openat(mount, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		_ = unix.Close(mount)
		return -1, -1, err
	}
	return mount, root, nil
}

// cloneMount makes a private copy of the mount at the mount point. Where that is forbidden, as for an ordinary user, it opens the mount itself.
func (k *Conn) cloneMount() (int, error) {
	if !k.Attached() {
		return -1, fmt.Errorf("it is not mounted at %s any more", k.Dir)
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, k.Dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_NO_AUTOMOUNT)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) {
		k.cloneDenied.Store(true)
		fd, err = unix.Open(k.Dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		return -1, fmt.Errorf("open %s: %w", k.Dir, err)
	}
	st, err := cachedStat(fd)
	if err != nil || st.Ino > fuse.FUSE_ROOT_ID || fmt.Sprintf("%d:%d", st.Dev_major, st.Dev_minor) != k.Device {
		_ = unix.Close(fd)
		return -1, errors.Join(fmt.Errorf("it is not mounted at %s any more", k.Dir), err)
	}
	return fd, nil
}

// mountAgain makes a private mount from the connection, for a file system that was moved, covered or lazily unmounted (Linux 5.15). It is the second
// choice because it waits for a sync(2) that is under way.
func (k *Conn) mountAgain() (int, error) {
	connection, err := k.dup()
	if err != nil {
		return -1, err
	}
	defer unix.Close(connection)
	config, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("fsopen: %w", err)
	}
	defer unix.Close(config)
	if err := errors.Join(unix.FsconfigSetString(config, "fd", strconv.Itoa(connection)), unix.FsconfigCreate(config)); err != nil {
		return -1, fmt.Errorf("fsconfig: %w", err)
	}
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
}

// cachedStat is what the kernel has cached of an open inode. It sends no request.
func cachedStat(fd int) (st unix.Statx_t, err error) {
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS, &st)
	return st, err
}

// fileidIno64Gen is the type of the kernel's file handles of FUSE nodes: node number and generation.
const fileidIno64Gen = 0x81

// openByHandle opens a node that the kernel has, else it fails with ESTALE. It takes no directory's lock, and as a side effect expires the node's newest
// cached name. Precondition: it runs under internalThreads.run.
func openByHandle(root int, node uint64, flags int) (int, error) {
	return openGeneration(root, node, Generation, flags)
}

// openPath is openByHandle with O_PATH, for a node that may be a directory.
func (n *Names) openPath(root int, node uint64) (int, error) {
	return openGeneration(root, node, n.inodes.directories.generation(node), unix.O_PATH)
}

func openGeneration(root int, node uint64, generation uint32, flags int) (int, error) {
	if node == fuse.FUSE_ROOT_ID {
		return unix.FcntlInt(uintptr(root), unix.F_DUPFD_CLOEXEC, 0)
	}
	b := binary.NativeEndian.AppendUint32(nil, uint32(node>>32))
	b = binary.NativeEndian.AppendUint32(b, uint32(node))
	b = binary.NativeEndian.AppendUint32(b, generation)
	return unix.OpenByHandleAt(root, unix.NewFileHandle(fileidIno64Gen, b), flags|unix.O_CLOEXEC)
}

// openByNumber opens a regular file through the node directory. Precondition: it runs under internalThreads.run.
func openByNumber(root int, node uint64, flags int) (int, error) {
	return unix.Openat(root, nodeDirectoryName()+"/"+strconv.FormatUint(node, 10), flags|unix.O_CLOEXEC, 0)
}

// withFile calls fn, whose requests e answers, with a descriptor of a regular file that an application has open. flags are O_PATH or O_RDONLY.
func (m *mount) withFile(node uint64, flags int, e *internalReplies, fn func(fd int) error) error {
	root, err := m.useAnchor()
	if err != nil {
		return err
	}
	defer m.releaseAnchor()
	open := pick(m.features.has(featureFileHandles), openByHandle, openByNumber)
	return m.internal.run(e, func() error {
		fd, err := open(root, node, flags)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return fn(fd)
	})
}

// statFile is what the kernel has cached of a regular file that an application has open.
func (m *mount) statFile(node uint64) (st unix.Statx_t, err error) {
	err = m.withFile(node, unix.O_PATH, new(internalReplies), func(fd int) (err error) {
		st, err = cachedStat(fd)
		return err
	})
	return st, err
}

// probeFileHandles finds out whether open_by_handle_at(2) is allowed and expires a cached name. It also makes the kernel cache the node directory's name,
// so that later lookups do not wait for the lock of the root.
func (m *mount) probeFileHandles() {
	defer m.probed.Store(true)
	root, err := m.useAnchor()
	if err != nil {
		if !m.conn.Gone() {
			m.log.Warn("files that other clients write may give I/O errors here: allow open_tree(2) and CAP_DAC_OVERRIDE", "err", err)
		}
		return
	}
	defer m.anchor.closeUnused()
	defer m.releaseAnchor()
	e := new(internalReplies)
	var lookups int32
	err = m.internal.run(e, func() error {
		for _, open := range []func(int, uint64, int) (int, error){openByNumber, openByHandle, openByNumber} {
			before := e.lookups.Load()
			fd, err := open(root, probeNode, unix.O_PATH)
			if err != nil {
				return err
			}
			defer unix.Close(fd)
			lookups = e.lookups.Load() - before
		}
		return nil
	})
	m.features.set(featureFileHandles, err == nil && lookups == 1 && m.seesThreads)
}
