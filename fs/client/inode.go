package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/kernelcache"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
)

// inode is what this mount knows of a regular file in use.
type inode struct {
	c   *Client
	fid fid.FID
	mdt *lmv.MDT
	// vanished says that an MDT which was started again has not taken back that the file is open.
	vanished atomic.Bool
	// io serialises appends, truncates and the first opening of the data, which must see one size.
	io       ioLock
	lastPage LastPage
	refills  Refills
	report   sentReport
	// queuedTruncate says that the kernel holds the inode's lock for a truncate that has yet to get its turn: see truncatenotice.go.
	queuedTruncate atomic.Bool
	// filled says that the kernel has read pages.
	filled atomic.Bool
	// followed says that the file is open, and that all of the kernel's pages are of its present layout: see keep.go.
	followed atomic.Bool
	// notReads counts the calls that show a handle to be open for something else than reading: see noteCachedReads.
	notReads atomic.Uint32
	// mappedWrites counts the writes of mapped pages, which the kernel sends through any handle; mappedFlushed is that count at the last write-back by a close.
	mappedWrites, mappedFlushed atomic.Uint64

	mu sync.Mutex
	// refs counts handles, operations and reports on their way; at 0 the table drops the inode. guarded by mu
	refs int
	// file is the data, nil until the layout is known. guarded by mu; set once
	file *lov.File
	// size, times, writer and closing are guarded by mu.
	size    fileSize
	times   fileTimes
	writer  writerRole
	closing closing
	// mappable says that the file was opened with O_RDWR. guarded by mu
	mappable bool
	// paged says that the file was opened to be written through the kernel's pages. guarded by mu
	paged bool
	// readers counts the handles that can read, and pagedReaders those whose read(2) goes through the kernel's pages.
	readers, pagedReaders atomic.Int32
	// resized says that this process has changed the kernel's size since the last write.
	resized atomic.Bool
	handles int
	// joins is guarded by mu.
	joins joins
	// uncached counts the handles that go past the kernel's pages, by their reason. guarded by mu
	uncached [kernelcache.BypassReasons]int32
	// aroundFaults is the sum of ReadUse.Around.
	aroundFaults atomic.Uint64
	// renewed is when its LAYOUT lock last went unused. guarded by mu
	renewed time.Time
	// caps is what is known of the file's capabilities; capsChanges counts how often that was given up. guarded by mu
	caps        caps
	capsChanges uint32
	// last are the attributes that the MDT gave last, for permission bits and times. guarded by mu
	last attr.Attr
	gone bool
	// unnamed says that the inode had no name when it was opened last. guarded by mu
	unnamed bool
	// flocks are the owners that may hold application locks. guarded by mu
	flocks flockOwners
}

// table finds inodes by number.
type table struct {
	shards [64]shard
}

type shard struct {
	mu sync.Mutex
	m  map[uint64]*inode
}

func (t *table) init() {
	for i := range t.shards {
		t.shards[i].m = make(map[uint64]*inode)
	}
}

func (t *table) shard(ino uint64) *shard { return &t.shards[metacache.Mix(ino)%uint64(len(t.shards))] }

func (t *table) len() int {
	n := 0
	for i := range t.shards {
		t.shards[i].mu.Lock()
		n += len(t.shards[i].m)
		t.shards[i].mu.Unlock()
	}
	return n
}

// each calls fn for every inode there is.
func (t *table) each(fn func(*inode)) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		list := make([]*inode, 0, len(s.m))
		for _, in := range s.m {
			list = append(list, in)
		}
		s.mu.Unlock()
		for _, in := range list {
			fn(in)
		}
	}
}

// eachOf is each for the inodes of one MDT.
func (t *table) eachOf(mdt *lmv.MDT, fn func(*inode)) {
	t.each(func(in *inode) {
		if in.mdt == mdt {
			fn(in)
		}
	})
}

// files lists the data of all inodes that have any.
func (t *table) files() (list []*lov.File) {
	t.each(func(in *inode) {
		if file := in.data(); file != nil {
			list = append(list, file)
		}
	})
	return list
}

// inUse reports whether a file has a handle, or is being written back.
func (t *table) inUse(f fid.FID) bool {
	s := t.shard(f.Ino())
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.m[f.Ino()]
	if in == nil {
		return false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.handles > 0 || in.writer.counted()
}

// find returns the inode with a reference, nil if the mount has none.
func (c *Client) find(ino uint64) *inode {
	s := c.inodes.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.m[ino]
	if in != nil {
		in.mu.Lock()
		in.refs++
		in.mu.Unlock()
	}
	return in
}

// get returns the inode with a reference, made if the mount has none.
func (c *Client) get(f fid.FID) *inode {
	s := c.inodes.shard(f.Ino())
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.m[f.Ino()]
	if in == nil {
		in = &inode{c: c, fid: f, mdt: c.mdts.Of(f)}
		s.m[f.Ino()] = in
	}
	in.mu.Lock()
	in.refs++
	in.mu.Unlock()
	return in
}

// put gives a reference back.
func (c *Client) put(in *inode) {
	s := c.inodes.shard(in.fid.Ino())
	s.mu.Lock()
	in.mu.Lock()
	in.refs--
	last := in.refs == 0
	file := in.file
	if last && s.m[in.fid.Ino()] == in {
		delete(s.m, in.fid.Ino())
	}
	in.mu.Unlock()
	s.mu.Unlock()
	if last && file != nil {
		file.Close()
	}
}

// lockAnswered takes in.io for who has an answer of the MDT. It does not wait with the answer's locks pinned: the holder may be asking for the
// layout, behind another client that waits for these locks.
func (in *inode) lockAnswered(ctx context.Context, e *mdc.Entry) error {
	if in.io.try() {
		return nil
	}
	in.c.mdts.Unpin(e)
	return in.io.lock(ctx)
}

// attach gives the inode its data and size from what the MDT has answered, the size from the OSTs where the MDT does
// not know it.
func (in *inode) attach(ctx context.Context, e *mdc.Entry) error {
	if err := in.lockAnswered(ctx, e); err != nil {
		return err
	}
	defer in.io.unlock()
	in.mu.Lock()
	known := in.knowsLocked()
	if in.last.Ctime.Compare(e.Attr.Ctime) <= 0 {
		in.last = e.Attr
	}
	in.followGenLocked(&e.Attr)
	in.mu.Unlock()
	file, err := in.dataLocked(e)
	if err != nil {
		return err
	}
	in.permit(e)
	in.c.heads.Heard(e)
	if !file.Whole() {
		in.c.mdts.Unpin(e) // It may ask for its layout.
	}
	// A coded file that is being emptied loses its objects, so it must not wait for their sizes.
	if beingEmptied := e.Attr.Size == 0 && file.HasSeal(); known || beingEmptied {
		return nil
	}
	return in.learnSize(ctx, file, &e.Attr)
}

// learnSize gives the data its size. What the MDT has answered counts only under the very lock that it came with or was asked under: the
// one held now may be younger, and others may have written in between.
func (in *inode) learnSize(ctx context.Context, file *lov.File, a *attr.Attr) error {
	held, err := file.Hold(ctx)
	if err != nil {
		return fmt.Errorf("client: size of %v: %w", in.fid, err)
	}
	defer held.End()
	// The lock is pinned until the size is entered, so that losing it comes after, but for the loss of all locks.
	lockLosses := in.mdt.LockLosses()
	pin, alone := in.c.mdts.Pin(in.fid, ldlm.Update)
	defer pin.Unpin()
	w := file.Watch()
	defer w.End()
	losses := file.Losses()
	size, told := a.Size, a.SizeValid
	var s lov.Sizes
	switch {
	case alone && !(a.SizeValid && in.c.meta.Covers(a)):
		if s, err = held.Glimpse(ctx); err != nil {
			return fmt.Errorf("client: size of %v: %w", in.fid, err)
		}
		if s.Missing { // Nobody knows the size, and a writer must not report one.
			return nil
		}
		size, told = s.Size, false
	case !a.SizeValid:
		return nil
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	w.Known(size)
	in.times.onOSTs.mtime, in.times.onOSTs.ctime = s.Mtime, s.Ctime
	if told && file.Dirty() == 0 {
		file.SetBlocks(size, a.Blocks)
	}
	if alone && in.mdt.LockLosses() == lockLosses {
		in.size.learn(losses)
		file.SetExclusive(true)
		if file.Losses() != losses { // perhaps a moment ago
			file.SetExclusive(false)
		}
	}
	return nil
}

// knowsLocked reports whether the size kept here is the truth.
func (in *inode) knowsLocked() bool {
	return in.sizeStateLocked() >= sizeKnown
}

func (in *inode) sizeStateLocked() sizeState {
	if in.file == nil {
		return sizeShared
	}
	return in.size.current(in.file.Losses())
}

// knows is knowsLocked for who does not hold mu.
func (in *inode) knows() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.knowsLocked()
}

// loseSizeLocked notes that others may change the size from now on.
func (in *inode) loseSizeLocked() {
	in.size.lose()
	in.writer.sole = false
	if in.file != nil {
		in.file.SetExclusive(false)
	}
}

// follows brings the size of a file that others may change up to what was learned of it.
func (in *inode) follows(a *attr.Attr) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.file != nil && !in.writer.counted() && !in.knowsLocked() {
		in.file.SetKnown(a.Size, a.Blocks)
	}
}

// decoded is a layout in both its forms. It does not change.
type decoded struct {
	encoded string
	layout  layout.Layout
}

// decode returns a layout that must not be changed: small files have no objects, so that most have the same one and share it.
func (c *Client) decode(b []byte) (*layout.Layout, error) {
	if d := c.usual.Load(); d != nil && d.encoded == string(b) {
		return &d.layout, nil
	}
	d := new(decoded)
	if err := d.layout.Decode(b); err != nil {
		return nil, err
	}
	if !d.layout.HasObjects() {
		d.encoded = string(b)
		c.usual.Store(d)
	}
	return &d.layout, nil
}

// openData makes the data of an entry from its layout. No I/O.
func (c *Client) openData(e *mdc.Entry) (*lov.File, error) {
	l, err := c.decode(e.Layout)
	if err != nil {
		return nil, fmt.Errorf("client: layout of %v: %w", e.Attr.FID, err)
	}
	f, err := c.data.Open(e.Attr.FID, l, lov.Owner{UID: e.Attr.UID, GID: e.Attr.GID, Project: e.Attr.ProjID})
	if err != nil {
		return nil, fmt.Errorf("client: data of %v: %w", e.Attr.FID, err)
	}
	return f, nil
}

// complete puts what this mount knows better into attributes that the MDT answered with. lacksBlocks says that an OST has to be asked for
// the blocks. Those of dirty data are a guess that no server could improve.
func (in *inode) complete(a *attr.Attr) (lacksBlocks bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.knowsLocked() {
		in.times.completeFromOSTs(a)
		u := in.file.Usage()
		a.Size, a.Blocks, a.SizeValid = in.file.Size(), u.Blocks+in.file.HeadBlocks(), true
		a.Volatile = u.Guessed || !u.Sure
		lacksBlocks = !u.Sure
	}
	in.times.complete(a)
	return lacksBlocks
}

// wrote notes a change of the data at time t.
func (in *inode) wrote(t attr.Time) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.times.wrote(t)
	in.writer.changedAt = t
}

// accessed notes a read and moves the access time as the policy says. It reports whether that has moved.
func (in *inode) accessed(policy Atime) bool {
	if policy == NoAtime {
		return false
	}
	t := now()
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.times.accessed(policy, &in.last, t)
}

// reportLocked says what the MDT has to know now. done adds that nothing is left to write. After a loss the OSTs know the
// size better than this mount.
func (in *inode) reportLocked(done bool) mdc.Report {
	r := mdc.Report{FID: in.fid, Done: done, Ticket: in.writer.ticket}
	if in.writer.counted() && in.knowsLocked() && !in.closing.lost {
		if u := in.file.Usage(); u.Sure {
			r.Valid |= attr.ValidSize
			r.Size, r.Blocks, r.BlocksAt = in.file.Size(), u.Blocks, u.At
		}
	}
	in.times.report(&r)
	return r
}
