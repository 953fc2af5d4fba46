package fusefs

import (
	"context"
	"log/slog"
	"syscall"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/internal/client/writeback"
	"github.com/strakefs/strake/internal/takeover"
)

// This file serves a mount that another process has made: see package takeover.

// Successor is a mount that this process does not serve yet.
type Successor struct {
	kept   takeover.Kept
	conn   *coherence.Conn
	ledger *ledger.Ledger
	log    *slog.Logger
	// held are the requests that Recover has read.
	held [][]byte
}

// Inherit opens what a supervisor has kept of a mount, and changes nothing. Precondition: the predecessor has left or is dead.
func Inherit(kept takeover.Kept, log *slog.Logger) (*Successor, error) {
	conn, err := coherence.NewConn(kept.Connection)
	if err != nil {
		return nil, err
	}
	conn.Dir = kept.Place
	conn.Device = kept.Device
	l, err := ledger.Open(kept.Ledger)
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &Successor{kept: kept, conn: conn, ledger: l, log: log}, nil
}

// Gone reports whether the mount has ended.
func (n *Successor) Gone() bool { return n.conn.Gone() }

func (n *Successor) init() *fuse.InitIn { return (*fuse.InitIn)(unsafe.Pointer(&n.kept.Init[0])) }

// newMount comes before the mount is served.
func (n *Successor) newMount(o *MountOptions) *Mount {
	o.Root = n.kept.Root
	o.ledger = n.ledger
	n.ledger.Sign()
	return &Mount{dir: o.Dir, served: make(chan struct{}), kernel: n.conn, kept: &n.kept, fs: newFS(o.Options, n.conn)}
}

// Resume serves the mount with the opens and the state that its predecessor has left.
func (n *Successor) Resume(o MountOptions, opens client.Opens, state *takeover.Kernel) *Mount {
	m := n.newMount(&o)
	for fh, h := range opens.Files {
		m.fs.files.Store(fh, writeback.Ordinary(h))
	}
	for fh, d := range opens.Dirs {
		m.fs.dirs.Store(fh, d)
	}
	m.fs.takeover().Inherit(state)
	m.fs.next.inherit(state.NextLayouts)
	n.serve(m, &o, state.Held)
	return m
}

// reopenWorkers bounds the handles that are opened again at once.
const reopenWorkers = 16

// Reopen serves the mount after Recover. It first opens again the handles that cannot have lost a write or a lock, until ctx ends.
func (n *Successor) Reopen(ctx context.Context, o MountOptions) *Mount {
	m := n.newMount(&o)
	var opens errgroup.Group
	opens.SetLimit(reopenWorkers)
	byNode, sizing := map[uint64][]ledger.Handle{}, new(client.Sizing)
	for _, r := range m.fs.numbers.all() {
		if !r.Lost && !r.Locked && r.Flags&syscall.O_ACCMODE == syscall.O_RDONLY {
			byNode[r.Node] = append(byNode[r.Node], r)
		}
	}
	for node, handles := range byNode { // One handle of a file at a time, so that none waits for another's size.
		opens.Go(func() error {
			for _, r := range handles {
				if err := m.fs.reopen(ctx, &r, sizing); err != nil {
					n.log.Warn("a file that was open is lost", "fid", m.fs.node(node), "err", err)
				}
			}
			return nil
		})
	}
	_ = opens.Wait() // No open returns an error.
	o.Client.NoteLoss()
	n.serve(m, &o, n.held)
	return m
}

// reopen gives a handle of the ledger its file or directory again.
func (f *FS) reopen(ctx context.Context, r *ledger.Handle, sizing *client.Sizing) error {
	var who mdc.Caller
	f.caller(&fuse.InHeader{Opcode: kernelOpen, Caller: fuse.Caller{Owner: fuse.Owner{Uid: r.UID, Gid: r.GID}, Pid: r.Thread}}, 0, &who)
	flags := r.Flags &^ (syscall.O_TRUNC | syscall.O_CREAT | syscall.O_EXCL)
	if r.Dir {
		d, err := f.c.Client.OpenDir(ctx, &who, f.node(r.Node), flags)
		if err == nil {
			f.dirs.Store(r.Number, d)
		}
		return err
	}
	h, err := client.Takeover{Client: f.c.Client}.Reopen(ctx, &who, f.node(r.Node), flags, sizing)
	if err != nil {
		return err
	}
	if flags&syscall.O_ACCMODE == syscall.O_RDWR && !r.Paged && !h.SoleWriter() {
		h.Join()
	}
	if r.Paged {
		h.UsePages(ctx, flags)
	} else {
		h.InheritBypass()
		h.AvoidPages()
		h.SparePages()
	}
	f.files.Store(r.Number, writeback.Ordinary(h))
	return nil
}

// serve marks the handles that the client lacks as lost, and begins to serve, with the held requests first.
func (n *Successor) serve(m *Mount, o *MountOptions, held [][]byte) {
	f, lost := m.fs, 0
	for _, r := range f.numbers.all() {
		_, isFile := f.files.Load(r.Number)
		d, isDir := f.dirs.Load(r.Number)
		if r.Dir {
			f.DropListing(f.node(r.Node))
		}
		if isDir {
			d.InheritKernelCache()
		}
		if !isFile && !isDir && !r.Lost {
			f.numbers.change(r.Number, func(r *ledger.Handle) { r.Lost = true })
			lost++
		}
	}
	if lost > 0 {
		n.log.Warn("files that were open fail with EIO: close them and open them again", "dir", m.dir, "handles", lost)
	}
	_ = unix.SetNonblock(n.kept.Connection, false) // It fails only for a bad descriptor.
	m.server = makeServer(n.kept.Connection, f, o)
	b := newBuffers()
	b.in[0] = n.kept.Init
	b.out[0] = b.smallOut[:]
	m.server.init(b)
	m.server.handle(b) // go-fuse learns the kernel's version. The reply is dropped: the kernel keeps what the first worker has agreed to.
	requests := make([]*heldRequest, len(held))
	for i, request := range held {
		requests[i] = &heldRequest{bytes: request}
	}
	m.serve(o, requests)
}

// keep fills in what a supervisor needs of a new mount.
func (m *Mount) keep(o *MountOptions) {
	connection, err := unix.FcntlInt(uintptr(m.server.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		o.Log.Warn("the mount will end with its client, which cannot be restarted", "dir", o.Dir, "err", err)
		return
	}
	o.ledger.Sign()
	m.kept = &takeover.Kept{Connection: connection, Ledger: o.ledger.Descriptor()}
	m.kept.Identity = takeover.Identity{Place: m.kernel.Dir, Device: m.kernel.Device, Root: o.Root, Init: m.server.initRequest}
}
