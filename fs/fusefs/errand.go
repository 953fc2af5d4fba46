package fusefs

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/puzpuzpuz/xsync/v4"
	"github.com/strakefs/strake/fs/attr"
	"golang.org/x/sys/unix"
)

// This file serves internal requests: those that threads of this process cause by system calls on their own mount, in order to read or change what the
// kernel has cached. They are known by their thread and never go to a server, because a lock recall may be waiting for them.

// The node directory is a directory below the root that only internal requests can look up. Its entries are the regular files, named by node number.
// It lets a process without CAP_DAC_READ_SEARCH open a node.
const (
	nodeDirectory = 1<<64 - 2
	// probeNode is a file in it that the file system does not have.
	probeNode = nodeDirectory - 1
)

// nodeDirectoryName is longer than any name of the file system, so it hides none.
func nodeDirectoryName() string { return strings.Repeat("#", attr.NameMax+1) }

// errand says how the internal requests of one thread are answered. The zero value opens nodes.
type errand struct {
	// ordinary says that they are served like those of an application, and finds is the directory that the next LOOKUP is expected to find.
	ordinary bool
	finds    atomic.Uint64
	// getattr, if not nil, answers GETATTR of a regular file.
	getattr func(cancel <-chan struct{}, h *fuse.InHeader, out *fuse.AttrOut) fuse.Status
	// removexattr, if not nil, runs while the kernel holds the inode's lock for a REMOVEXATTR.
	removexattr func()
	// parent is a directory whose first GETATTR fails with ESTALE, which makes the kernel walk the path again and look up even cached names. A LOOKUP
	// in it then finds child, of type childType, with no timeout.
	parent, child uint64
	childType     uint32
	retried       atomic.Bool
	// abandoned says that the lock under which that name was true has gone.
	abandoned atomic.Bool
	// lookups counts the LOOKUP requests.
	lookups atomic.Int32
}

// errands finds errands by their thread.
type errands struct {
	count    atomic.Int32
	byThread *xsync.Map[uint32, *errand]
}

// run calls fn on a thread whose requests are e's. Other goroutines must be reading the kernel's requests meanwhile.
func (t *errands) run(e *errand, fn func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := uint32(unix.Gettid())
	t.count.Add(1)
	defer t.count.Add(-1)
	t.byThread.Store(thread, e)
	defer t.byThread.Delete(thread)
	return fn()
}

// of is the errand of a request, nil for an application's.
func (t *errands) of(h *fuse.InHeader) *errand {
	if t.count.Load() == 0 {
		return nil
	}
	e, _ := t.byThread.Load(h.Pid)
	return e
}

// internal serves the request in b if it is an internal one, and tells how long the reply is behind its header.
func (f *FS) internal(b *buffers) (size uintptr, code fuse.Status, ok bool) {
	h := b.header()
	e := f.errands.of(h)
	if e == nil || e.ordinary {
		return 0, fuse.OK, false
	}
	if h.Opcode == kernelGetattr && h.NodeId == fuse.FUSE_ROOT_ID && !f.probed.Load() {
		return 0, fuse.OK, false // The root has mode 0 until its first real attributes, and a placeholder would make the kernel ignore an application's.
	}
	switch h.Opcode {
	case kernelLookup:
		out, n := answerOf[fuse.EntryOut](b)
		return n, f.internalLookup(e, h.NodeId, nameBehind[fuse.InHeader](b), out), true
	case kernelGetattr:
		out, n := answerOf[fuse.AttrOut](b)
		return n, f.internalGetattr(e, b, out), true
	case kernelOpen, kernelOpendir:
		out, _ := answerOf[fuse.OpenOut](b)
		out.OpenFlags = fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH | pick[uint32](h.Opcode == kernelOpen, fuse.FOPEN_DIRECT_IO, 0)
		return unsafe.Sizeof(*out), fuse.OK, true
	case kernelGetxattr: // An ACL. The kernel does not cache this error, and goes on to check capabilities.
		return 0, fuse.EACCES, true
	case kernelRemovexattr:
		if e.removexattr != nil {
			f.leaveTurn(b.cancel)
			e.removexattr()
		}
		return 0, fuse.ENOATTR, true
	case kernelFlush:
		return 0, fuse.OK, true
	}
	return 0, fuse.OK, false
}

func (f *FS) internalLookup(e *errand, parent uint64, name string, out *fuse.EntryOut) fuse.Status {
	e.lookups.Add(1)
	*out = fuse.EntryOut{Generation: generation}
	node, err := strconv.ParseUint(name, 10, 64)
	switch {
	case e.abandoned.Load():
		return fuse.EINTR // It leaves the kernel's cache as it is.
	case parent == e.parent && name != ".":
		out.NodeId, out.Attr = e.child, f.placeholder(e.child, e.childType)
	case parent == fuse.FUSE_ROOT_ID && len(name) > attr.NameMax:
		out.NodeId, out.Attr = nodeDirectory, nodeDirectoryAttr()
		out.SetEntryTimeout(forever)
		out.SetAttrTimeout(forever)
	case parent == nodeDirectory && err == nil:
		out.NodeId, out.Attr = node, f.placeholder(node, attr.TypeFile)
		out.SetEntryTimeout(forever)
	default: // open_by_handle_at(2) looks "." up in a node that the kernel does not have.
		return fuse.ENOENT
	}
	return fuse.OK
}

// forever is the timeout of what never changes.
const forever = 1 << 30 * time.Second

func nodeDirectoryAttr() fuse.Attr {
	return fuse.Attr{Ino: nodeDirectory, Mode: attr.TypeDir | 0o700, Nlink: 2, Owner: fuse.Owner{Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())}}
}

func (f *FS) internalGetattr(e *errand, b *buffers, out *fuse.AttrOut) fuse.Status {
	switch h := b.header(); {
	case h.NodeId == e.parent && !e.retried.Swap(true):
		return fuse.Status(unix.ESTALE)
	case h.NodeId == nodeDirectory:
		out.Attr = nodeDirectoryAttr()
		out.SetTimeout(forever)
	case h.NodeId == e.parent, h.NodeId == fuse.FUSE_ROOT_ID:
		out.Attr = f.placeholder(h.NodeId, attr.TypeDir)
	case e.getattr != nil:
		return e.getattr(b.cancel, h, out)
	default:
		out.Attr = f.placeholder(h.NodeId, attr.TypeFile)
	}
	return fuse.OK
}

// placeholder returns attributes for a reply that must have some, and makes the kernel ignore them.
func (f *FS) placeholder(node uint64, fileType uint32) fuse.Attr {
	f.ignore(node)
	return fuse.Attr{Ino: node, Mode: fileType, Nlink: 1, Blksize: blockSize}
}

// ignore makes the kernel ignore the attributes in the replies that it is waiting for, and ask again before it uses any. A stat(2) gets them all the same.
func (f *FS) ignore(node uint64) { _ = f.kernel.invalidate(node, -1, 0) }
