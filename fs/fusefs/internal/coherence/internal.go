package coherence

import (
	"bytes"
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
	"github.com/strakefs/strake/fs/status"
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
	// absentNode is a node that the kernel never has.
	absentNode = probeNode - 1
)

// nodeDirectoryName is longer than any name of the file system, so it hides none.
func nodeDirectoryName() string { return strings.Repeat("#", attr.NameMax+1) }

// internalReplies says how the internal requests of one thread are answered. The zero value opens nodes.
type internalReplies struct {
	// ordinary says that the requests are served like those of an application, and finds is the directory that the next LOOKUP is expected to find.
	ordinary bool
	finds    atomic.Uint64
	// getattr, if not nil, answers GETATTR of a regular file.
	getattr func(r Request, h *fuse.InHeader, out *fuse.AttrOut) error
	// paged says that an OPEN gets a handle through the page cache, whose READs fail.
	paged bool
	// removexattr, if not nil, runs while the kernel holds the inode's lock for a REMOVEXATTR.
	removexattr func()
	// parent is a directory whose first GETATTR fails with ESTALE, which makes the kernel walk the path again and look up even cached names. A LOOKUP
	// in it then finds child, of type childType, with no timeout.
	parent, child uint64
	childType     uint32
	retried       atomic.Bool
	// replaces is a node that the LOOKUP of absentNode finds, with another generation than the kernel has.
	replaces uint64
	// abandoned says that the lock under which that name was true has gone.
	abandoned atomic.Bool
	// lookups counts the LOOKUP requests.
	lookups atomic.Int32
}

// internalThreads has the threads that are causing internal requests.
type internalThreads struct {
	count    atomic.Int32
	byThread *xsync.Map[uint32, *internalReplies]
}

// run calls fn on a thread whose requests e answers. Other goroutines must be reading the kernel's requests meanwhile.
func (t *internalThreads) run(e *internalReplies, fn func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := uint32(unix.Gettid())
	t.count.Add(1)
	defer t.count.Add(-1)
	t.byThread.Store(thread, e)
	defer t.byThread.Delete(thread)
	return fn()
}

// of returns what answers a request, nil for the request of an application.
func (t *internalThreads) of(h *fuse.InHeader) *internalReplies {
	if t.count.Load() == 0 {
		return nil
	}
	e, _ := t.byThread.Load(h.Pid)
	return e
}

// IsInternal reports whether a thread of this process has caused a request.
func (c *Cache) IsInternal(h *fuse.InHeader) bool { return c.internal.of(h) != nil }

// ServeInternal serves an internal request. in is the request with its header; the body of the reply goes to out, and size is its length. If ok is
// false the request is to be served like an application's.
func (c *Cache) ServeInternal(r Request, in, out []byte) (size uintptr, code fuse.Status, ok bool) {
	m, h := c.mount, (*fuse.InHeader)(unsafe.Pointer(&in[0]))
	e := m.internal.of(h)
	if e == nil || e.ordinary {
		return 0, fuse.OK, false
	}
	if h.Opcode == opGetattr && h.NodeId == fuse.FUSE_ROOT_ID && !m.probed.Load() {
		return 0, fuse.OK, false // The root has mode 0 until its first real attributes, and a placeholder would make the kernel ignore an application's.
	}
	switch h.Opcode {
	case opLookup:
		name, _, _ := bytes.Cut(in[unsafe.Sizeof(*h):], []byte{0})
		reply, n := replyIn[fuse.EntryOut](out)
		return n, m.internalLookup(e, h.NodeId, string(name), reply), true
	case opGetattr:
		reply, n := replyIn[fuse.AttrOut](out)
		return n, m.internalGetattr(r, e, h, reply), true
	case opOpen, opOpendir:
		reply, n := replyIn[fuse.OpenOut](out)
		reply.OpenFlags = fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH | pick[uint32](h.Opcode == opOpen && !e.paged, fuse.FOPEN_DIRECT_IO, 0)
		return n, fuse.OK, true
	case opRead:
		return 0, fuse.EIO, true
	case opGetxattr:
		return 0, m.internalACL(h.NodeId), true
	case opRemovexattr:
		if e.removexattr != nil {
			r.YieldReader()
			e.removexattr()
		}
		return 0, fuse.ENOATTR, true
	case opFlush:
		return 0, fuse.OK, true
	}
	return 0, fuse.OK, false
}

// internalACL answers the kernel's request for an ACL, without asking a server and without the kernel caching the answer.
func (m *mount) internalACL(node uint64) fuse.Status {
	if m.overridesModes {
		return fuse.EACCES // The kernel does not cache this error, and goes on to check capabilities.
	}
	m.invalidateAttrs(node) // The kernel then uses the reply for this call only, and goes by the mode.
	return fuse.ENOATTR
}

// replyIn clears a reply of type T at the start of b, and returns it with its size.
func replyIn[T any](b []byte) (*T, uintptr) {
	reply := (*T)(unsafe.Pointer(&b[0]))
	*reply = *new(T)
	return reply, unsafe.Sizeof(*reply)
}

func (m *mount) internalLookup(e *internalReplies, parent uint64, name string, out *fuse.EntryOut) fuse.Status {
	e.lookups.Add(1)
	out.Generation = Generation
	node, err := strconv.ParseUint(name, 10, 64)
	switch {
	case e.abandoned.Load():
		return fuse.EINTR // It leaves the kernel's cache as it is.
	case parent == absentNode && e.replaces != 0:
		out.NodeId = e.replaces
		out.Generation = Generation + 1
		out.Attr = m.placeholder(e.replaces, attr.TypeFile)
	case parent == e.parent && name != ".":
		out.NodeId = e.child
		out.Attr = m.placeholder(e.child, e.childType)
	case parent == fuse.FUSE_ROOT_ID && len(name) > attr.NameMax:
		out.NodeId = nodeDirectory
		out.Attr = nodeDirectoryAttr()
		out.SetEntryTimeout(forever)
		out.SetAttrTimeout(forever)
	case parent == nodeDirectory && err == nil:
		out.NodeId = node
		out.Attr = m.placeholder(node, attr.TypeFile)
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

func (m *mount) internalGetattr(r Request, e *internalReplies, h *fuse.InHeader, out *fuse.AttrOut) fuse.Status {
	switch {
	case h.NodeId == e.parent && !e.retried.Swap(true):
		return fuse.Status(unix.ESTALE)
	case h.NodeId == nodeDirectory:
		out.Attr = nodeDirectoryAttr()
		out.SetTimeout(forever)
	case h.NodeId == e.parent, h.NodeId == fuse.FUSE_ROOT_ID:
		out.Attr = m.placeholder(h.NodeId, attr.TypeDir)
	case e.getattr != nil:
		if err := e.getattr(r, h, out); err != nil {
			code := fuse.Status(status.Errno(err))
			if code == fuse.EIO { // The thread's system call gets the errno, but not the reason.
				m.log.Error("request failed", "op", "getattr", "node", m.FID(h.NodeId), "err", err)
			}
			return code
		}
	default:
		out.Attr = m.placeholder(h.NodeId, attr.TypeFile)
	}
	return fuse.OK
}

// placeholder returns attributes for a reply that must have some, and makes the kernel ignore them.
func (m *mount) placeholder(node uint64, fileType uint32) fuse.Attr {
	m.invalidateAttrs(node)
	return fuse.Attr{Ino: node, Mode: fileType, Nlink: 1, Blksize: BlockSize}
}

// invalidateAttrs makes the kernel ignore the attributes in the replies that it is waiting for, and ask again before it uses
// any. A stat(2) gets them all the same.
func (m *mount) invalidateAttrs(node uint64) { _ = m.conn.invalidate(node, -1, 0) }
