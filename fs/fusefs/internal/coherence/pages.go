package coherence

import (
	"context"
	"sync/atomic"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/status"
)

// Pages keeps the kernel's page cache true.
type Pages struct {
	*mount
	sizes        *sizes
	appends      splitAppends
	callFlags    callFlags
	failedWrites failedWrites
	refused      refusedPages
}

// SizedFile is what the client knows of an open file's size, and of who else may change it.
type SizedFile interface {
	Alone() bool
	SoleWriter() bool
	Reachable() bool
	SharedSize() bool
	ShowGrowthOfReads(show func() bool)
	TakeResized() bool
	TrustedSize() (size uint64, trusted bool)
}

// File is an open file with its pages. Its methods are those of client.Handle.
type File interface {
	SizedFile
	HasPagedReaders() bool
	Paged() bool
	Refills() *Refills
	LastPage() *LastPage
	Read(ctx context.Context, b []byte, off uint64) (int, error)
	WaitWithPages(pages extent.Extent, wait func())
	WriteFailed(err error)
}

// Read serves a READ into the page cache, and returns the count of bytes.
func (p *Pages) Read(ctx Request, h File, in *fuse.ReadIn, buf []byte) (int, error) {
	p.reads.begin(in)
	if p.canObserve(&in.InHeader) {
		defer p.reads.served(in)
	}
	h.Refills().Read(extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)})
	if !h.Alone() {
		p.writes.overtake(in)
		if p.sizes.awaitCopiedWrite(ctx, h, in) != nil {
			return 0, status.Interrupted
		}
	}
	n, err := p.writes.readAfterOverwrites(ctx, h, in, buf)
	shared := h.SharedSize()
	if err == nil && shared {
		n, err = p.readShared(ctx, h, in, buf, n)
	}
	p.noteReader(&in.InHeader, shared)
	if !p.canObserve(&in.InHeader) { // It may have got the descriptor from a process that can be.
		p.unseen.exist.Store(true)
	}
	if err == nil {
		p.readers.noteFill(in.NodeId, in.Offset, uint64(n), uint64(len(buf)))
	}
	if n < len(buf) {
		p.readers.notePadding(in.NodeId, in.Offset+uint64(n))
	}
	if n < len(buf) && err == nil {
		p.unseen.notePadding(in, uint64(n), p.sizes.cutting(in.NodeId))
	}
	return n, err
}

// readShared makes the kernel's size fit a READ that has got n bytes of a file whose size is shared. It returns how many the READ has in the end.
func (p *Pages) readShared(ctx Request, h File, in *fuse.ReadIn, buf []byte, n int) (int, error) {
	p.ShowGrowthAfterRead(ctx, h, in.NodeId, HoldsPages)
	var err error
	if n < len(buf) {
		n, err = p.sizes.endRead(ctx, h, in, buf, n)
	}
	p.writes.overtake(in)
	if err == nil && n > 0 {
		h.LastPage().Read((in.Offset+uint64(n)-1)/pageSize()*pageSize(), n < len(buf))
	}
	return n, err
}

// WritePlan says how a WRITE is to be executed.
type WritePlan struct {
	// Data is written at Offset, piece after piece.
	Offset uint64
	Data   [][]byte
	// Mapped says that the bytes come from a shared mapping, and Paged that write(2) has copied them into the page cache.
	Mapped, Paged bool
	// Append says that the bytes go to the end of the file, whatever the request's offset.
	Append bool
	// IfAlone says that Offset is right only while no other client can append: see appendsFor.
	IfAlone bool
	// KeepEnd asks an append to lock the end of the file for one more WRITE, and to return that lock.
	KeepEnd bool
	// End is the lock of the append that this WRITE continues, nil if it continues none.
	End EndLock
	// Executed is to be set as soon as READs find the bytes, and before their pages are dropped.
	Executed *atomic.Bool
}

// WriteResult is what a WRITE has done.
type WriteResult struct {
	// Count bytes were written at Offset.
	Count  int
	Offset uint64
	// End is the lock on the end of the file that is still held, nil for none.
	End EndLock
	// NotAlone says that nothing was written, because of IfAlone.
	NotAlone bool
}

// Write serves a WRITE of data by calling write, unless it is refused, and leaves no wrong bytes in the kernel's pages. It returns the count of bytes.
func (p *Pages) Write(ctx Request, h File, in *fuse.WriteIn, data [][]byte, write func(WritePlan) (WriteResult, error)) (int, error) {
	w := WritePlan{Offset: in.Offset, Data: data, Mapped: in.WriteFlags&fuse.WRITE_CACHE != 0}
	if !w.Mapped {
		w.Append, w.IfAlone = p.appendsFor(ctx, h, in)
	}
	done, err := p.execute(ctx, h, in, w, write)
	if done.NotAlone {
		w.Append = p.callFlags.appends(ctx, p.proc, in)
		w.IfAlone = false
		done, err = p.execute(ctx, h, in, w, write)
	}
	return done.Count, err
}

// execute is Write, once it is decided where the bytes go.
func (p *Pages) execute(ctx Request, h File, in *fuse.WriteIn, w WritePlan, write func(WritePlan) (WriteResult, error)) (WriteResult, error) {
	node, off, end := in.NodeId, in.Offset, in.Offset+uint64(in.Size)
	w.Paged = !w.Mapped && in.WriteFlags&fuse.WRITE_LOCKOWNER == 0 // Only a write past the page cache names its lock owner.
	pending := p.writes.begin(in, &w)
	defer p.writes.end(node, pending)
	if pending.past && (p.features.has(featureDirectMmap) || in.Flags&syscall.O_DIRECT != 0) {
		p.readers.noteKernelDrop(node)
	}
	w.Executed = &pending.executed
	err := p.admitWrite(h, in, &w)
	if err == nil {
		err = p.awaitTurn(ctx, h, in, pending)
	}
	done := WriteResult{Offset: off, End: w.End}
	if err == nil && len(pending.leaveOut) > 0 {
		done, err = writeAround(pending, w, write)
	} else if err == nil {
		done, err = write(w)
	}
	if done.NotAlone { // The WRITE begins again. Until then no READ may take it for executed.
		p.writes.end(node, pending)
		pending.executed.Store(true)
		return done, err
	}
	pending.executed.Store(true)
	if isParallelAppend(h, pending) {
		p.sizes.parts.served(in, err)
	}
	if err != nil && pending.leftOut.Load() {
		h.WriteFailed(err) // Stores into the same bytes are lost with it.
	}
	if err != nil && in.Flags&syscall.O_DIRECT != 0 {
		p.failedWrites.note(in.Fh)
	}
	if w.KeepEnd && err == nil {
		p.keepEnd(in, done.End)
	} else if done.End != nil {
		done.End.Unlock()
	}
	if w.Paged { // The kernel has copied the bytes into its pages before the request, and not every version takes refused ones back.
		if done.Offset == off {
			off += uint64(done.Count)
		} else {
			p.dropForWrite(ctx, node, extent.Extent{Start: done.Offset, End: done.Offset + uint64(done.Count)})
		}
		p.dropForWrite(ctx, node, extent.Extent{Start: off, End: end})
	}
	if !w.Mapped {
		p.dropSpoiled(ctx, h, node, pending, w.Paged)
		if h.HasPagedReaders() {
			p.sizes.admitOwnGrowth(ctx, growth{node: node, to: in.Offset + uint64(done.Count), inPages: w.Paged})
		}
	} else if err != nil {
		p.dropRefused(node, extent.Extent{Start: off, End: end})
	}
	return done, err
}

// awaitTurn waits for the WRITEs that the kernel has sent beside one, and that have to be executed first: see overlap.go and directappend.go.
func (p *Pages) awaitTurn(ctx Request, h File, in *fuse.WriteIn, w *writing) error {
	if p.writes.await(ctx, in.NodeId, w.earlier) != nil {
		return status.Interrupted
	}
	if isParallelAppend(h, w) {
		return p.sizes.awaitEarlierParts(ctx, in)
	}
	return nil
}

// admitWrite refuses a WRITE that an expired wait has made unsafe, and gives an append that the kernel splits its lock.
func (p *Pages) admitWrite(h File, in *fuse.WriteIn, w *WritePlan) error {
	if w.Mapped {
		if !p.sizes.isLate(in.NodeId, extent.Extent{Start: in.Offset, End: in.Offset + uint64(in.Size)}) || h.SoleWriter() {
			return nil
		}
		err := p.refuse("a truncate has held these mapped pages back while another client could write there: msync before truncating")
		h.WriteFailed(err) // The kernel's own record of the error is cleared by awaitWriteback.
		return err
	}
	end, torn := p.continueAppend(in, w.Paged && w.Append)
	if torn {
		return p.refuse("another client may have appended between the two parts of this append")
	}
	w.End = end
	if w.Paged && len(w.Data) == 1 && p.sizes.mayBeCleared(in.NodeId, in.Offset, w.Data[0]) {
		return p.refuse("the kernel may have cleared these bytes for another client's truncate")
	}
	w.KeepEnd = w.Paged && w.Append && maySplit(in)
	return nil
}

// refuse counts a WRITE that is refused, and returns its error.
func (m *mount) refuse(why string) error {
	m.fallbacks[fallbackWriteRefused].Inc()
	return status.Errorf(status.IO, "%s", why)
}

// dropSpoiled drops two kinds of wrong pages before the reply to a WRITE.
//
// Before a write beyond its own size, a recent kernel clears the cached bytes between that size and the write. A READ may have put other clients' data
// there, so the pages from the last one read on are dropped; size.go keeps readers from seeing the zeros until then. The second kind is pages that a
// READ may have refilled with older bytes, even on a lone mount: see Refills.
func (p *Pages) dropSpoiled(ctx Request, h File, node uint64, w *writing, paged bool) {
	from, _ := h.LastPage().Take(uint64(w.off))
	p.dropForWrite(ctx, node, extent.Extent{Start: from, End: uint64(w.off)})
	if !paged {
		return
	}
	drops := &p.conn.drops[slotOf(node)]
	p.dropForWrite(ctx, node, h.Refills().Served(extent.Extent{Start: uint64(w.off), End: uint64(w.end)}, drops.begun.Load()))
	h.Refills().Answered(drops.ended.Load())
}

// Copy serves a COPY_FILE_RANGE into a node by calling write, which drops the pages that it overwrites.
func (p *Pages) Copy(ctx Request, in *fuse.CopyFileRangeIn, write func() (int, error)) (int, error) {
	// As for an append, the request does not tell which bytes it is going to write.
	pending := p.writes.begin(&fuse.WriteIn{InHeader: fuse.InHeader{NodeId: in.NodeIdOut}, Offset: in.OffOut}, &WritePlan{Append: true})
	defer p.writes.end(in.NodeIdOut, pending)
	n, err := write()
	p.sizes.admitOwnGrowth(ctx, growth{node: in.NodeIdOut, to: in.OffOut + uint64(n)})
	return n, err
}

// Release forgets an open file by its FUSE file handle.
func (p *Pages) Release(fh uint64) {
	p.failedWrites.take(fh)
	p.sizes.parts.forgetHandle(fh)
}
