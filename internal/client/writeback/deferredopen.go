package writeback

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/rules/posix"
)

// deferredOpen is an open of a held file. It reads, and appends as far as the file's bytes stay on the MDT, which does not know it unless
// the file is large. A method that returns errNotDeferred has done nothing: the call is then for the result of makeOrdinary.
type deferredOpen struct {
	c     *Cache
	n     *inode
	id    fid.FID
	who   mdc.Caller
	flags uint32
	// direct says that its calls go past the kernel's page cache.
	direct bool

	// created numbers the change that has made the file with this open, 0 for none. guarded by c.mu
	created uint64
	// owed numbers the newest change for which a close waits under Options.UntilClose. guarded by c.mu
	owed uint64
	// writers have written since a close has last waited.
	writers client.DeferredWriters
	// flushed says that close(2) was called, closed that the kernel has released the open. guarded by c.mu
	flushed, closed bool
	// unnamed is the handle of a large file's inode, until the release. writtenSinceClose says that it was written since the last close(2). guarded by c.mu
	unnamed           *client.Handle
	writtenSinceClose bool
	// writeBacks counts the closes whose data is on its way. guarded by c.mu
	writeBacks int
	// handle or err is what the release of the inode has made of it. guarded by c.mu
	handle *client.Handle
	err    error
	// ordinary is set when the release ends: until then the cache answers for the inode, and nobody may use the handle.
	ordinary atomic.Pointer[client.Handle]
}

func (f *deferredOpen) writes() bool { return posix.Writes(f.flags) }

func (f *deferredOpen) reads() bool { return f.flags&syscall.O_ACCMODE != syscall.O_WRONLY }

// mayOpenLocked reports whether an open can be deferred.
func (c *Cache) mayOpenLocked(t *terms, who *mdc.Caller, a *attr.Attr, flags uint32) bool {
	access := flags & syscall.O_ACCMODE
	switch {
	case c.files >= filesMax, flags&(syscall.O_DIRECT|syscall.O_SYNC|syscall.O_DSYNC|posix.OExec) != 0:
		return false
	case flags&syscall.O_APPEND != 0 && access != syscall.O_WRONLY:
		return false
	case access >= syscall.O_RDWR && !who.Paged:
		return false
	case access == syscall.O_RDONLY && who.Unseen: // Only an ordinary open keeps such a reader from seeing zeros when the file grows.
		return false
	}
	return t.mayOpen(who, a, flags)
}

func (c *Cache) openLocked(n *inode, id fid.FID, who *mdc.Caller, flags uint32) *deferredOpen {
	updates := who.Update && !slices.ContainsFunc(n.files, (*deferredOpen).reads)
	// Such a handle goes past the page cache. Its reads are not deferred, so a mapping of it gets no page that lacks a lock.
	direct := posix.Writes(flags) && (flags&syscall.O_APPEND != 0 || !who.Paged || who.Stream || updates)
	f := &deferredOpen{
		c: c, n: n, id: id, who: *who,
		flags: flags &^ (syscall.O_CREAT | syscall.O_EXCL | syscall.O_TRUNC), direct: direct,
	}
	n.files = append(n.files, f)
	c.files++
	return f
}

// read fills b from an offset on; fewer bytes only at the end of the file.
func (f *deferredOpen) read(ctx context.Context, b []byte, offset uint64) (count int, err error) {
	err = f.c.read(ctx, f.id, func(n *inode) error {
		n.wasRead = true
		count = copy(b, n.data[min(offset, uint64(len(n.data))):])
		if n.state != held || f.direct {
			return errNotDeferred
		}
		return f.c.accessLocked(n, f.c.o.Client.AtimeDue(&n.attr, f.flags))
	})
	return count, err
}

// write writes all of data at an offset, for a thread.
func (f *deferredOpen) write(ctx context.Context, data []byte, offset uint64, thread uint32) error {
	c := f.c
	return c.change(ctx, f.id, func(n *inode, t *terms) error {
		end := offset + uint64(len(data))
		if offset != n.attr.Size || len(data) == 0 || end > n.capacity() || len(n.files) > 1 {
			return errNotDeferred
		}
		if n.appendTo <= c.log.sent {
			c.logLocked(t, &change{kind: wire.ChangeAppend, by: n.owner(), job: f.who.Job, n: n, offset: uint32(offset)})
			n.appendTo = n.changed
		}
		f.owed = max(f.owed, n.appendTo)
		f.writers.Add(thread)
		blocks := (end + mdc.BlockSize - 1) / mdc.BlockSize * (mdc.BlockSize / 512)
		ch, grown := c.log.at(n.appendTo), int(blocks-n.attr.Blocks)*512
		n.data = append(n.data, data...)
		ch.value = n.data[int(offset)-len(ch.value):]
		ch.written = time.Now()
		ch.weight = ch.weight + grown
		c.log.weight = c.log.weight + grown
		c.log.unsent = c.log.unsent + len(data)
		n.attr.Size = end
		n.attr.Blocks = blocks
		n.attr.Mtime = attr.TimeOf(ch.written)
		n.touch(n.attr.Mtime)
		return nil
	})
}

// flush serves close(2) by a thread. It waits only under Options.UntilClose.
func (f *deferredOpen) flush(ctx context.Context, thread uint32) error {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	if f.c.o.UntilClose {
		return f.flushNowLocked(ctx, thread)
	}
	f.flushed = true
	if f.n.state == released {
		return errNotDeferred
	}
	if f.n.large && f.n.lost == nil {
		return f.flushLargeLocked(thread)
	}
	return f.n.lost
}

// fsync makes the file durable, and sends all that was deferred before. The file stays held, unless it is large.
func (f *deferredOpen) fsync(ctx context.Context) error {
	c, id := f.c, f.id
	err := c.read(ctx, id, func(n *inode) error {
		if n.large {
			return errNotDeferred
		}
		return c.flushLocked(ctx, c.log.last)
	})
	if err != nil {
		return err
	}
	err = c.o.Client.SyncDir(ctx, id)
	return cmp.Or(c.do(ctx, func() error { return f.n.lost }), err)
}

// close ends the open, or the Handle that it has become. It waits for nothing.
func (f *deferredOpen) close() {
	c, n := f.c, f.n
	c.mu.Lock()
	defer c.mu.Unlock()
	f.closed = true
	if f.created > c.log.sent {
		c.log.at(f.created).unfinished = false
	}
	if n.state == held && !n.large {
		f.closeLocked()
	}
	f.releaseIfUnusedLocked()
}

func (f *deferredOpen) closeLocked() {
	c, n := f.c, f.n
	if f.writes() {
		switch t, err := c.rights.termsFor(n.template, &n.attr); {
		case err != nil || (t.Logged && c.log.full()): // The changelog gets its record from an ordinary close.
			c.startReleaseLocked(n)
			return
		case t.Logged:
			c.logLocked(t, &change{kind: wire.ChangeClose, by: originOf(&f.who), n: n})
		}
	}
	f.leaveLocked()
	c.shrinkLocked(n)
}

func (f *deferredOpen) leaveLocked() {
	f.n.files = slices.DeleteFunc(f.n.files, func(other *deferredOpen) bool { return other == f })
	f.c.files--
}

// makeOrdinary releases the inode, and returns the handle that the open has become.
func (f *deferredOpen) makeOrdinary(ctx context.Context) (*client.Handle, error) {
	if err := f.c.release(ctx, false, f.id); err != nil {
		return nil, err
	}
	if f.err != nil {
		return nil, f.err
	}
	return f.handle, nil
}

// becomeOrdinaryLocked gives the open a handle of package client. It gives the mutex up meanwhile.
func (f *deferredOpen) becomeOrdinaryLocked() {
	c := f.c
	defer f.leaveLocked()
	h := f.unnamed
	f.err = f.n.lost
	if h != nil {
		f.unnamed = nil
		f.n.large = false
		c.large--
	} else if f.err == nil {
		h, f.err = f.adoptLocked()
	}
	f.handle = h
	f.releaseIfUnusedLocked()
}

// releaseIfUnusedLocked ends the handle once the kernel and all write-backs are done with it.
func (f *deferredOpen) releaseIfUnusedLocked() {
	if f.handle != nil && f.closed && f.writeBacks == 0 {
		f.handle.Release()
		f.handle = nil
	}
}

// adoptLocked sends the open. It gives the mutex up meanwhile, and may return a handle together with an error.
func (f *deferredOpen) adoptLocked() (*client.Handle, error) {
	c := f.c
	c.mu.Unlock()
	h, err := c.o.Client.Adopt(rpc.WithReserve(c.life), &f.who, f.id, f.flags, !f.direct)
	c.mu.Lock()
	if err = cmp.Or(f.n.lost, err); err != nil {
		return h, status.Errorf(status.IO, "writeback: the MDT has not taken the open of %v: %s", f.id, err.Error())
	}
	return h, nil
}
