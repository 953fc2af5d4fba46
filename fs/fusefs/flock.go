package fusefs

import (
	"context"
	"math"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fusefs/internal/coherence"
	"github.com/strakefs/strake/fs/fusefs/internal/ledger"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
)

// flockOf translates a request about a lock of an application. The kernel's ranges include their last byte.
func flockOf(in *fuse.LkIn) (client.Flock, bool) {
	l := client.Flock{
		Owner: in.Owner, PID: in.Lk.Pid, BSD: in.LkFlags&fuse.FUSE_LK_FLOCK != 0,
		Extent: extent.Extent{Start: in.Lk.Start, End: extent.EOF},
	}
	if in.Lk.End < math.MaxInt64 {
		l.Extent.End = in.Lk.End + 1
	}
	switch in.Lk.Typ {
	case syscall.F_RDLCK:
		l.Op = ldlm.FlockShared
	case syscall.F_WRLCK:
		l.Op = ldlm.FlockExclusive
	case syscall.F_UNLCK:
		l.Op = ldlm.FlockUnlock
	default:
		return l, false
	}
	return l, !l.Extent.Empty()
}

// lockRequest decodes a request about a lock.
func (f *FS) lockRequest(ctx context.Context, in *fuse.LkIn) (h *client.Handle, l client.Flock, code fuse.Status) {
	if f.opts.Flock == NoFlock {
		return nil, l, fuse.ENOSYS
	}
	h, code = f.handle(ctx, &in.InHeader, in.Fh)
	l, ok := flockOf(in)
	return h, l, pick(code == fuse.OK && !ok, fuse.EINVAL, code)
}

// GetLk answers fcntl(F_GETLK): the first lock in the way. The holder's process is named only if it is on this mount.
func (f *FS) GetLk(cancel <-chan struct{}, in *fuse.LkIn, out *fuse.LkOut) fuse.Status {
	ctx := f.begin(cancel, in.Pid, opFlock)
	defer f.requests.free(ctx)
	h, l, code := f.lockRequest(ctx, in)
	if code != fuse.OK {
		return code
	}
	held, found, err := h.TestFlock(ctx, &l)
	if err != nil {
		return f.code("getlk", in.NodeId, err)
	}
	f.cache.Pages.ShowGrowth(ctx, cachedFile{h}, in.NodeId, coherence.HoldsNothing)
	out.Lk = in.Lk
	out.Lk.Typ = syscall.F_UNLCK
	if !found {
		return fuse.OK
	}
	out.Lk = fuse.FileLock{Start: held.Range.Start, End: math.MaxInt64, Typ: syscall.F_RDLCK}
	if held.Range.End <= math.MaxInt64 {
		out.Lk.End = held.Range.End - 1
	}
	if held.Range.Write {
		out.Lk.Typ = syscall.F_WRLCK
	}
	if held.Same {
		out.Lk.Pid = held.Range.PID
	}
	return fuse.OK
}

// SetLk answers fcntl(F_SETLK) and flock(LOCK_NB).
func (f *FS) SetLk(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return f.setLk(cancel, in, false)
}

// SetLkw answers fcntl(F_SETLKW) and flock(2). A signal ends the wait for another holder, and nothing else.
func (f *FS) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return f.setLk(cancel, in, true)
}

func (f *FS) setLk(cancel <-chan struct{}, in *fuse.LkIn, wait bool) fuse.Status {
	ctx := f.begin(cancel, in.Pid, opFlock)
	defer f.requests.free(ctx)
	h, l, code := f.lockRequest(ctx, in)
	if code != fuse.OK {
		return code
	}
	l.Wait, l.Signal = wait, cancel
	if wait {
		var end func()
		l.Signal, end = f.gate.waitForLock(cancel)
		defer end()
	}
	err := h.Flock(ctx, &l)
	if status.Of(err) == status.Interrupted && ctx.Err() == nil && !isClosed(cancel) {
		return withdrawn
	}
	if err == nil && l.Op != ldlm.FlockUnlock {
		f.numbers.change(in.Fh, func(r *ledger.Handle) { r.Locked = true })
		f.cache.Pages.ShowGrowth(ctx, cachedFile{h}, in.NodeId, coherence.HoldsNothing)
	}
	return f.code("setlk", in.NodeId, err)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
