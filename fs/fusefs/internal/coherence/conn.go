package coherence

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/strakefs/strake/fs/mounttab"
	"golang.org/x/sys/unix"
)

// Conn is a second descriptor of a mount's FUSE connection, through which notifications are sent. Safe for concurrent use.
type Conn struct {
	// Dir is the mount point, and Device the mount's "major:minor". Both are set before requests are served.
	Dir, Device string
	// cloneDenied says that this process may not make a private copy of the mount.
	cloneDenied atomic.Bool
	// dropping counts the invalidations of pages that are under way.
	dropping atomic.Int64
	// drops counts those invalidations by slotOf their node, and wraps around.
	drops [1 << 12]struct{ begun, ended atomic.Uint32 }

	mu sync.Mutex
	fd int // guarded by mu; -1 once closed
	// users counts the calls that use fd. After Close the last one closes it. guarded by mu
	users int
}

// NewConn duplicates fd, a descriptor of /dev/fuse, which stays the caller's.
func NewConn(fd int) (*Conn, error) {
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("duplicate the connection to the kernel: %w", err)
	}
	return &Conn{fd: own}, nil
}

// Dropping reports whether a notification is dropping pages.
func (k *Conn) Dropping() bool { return k.dropping.Load() > 0 }

// droppingNode reports whether a notification is dropping pages of a node, or of one that shares its slot.
func (k *Conn) droppingNode(node uint64) bool {
	drops := &k.drops[slotOf(node)]
	return drops.ended.Load() != drops.begun.Load()
}

// Close closes the descriptor. Later notifications fail with ENOTCONN.
func (k *Conn) Close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.fd >= 0 && k.users == 0 {
		_ = unix.Close(k.fd)
	}
	k.fd = -1
}

// Attached reports whether the mount is served and stands at Dir. Ask before each lookup of Dir: after an unmount, a lookup makes an
// automounter mount again.
func (k *Conn) Attached() bool { return !k.Gone() && mounttab.Has(k.Dir, k.Device) }

// Gone reports whether the kernel has ended the connection: nobody waits for a reply any more.
func (k *Conn) Gone() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.fd < 0 {
		return true
	}
	p := []unix.PollFd{{Fd: int32(k.fd)}}
	n, err := unix.Poll(p, 0)
	return err == nil && n > 0 && p[0].Revents&(unix.POLLERR|unix.POLLHUP|unix.POLLNVAL) != 0
}

// Notifications: struct fuse_out_header of 16 bytes (length, code, and 8 bytes 0),
// then the message's own struct. All in the machine's byte order.
const (
	outHeaderSize    = 16
	notifyInvalNode  = 2 // node(8) offset(8) length(8)
	notifyInvalEntry = 3 // directory(8) length of the name(4) flags(4) name, NUL
	notifyStore      = 4 // node(8) offset(8) length(4) 0(4) data
)

// expireOnly is the flag of notifyInvalEntry that keeps the dentry.
const expireOnly = 1

// notification starts a notification with the given 64-bit fields. send fills in its length.
func notification(code uint32, fields ...uint64) []byte {
	b := make([]byte, outHeaderSize, outHeaderSize+24)
	binary.NativeEndian.PutUint32(b[4:], code)
	for _, v := range fields {
		b = binary.NativeEndian.AppendUint64(b, v)
	}
	return b
}

// use returns the descriptor for a call that may wait, which it must not do under the mutex. It stays open until release.
func (k *Conn) use() (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.fd < 0 {
		return -1, unix.ENOTCONN
	}
	k.users++
	return k.fd, nil
}

func (k *Conn) release(fd int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.users--; k.users == 0 && k.fd < 0 {
		_ = unix.Close(fd)
	}
}

// dup returns a descriptor of the connection that the caller has to close.
func (k *Conn) dup() (int, error) {
	fd, err := k.use()
	if err != nil {
		return -1, err
	}
	defer k.release(fd)
	return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
}

// send sends a message whose length is filled in here.
func (k *Conn) send(b []byte) error {
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	fd, err := k.use()
	if err != nil {
		return err
	}
	defer k.release(fd)
	_, err = unix.Write(fd, b)
	return err
}

// raiseSize makes a node's size size at least, and changes no cached byte. It announces a store of the last byte and gives address 0 as the data: the
// kernel raises the size first, and then fails to copy. It waits for the lock of that byte's page.
func (k *Conn) raiseSize(node, size uint64) error {
	b := append(binary.NativeEndian.AppendUint32(notification(notifyStore, node, size-1), 1), 0, 0, 0, 0)
	binary.NativeEndian.PutUint32(b, uint32(len(b)+1))
	fd, err := k.use()
	if err != nil {
		return err
	}
	defer k.release(fd)
	parts := [2]unix.Iovec{{Base: &b[0], Len: uint64(len(b))}, {Len: 1}}
	if _, _, errno := unix.Syscall(unix.SYS_WRITEV, uintptr(fd), uintptr(unsafe.Pointer(&parts)), uintptr(len(parts))); errno != 0 && errno != unix.EFAULT {
		return fmt.Errorf("notification of a larger size: %w", errno)
	}
	return nil
}

// invalidate drops a node's attributes, and its pages from off on for n bytes, 0 for all; a negative off drops none.
// ENOENT: the kernel does not know the node.
func (k *Conn) invalidate(node uint64, off, n int64) error {
	if off >= 0 {
		k.beginDrop(node)
		defer k.endDrop(node)
	}
	return k.send(notification(notifyInvalNode, node, uint64(off), uint64(n)))
}

// beginDrop counts a drop of a node's pages as under way, until endDrop.
func (k *Conn) beginDrop(node uint64) {
	k.dropping.Add(1)
	k.drops[slotOf(node)].begun.Add(1)
}

func (k *Conn) endDrop(node uint64) {
	k.drops[slotOf(node)].ended.Add(1)
	k.dropping.Add(-1)
}

// dropEntry makes the kernel look a name up again. Without the flag expireOnly it removes the dentry, even one in use. It waits for the directory's lock.
// ENOENT: the kernel has no such entry.
func (k *Conn) dropEntry(at dirName, flags uint32) error {
	b := binary.NativeEndian.AppendUint32(notification(notifyInvalEntry, at.parent), uint32(len(at.name)))
	b = binary.NativeEndian.AppendUint32(b, flags)
	b = append(append(b, at.name...), 0)
	return k.send(b)
}

// Abort ends the connection of a mount that has no place in the tree any more, through fusectl.
func (k *Conn) Abort() error {
	f, err := mounttab.OpenAbort(k.Device)
	if err != nil {
		return err
	}
	_, err = f.WriteString("1")
	return errors.Join(err, f.Close())
}
