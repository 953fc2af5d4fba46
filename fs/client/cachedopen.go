package client

import (
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/dom"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

// This file keeps the MDT's handle of a file that was opened for reading, so that later opens with the same credentials send no request.
//
// Invariant: a node has a cached open only while openBits have been held since the MDT permitted it. So another client that changes the file's
// permissions or removes it recalls the open, and the close travels with the lock. This mount's own changes call outdateLocked instead.
//
// Invariant: a handle is closed by whoever takes it from its node if it has no user then, and otherwise by its last user.

// openBits are the bits under which an open is cached.
const openBits = ldlm.Lookup | ldlm.Perm | ldlm.Layout

// cachedOpensMax is the default of max_cached_opens. The bound on cached inodes is usually lower.
const cachedOpensMax = 1 << 18

// openForExec is the flag with which the kernel opens a program. The MDT has to know for how long a program runs.
const openForExec = 0x20

// opener is the credentials and flags by which the MDT permits an open for reading. It does not change.
type opener struct {
	cred  attr.Cred
	flags uint32
}

func (o *opener) is(c *attr.Cred, flags uint32) bool {
	k := &o.cred
	return o.flags == flags && k.UID == c.UID && k.GID == c.GID && k.Caps == c.Caps && k.Claims == c.Claims && slices.Equal(k.Groups, c.Groups)
}

// cachedOpen is one handle at the MDT, shared by its users.
type cachedOpen struct {
	n        *node
	handle   uint64
	squashed bool
	// life is the client's at the open.
	life uint32
	// permits is nil unless the MDT has sent capabilities.
	permits *permits

	// by is nil once this mount has changed the inode, and perhaps its permissions. guarded by n.mu
	by    *opener
	users int32 // guarded by n.mu
	// ahead says that the file was read ahead and has not been opened since. guarded by n.mu
	ahead bool
}

// permits is the capabilities that came with an open. After the time until, a new open fetches new ones.
type permits struct {
	capabilities []byte
	until        time.Time
}

// servesLocked reports whether o, which may be nil, serves another open.
func (o *cachedOpen) servesLocked(by *opener) bool {
	return o != nil && o.by != nil && o.by.is(&by.cred, by.flags) && (o.permits == nil || time.Now().Before(o.permits.until))
}

// outdateLocked keeps o, which may be nil, from getting new users.
func (o *cachedOpen) outdateLocked() {
	if o != nil {
		o.by = nil
	}
}

// leave ends one use. It returns the handle if the caller has to close it, else 0.
func (o *cachedOpen) leave() (handle uint64) {
	o.n.mu.Lock()
	defer o.n.mu.Unlock()
	if o.users--; o.users == 0 && o.n.open != o {
		return o.handle
	}
	return 0
}

// cachedOpens is the cached opens of a mount.
type cachedOpens struct {
	c           *Client
	most, count atomic.Int64
	hits        *stats.Counter
	// refused says that the MDT has not let the last open be cached.
	refused atomic.Bool
	// last is the newest opener. Most opens share it.
	last atomic.Pointer[opener]
}

func (t *cachedOpens) init(c *Client, reg *stats.Registry, at string) {
	t.c = c
	t.most.Store(cachedOpensMax)
	reg.Number(at+"max_cached_opens", "Files that stay open at the MDT so that the next open for reading needs no request; 0 turns that off.",
		&t.most, stats.Range{Max: 1 << 20})
	reg.Func(at+"cached_opens", "Files that stay open at the MDT for later opens.", t.count.Load)
	t.hits = reg.Counter(at+"cached_open_hits", "Opens that needed no request of their own.")
}

// opener describes an open with these flags of open(2); nil if such an open is not cached.
func (t *cachedOpens) opener(who *mdc.Caller, flags uint32) *opener {
	const never = syscall.O_ACCMODE | syscall.O_TRUNC | syscall.O_DIRECTORY | openForExec
	if flags&never != 0 || who.Identify != nil || t.most.Load() == 0 || !t.c.locks.Shares() {
		return nil
	}
	flags &= syscall.O_NOATIME
	by := t.last.Load()
	if by == nil || !by.is(&who.Cred, flags) {
		by = &opener{who.Cred, flags}
		by.cred.Groups = slices.Clone(who.Groups)
		t.last.Store(by)
	}
	return by
}

// use counts one more user of a file's cached open and fills e as the MDT would. It returns nil if the MDT has to be asked, or if the lock
// of the file's bytes on the MDT is missing: an open request is the cheapest way to get it.
func (t *cachedOpens) use(ctx context.Context, by *opener, f fid.FID, e *mdc.Entry, head *dom.Object) *cachedOpen {
	c := t.c
	n := c.nodes.find(f.Ino())
	if n == nil || c.mdc.AwaitRoom(ctx) != nil || c.opts.Leased != nil && !c.opts.Leased() {
		return nil
	}
	h, ok := c.match(f, ldlm.Perm)
	if !ok {
		return nil
	}
	defer c.locks.Unpin(h)
	n.mu.Lock()
	defer n.mu.Unlock()
	o := n.open
	if !o.servesLocked(by) || o.life != c.life.Load() || !n.describesFileLocked() || layout.OnMDTOf(n.layout) > 0 && !head.Covered() {
		return nil
	}
	o.users++
	if o.ahead {
		o.ahead = false
		c.openAhead.used()
	}
	t.hits.Inc()
	*e = mdc.Entry{Attr: n.attr, Layout: append(e.Layout[:0], n.layout...), Handle: o.handle, Squashed: o.squashed, Bytes: e.Bytes[:0]}
	if o.permits != nil {
		e.Capabilities = slices.Clone(o.permits.capabilities)
	}
	return o
}

// describesFileLocked reports whether n is a regular file of which all is cached that the reply to an open tells.
func (n *node) describesFileLocked() bool {
	const bits = attrBits | ldlm.Layout
	return n.valid&bits == bits && n.attr.IsFile() && n.attr.SizeValid && n.attr.Nlink > 0
}

// add caches the handle of a reply that keep has taken, with so many users. It returns nil, and the handle stays the caller's, unless the locks
// have been held and the file left alone since k.
func (t *cachedOpens) add(by *opener, k *asked, e *mdc.Entry, users int32) *cachedOpen {
	f := e.Attr.FID
	n := t.c.nodes.find(f.Ino())
	t.refused.Store(e.SingleUse)
	if n == nil || e.SingleUse {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.epoch != e.Attr.Under || n.held&openBits != openBits || !n.describesFileLocked() || t.c.changes.since(f.Ino(), k.at) ||
		n.open == nil && t.room() <= 0 {
		return nil
	}
	if old := t.takeLocked(n); old != 0 {
		t.c.mdc.QueueReport(mdc.Report{FID: f, Handle: old})
	}
	t.count.Add(1)
	n.open = &cachedOpen{n: n, handle: e.Handle, squashed: e.Squashed, life: k.life, by: by, users: users}
	if len(e.Capabilities) >= permit.Size {
		n.open.permits = &permits{slices.Clone(e.Capabilities), time.Now().Add(permit.FreshFor(e.Capabilities))}
	}
	return n.open
}

// room is how many more opens may be cached.
func (t *cachedOpens) room() int {
	if t.refused.Load() {
		return 0
	}
	return int(t.most.Load() - t.count.Load())
}

// take removes the cached open of a node, which may be nil. It returns the handle if the caller has to close it, else 0.
func (t *cachedOpens) take(n *node) (handle uint64) {
	if n == nil {
		return 0
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return t.takeLocked(n)
}

func (t *cachedOpens) takeLocked(n *node) (handle uint64) {
	o := n.open
	if o == nil {
		return 0
	}
	n.open = nil
	t.count.Add(-1)
	if o.users > 0 {
		return 0
	}
	t.c.mdc.Disown(o.handle)
	return o.handle
}

// close queues the close of a handle, unless that is 0. It is urgent because the file may have been removed.
func (t *cachedOpens) close(f fid.FID, handle uint64) {
	if handle != 0 {
		t.c.mdc.QueueReport(mdc.Report{FID: f, Handle: handle, Urgent: true})
	}
}

// withRoom calls open, which sends a request that opens something. If the MDT refuses it for max_client_opens, cached opens are closed and
// open is called again, for as long as there are any to close.
func (t *cachedOpens) withRoom(ctx context.Context, open func() error) error {
	for more := true; ; {
		if err := open(); status.Of(err) != status.NoMemory || !more {
			return err
		}
		more = t.closeSome() > 0 // With none, the closes of another caller may still be on their way.
		if err := t.c.mdc.DrainReports(ctx); err != nil {
			return err
		}
	}
}

// closeSome closes unused cached opens, no more than the queue of reports takes, and returns how many.
func (t *cachedOpens) closeSome() (closed int) {
	const most = 4096
	t.c.nodes.inos.Range(func(_ uint64, n *node) bool {
		if handle := t.take(n); handle != 0 {
			t.close(n.fid, handle)
			closed++
		}
		return closed < most
	})
	return closed
}
