package fusefs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"syscall"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
	"github.com/strakefs/strake/fs/internal/procfs"
)

// This file is the first step after a crash: it empties the kernel's caches, before a connect ends the dead worker's locks. No client exists yet.
// So it reads the requests itself, fails those that cannot succeed, and holds the others for the real server.

const (
	// resent marks the number of a request that the kernel has sent before.
	resent = 1 << 63
	// purgeTime bounds the purge. The servers evict a silent client after that time.
	purgeTime = coherence.Timeout
	// purgePoll is how often the reader looks whether the purge is over, in milliseconds.
	purgePoll = 2
)

// Further opcodes of the kernel.
const (
	kernelReadlink = 5
	kernelStatfs   = 17
	kernelFsync    = 20
	kernelOpendir  = 27
	kernelFsyncdir = 30
	kernelGetlk    = 31
	kernelSetlk    = 32
	kernelSetlkw   = 33
	kernelLseek    = 46
	kernelStatx    = 52
)

// repeatable reports whether a request may be served although the dead worker may have executed it. Its locks end with its export.
func repeatable(h *fuse.InHeader) bool {
	switch h.Opcode {
	case kernelLookup, kernelGetattr, kernelStatx, kernelReadlink, kernelRead, kernelLseek, kernelStatfs, kernelGetxattr, kernelListxattr,
		kernelOpendir, kernelReaddir, kernelReaddirplus, kernelRelease, kernelReleasedir, kernelFlush, kernelFsync, kernelFsyncdir, kernelSyncfs,
		kernelGetlk, kernelSetlk, kernelSetlkw:
		return true
	case kernelOpen:
		return (*fuse.OpenIn)(unsafe.Pointer(h)).Flags&syscall.O_TRUNC == 0
	}
	return false
}

// recovery reads a mount's requests during the purge.
type recovery struct {
	fd    int
	cache *coherence.Cache
	purge *coherence.Purge
	// dead is the worker's process. Its threads may still wait for their own requests.
	dead int
	// opens has the slots of the ledger's handles by the numbers of their requests.
	opens   map[uint64]ledger.Slot
	handles *ledger.Table[ledger.Handle]
	held    [][]byte
}

// Recover empties the kernel's caches after a crash. An error says that the mount cannot be served any more.
func (n *Successor) Recover(ctx context.Context) error {
	switch {
	case !coherence.CanResend(n.init()):
		return errors.New("a mount survives a crash only from Linux 6.9 on")
	case !n.ledger.Complete():
		return errors.New("the mount had more inodes or open files than can be recorded")
	}
	proc := procfs.Mount()
	cache := coherence.New(coherence.Options{Nodes: coherence.Nodes{Root: n.kept.Root}, Conn: n.conn, Proc: proc, Log: n.log, Ledger: n.ledger})
	cache.Init(n.init())
	r := recovery{fd: n.kept.Connection, cache: cache, purge: coherence.NewPurge(cache), dead: n.ledger.Signer()}
	r.opens = map[uint64]ledger.Slot{}
	r.handles = &n.ledger.Handles
	n.ledger.Sign()
	if err := errors.Join(unix.SetNonblock(r.fd, true), n.conn.Resend()); err != nil {
		return fmt.Errorf("ask the kernel for the unanswered requests: %w", err)
	}
	var open []uint64
	for slot, h := range n.ledger.Handles.All() {
		r.opens[h.Request&^resent] = slot
		open = append(open, h.Node)
	}
	ctx, cancel := context.WithTimeout(ctx, purgeTime)
	defer cancel()
	purged := make(chan error, 1)
	go func() {
		defer cancel()
		late, err := r.purge.Run(open)
		if late {
			n.log.Warn("the kernel drops the last pages while the mount is served again", "dir", n.kept.Place)
		}
		purged <- err
	}()
	err := r.read(ctx)
	n.held = r.held
	if err == nil {
		select {
		case err = <-purged:
		default:
			err = fmt.Errorf("it has not ended within %v", purgeTime)
		}
	}
	if err != nil && !n.Gone() {
		return fmt.Errorf("empty the kernel's caches: %w", err)
	}
	return nil
}

// read takes requests until ctx has ended and none is left that the kernel has sent before.
func (r *recovery) read(ctx context.Context) error {
	in, out := make([]byte, largeBytes), make([]byte, smallBytes)
	for {
		n, err := readDevice(r.fd, in)
		switch {
		case err == nil:
			again := (*fuse.InHeader)(unsafe.Pointer(&in[0])).Unique&resent != 0
			r.take(in[:n], out)
			if !again && ctx.Err() != nil { // The kernel queues those first.
				return nil
			}
		case errors.Is(err, unix.EAGAIN) && ctx.Err() != nil:
			return nil
		case errors.Is(err, unix.EAGAIN):
			_, _ = unix.Poll([]unix.PollFd{{Fd: int32(r.fd), Events: unix.POLLIN}}, purgePoll) // The read tells what is wrong.
		case !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.ENOENT):
			return fmt.Errorf("read the kernel's requests: %w", err)
		}
	}
}

// unhurried is the context of an internal request that waits for nothing.
type unhurried struct{ context.Context }

func (unhurried) YieldReader() {}

// take answers or holds one request. out is memory for the reply.
func (r *recovery) take(in, out []byte) {
	h := (*fuse.InHeader)(unsafe.Pointer(&in[0]))
	if slot, opened := r.opens[h.Unique&^resent]; opened { // The kernel has never heard of that handle.
		r.handles.Free(slot)
		delete(r.opens, h.Unique&^resent)
	}
	size, code, answered := r.cache.ServeInternal(unhurried{context.Background()}, in, out[outHeaderSize:])
	switch {
	case answered:
	case isForget(h):
		forEachForgotten(in, r.cache.Inodes.Forget)
		return
	case h.Opcode == kernelWrite: // Every handle that can write is lost.
		coherence.Takeover{Cache: r.cache}.RefuseWrite((*fuse.WriteIn)(unsafe.Pointer(h)))
		code = fuse.EIO
	case h.Opcode == kernelRead && r.purge.Replaces(h.NodeId):
		code = fuse.EIO
	case h.Unique&resent != 0 && h.Opcode != kernelInterrupt && !repeatable(h), h.Pid != 0 && unix.Tgkill(r.dead, int(h.Pid), 0) == nil:
		code = fuse.EIO
	default:
		if h.Opcode == kernelRead {
			r.purge.Hold((*fuse.ReadIn)(unsafe.Pointer(h)))
		}
		r.held = append(r.held, bytes.Clone(in))
		return
	}
	_, _ = unix.Write(r.fd, out[:putReplyHeader(out, h, size, code)]) // It fails where nobody waits for the reply any more.
}
