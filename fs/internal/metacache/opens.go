package metacache

import (
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

// This file keeps the MDT's handle of a file that was opened for reading, so that later opens with the same credentials
// send no request.
//
// Invariant: an inode has a cached open only while openBits have been held since the MDT permitted it. So another client
// that changes the file's permissions or removes it recalls the open, and the close travels with the lock. This client's
// own changes call outdateLocked instead.
//
// Invariant: a handle is closed by whoever takes it from its inode if it has no user then, and otherwise by its last user.

const (
	// openBits are the bits under which an open is cached.
	openBits = ldlm.Lookup | ldlm.Perm | ldlm.Layout
	// opensMax is the default of max_cached_opens. The bound on cached inodes is usually lower.
	opensMax = 1 << 18
	// openForExec is the flag with which the kernel opens a program. The MDT has to know for how long a program runs.
	openForExec = 0x20
)

// Opener is the credentials and flags by which the MDT permits an open for reading. It does not change.
type Opener struct {
	Cred  attr.Cred
	Flags uint32
}

func (o *Opener) is(c *attr.Cred, flags uint32) bool {
	own := &o.Cred
	sameIDs := own.UID == c.UID && own.GID == c.GID && slices.Equal(own.Groups, c.Groups)
	return o.Flags == flags && sameIDs && own.Caps == c.Caps && own.Claims == c.Claims
}

// Open is a cached open: one handle at the MDT, shared by its users.
type Open struct {
	inode         *inode
	handle        uint64
	squashed      bool
	evictionEpoch uint32
	// permits is nil unless the MDT has sent capabilities.
	permits *permits

	// by is nil once this client has changed the inode, and perhaps its permissions. guarded by inode.mu
	by    *Opener
	users int32 // guarded by inode.mu
}

// permits is the capabilities that came with an open. After the time until, a new open fetches new ones.
type permits struct {
	capabilities []byte
	until        time.Time
}

// servesLocked reports whether o, which may be nil, serves another open.
func (o *Open) servesLocked(by *Opener) bool {
	if o == nil || o.by == nil || !o.by.is(&by.Cred, by.Flags) {
		return false
	}
	return o.permits == nil || time.Now().Before(o.permits.until)
}

// outdateLocked keeps o, which may be nil, from getting new users.
func (o *Open) outdateLocked() {
	if o != nil {
		o.by = nil
	}
}

// SharedOpen is an open that so many users share, and that gets no further ones.
func SharedOpen(handle uint64, users int32) *Open {
	return &Open{inode: new(inode), handle: handle, users: users}
}

// Leave ends one use. It returns the handle if the caller has to close it, and otherwise 0.
func (o *Open) Leave() (handle uint64) {
	o.inode.mu.Lock()
	defer o.inode.mu.Unlock()
	o.users--
	if o.users == 0 && o.inode.open != o {
		return o.handle
	}
	return 0
}

// Opens has a client's cached opens. Safe for concurrent use.
type Opens struct {
	mdts    *lmv.Table
	inodes  *inodeTable
	changes *changes

	most, count atomic.Int64
	hits, local *stats.Counter
	// refused says that the MDT has not let the last open be cached.
	refused atomic.Bool
	// last is the newest opener. Most opens share it.
	last atomic.Pointer[Opener]
}

func (t *Opens) init(mdts *lmv.Table, inodes *inodeTable, changes *changes) {
	t.mdts = mdts
	t.inodes = inodes
	t.changes = changes
	t.hits = new(stats.Counter)
	t.local = new(stats.Counter)
	t.most.Store(opensMax)
}

func (t *Opens) register(reg *stats.Registry, at string) {
	reg.Number(at+"max_cached_opens", "Files that stay open at the MDT so that the next open for reading needs no request; 0 turns that off.",
		&t.most, stats.Range{Max: 1 << 20})
	reg.Func(at+"cached_opens", "Files that stay open at the MDT for later opens.", t.count.Load)
	t.hits = reg.Counter(at+"cached_open_hits", "Opens that needed no request of their own.")
	t.local = reg.Counter(at+"local_opens", "Opens that were made under a cached lock, without a handle at the MDT.")
}

// Opener describes an open of a file with these flags of open(2). It returns nil if such an open is not cached.
func (t *Opens) Opener(who *mdc.Caller, f fid.FID, flags uint32) *Opener {
	const never = syscall.O_ACCMODE | syscall.O_TRUNC | syscall.O_DIRECTORY | openForExec
	if flags&never != 0 || who.Identify != nil || t.most.Load() == 0 || !t.mdts.Of(f).Locks.Shares() {
		return nil
	}
	flags &= syscall.O_NOATIME
	by := t.last.Load()
	if by == nil || !by.is(&who.Cred, flags) {
		by = &Opener{who.Cred, flags}
		by.Cred.Groups = slices.Clone(who.Groups)
		t.last.Store(by)
	}
	return by
}

// DoM is a file's DoM component.
type DoM interface {
	// Covered reports whether its lock is held.
	Covered() bool
}

// Use counts one more user of a file's cached open, and fills e as the MDT would. It returns nil if the MDT has to be asked.
// So it does if the lock of the DoM component is missing, since an open request is the cheapest way to get that.
func (t *Opens) Use(ctx context.Context, by *Opener, f fid.FID, e *mdc.Entry, dom DoM) *Open {
	mdt := t.mdts.Of(f)
	n := t.inodes.find(f)
	if n == nil || mdt.MDC.AwaitRoom(ctx) != nil {
		return nil
	}
	pin, ok := t.mdts.Pin(f, ldlm.Perm)
	if !ok {
		return nil
	}
	defer pin.Unpin()
	n.mu.Lock()
	defer n.mu.Unlock()
	o := n.open
	if !o.servesLocked(by) || o.evictionEpoch != mdt.Epoch() || !n.describesFileLocked() {
		return nil
	}
	if layout.OnMDTOf(n.layout) > 0 && !dom.Covered() {
		return nil
	}
	o.users++
	t.hits.Inc()
	*e = mdc.Entry{Attr: n.attr, Layout: append(e.Layout[:0], n.layout...), Handle: o.handle, Squashed: o.squashed, Bytes: e.Bytes[:0]}
	if o.permits != nil {
		e.Capabilities = slices.Clone(o.permits.capabilities)
	}
	return o
}

// describesFileLocked reports whether n is a regular file of which all is cached that the reply to an open has.
func (n *inode) describesFileLocked() bool {
	return n.hasLocked(attrBits|ldlm.Layout) && n.attr.IsFile() && n.attr.SizeValid && n.attr.Nlink > 0
}

// Add caches the handle of a reply that Cache.Keep has taken, with so many users. It returns nil, and the handle stays the
// caller's, unless the locks have been held and the file left alone since r.
func (t *Opens) Add(by *Opener, r *Request, e *mdc.Entry, users int32) *Open {
	f := e.Attr.FID
	n := t.inodes.find(f)
	t.refused.Store(e.SingleUse)
	if n == nil || e.SingleUse {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	underLocks := n.epoch == e.Attr.Under && n.held&openBits == openBits && n.describesFileLocked()
	if !underLocks || t.changes.since(f.Ino(), r.at) || (n.open == nil && t.Room() <= 0) {
		return nil
	}
	if old := t.takeLocked(n); old != 0 {
		t.mdts.Of(f).MDC.QueueReport(mdc.Report{FID: f, Handle: old})
	}
	t.count.Add(1)
	n.open = &Open{inode: n, handle: e.Handle, squashed: e.Squashed, evictionEpoch: r.evictionEpoch, by: by, users: users}
	if len(e.Capabilities) >= permit.Size {
		n.open.permits = &permits{slices.Clone(e.Capabilities), time.Now().Add(permit.FreshFor(e.Capabilities))}
	}
	return n.open
}

// SwapAhead says whether a file was fetched ahead and has yet to be opened, and returns what was said before.
func (t *Opens) SwapAhead(f fid.FID, ahead bool) (was bool) {
	n := t.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	was = n.ahead
	n.ahead = ahead
	return was
}

// FileState is what decides whether a cached file is worth opening ahead.
type FileState struct {
	// Open says that a cached open serves the opener, and HasPages is Cache.HasPages.
	Open, HasPages bool
	// Local says that the opener needs no handle, once the bytes are cached.
	Local bool
	// DoMEnd is where the DoM component ends, or 0 without one. Size is the file's, or the largest number if that is not known.
	DoMEnd, Size uint64
}

// Describe returns the state of a regular file with a cached name, and false for any other inode. objectless
// says whether a layout has no objects.
func (t *Opens) Describe(f fid.FID, by *Opener, objectless func(layout []byte) bool) (FileState, bool) {
	n := t.inodes.find(f)
	if n == nil {
		return FileState{}, false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s := FileState{Open: n.open.servesLocked(by), HasPages: n.hasPages, DoMEnd: layout.OnMDTOf(n.layout), Size: attr.SizeMax}
	if n.describesFileLocked() {
		s.Size = n.attr.Size
		s.Local = t.permitsLocked(by, n) && objectless(n.layout)
	}
	return s, n.held&ldlm.Lookup != 0 && n.attr.IsFile()
}

// Room is how many more opens may be cached.
func (t *Opens) Room() int {
	if t.refused.Load() {
		return 0
	}
	return int(t.most.Load() - t.count.Load())
}

// Take removes a file's cached open. It returns the handle if the caller has to close it, and otherwise 0.
func (t *Opens) Take(f fid.FID) (handle uint64) {
	if f.IsZero() {
		return 0
	}
	n := t.inodes.find(f)
	if n == nil {
		return 0
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return t.takeLocked(n)
}

func (t *Opens) takeLocked(n *inode) (handle uint64) {
	o := n.open
	if o == nil {
		return 0
	}
	n.open = nil
	t.count.Add(-1)
	if o.users > 0 {
		return 0
	}
	t.mdts.Of(n.fid).MDC.Disown(o.handle)
	return o.handle
}

// Close queues the close of a handle, unless that is 0. It is urgent, because the file may have been removed.
func (t *Opens) Close(f fid.FID, handle uint64) {
	if handle != 0 {
		t.mdts.Of(f).MDC.QueueReport(mdc.Report{FID: f, Handle: handle, Urgent: true})
	}
}

// WithRoom calls open, which sends a request that opens something. If the MDT refuses it for max_client_opens, cached opens
// are closed and open is retried, for as long as there are any to close.
func (t *Opens) WithRoom(ctx context.Context, open func() error) error {
	for more := true; ; {
		if err := open(); status.Of(err) != status.NoMemory || !more {
			return err
		}
		more = t.closeSome() > 0 // With none, the closes of another caller may still be on their way.
		if err := t.mdts.DrainReports(ctx); err != nil {
			return err
		}
	}
}

// closeSome closes unused cached opens, no more than the queue of reports takes, and returns how many.
func (t *Opens) closeSome() (closed int) {
	const most = 4096
	for n := range t.inodes.all {
		if handle := t.Take(n.fid); handle != 0 {
			t.Close(n.fid, handle)
			closed++
		}
		if closed == most {
			break
		}
	}
	return closed
}
