package coherence

import (
	"context"
	"errors"
	"time"
)

// This file makes a file's growth reach its mappings. A page fault beyond the kernel's size raises SIGBUS without a request. So the kernel gets the
// larger size before each reply from which an application could learn of it: that to a lock, a read, a page fault, or a seek for data or a hole.
//
// The size is fetched after the request's own work, so it is at least as new as what the reply tells. If the kernel cannot be given the size, the
// request succeeds all the same, and mappings keep the old size until the next such reply.

// growthWait bounds the wait for a size that a silent OST or client holds up. The request itself may need neither of them.
const growthWait = 5 * time.Second

// errWriteUnderWay says that a WRITE past the page cache has yet to drop its pages.
var errWriteUnderWay = errors.New("a write past the page cache is under way")

// Holding says which of the kernel's locks on a file stay held until a request has its reply.
type Holding uint8

const (
	// HoldsNothing is for a lock request, and for a READ past the page cache.
	HoldsNothing Holding = iota
	// HoldsPages is for a READ into the page cache, which must not wait for anybody who may want its pages.
	HoldsPages
	// HoldsInode is for LSEEK.
	HoldsInode
)

// ShowGrowth comes before a reply that could tell an application that another client has extended an open file.
func (p *Pages) ShowGrowth(request Request, h SizedFile, node uint64, held Holding) {
	if h.SharedSize() {
		p.showGrowth(request, h, node, held)
	}
}

// ShowGrowthAfterRead is ShowGrowth for the reply to a READ. Bytes under a lock that is older than the last size tell nothing new.
func (p *Pages) ShowGrowthAfterRead(request Request, h SizedFile, node uint64, held Holding) {
	if h.SharedSize() {
		h.ShowGrowthOfReads(func() bool { return p.showGrowth(request, h, node, held) })
	}
}

// showGrowth reports whether the kernel has got the size.
func (p *Pages) showGrowth(request Request, h SizedFile, node uint64, held Holding) bool {
	if !h.Reachable() {
		p.fallbacks[fallbackSizeDeferred].Inc()
		return false
	}
	request.YieldReader()
	ctx, cancel := p.sizes.limitWait(request, node, growthWait)
	defer cancel()
	if held == HoldsPages {
		stop := p.onDrop(node, cancel)
		defer stop()
	}
	if p.sizes.grow(ctx, node, held) != nil {
		p.fallbacks[fallbackSizeDeferred].Inc()
		return false
	}
	return true
}

// onDrop calls giveWay when pages of a node are being dropped or cut off, from lockWait on and until stop. The size may need a lock whose
// holder waits for that drop, and is not raised during a cut.
func (p *Pages) onDrop(node uint64, giveWay func()) (stop func()) {
	watch, cancel := context.WithCancel(context.Background())
	timer := time.AfterFunc(lockWait, func() {
		if pollUntil(watch, func() bool { return p.conn.droppingNode(node) || p.sizes.cutting(node) }) == nil {
			giveWay()
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// grow raises the kernel's size of a file to the file's. It leaves a larger one as it is.
func (s *sizes) grow(ctx context.Context, node uint64, held Holding) error {
	for {
		r := resizing{node: node, version: s.version(node)}
		size, err := s.client.Size(ctx, s.FID(node))
		if err != nil {
			return err
		}
		r.size = size
		same, err := s.sizeMatches(&r)
		if same || err != nil {
			return err
		}
		have, err := s.kernelSize(node)
		if have >= size || err != nil {
			return err
		}
		raised, err := s.raiseBesideWrites(ctx, &r, held)
		if raised || err != nil {
			return err
		}
		// The size was outdated by a truncate, or a cut of the kernel's cache is under way.
		err = poll(ctx, nil, func() bool { return !s.cutting(node) })
		if err != nil {
			return err
		}
	}
}

// raiseBesideWrites is raise, under the inode's lock if writes go through the page cache: see syncSizeFor.
func (s *sizes) raiseBesideWrites(ctx context.Context, r *resizing, held Holding) (raised bool, err error) {
	if held == HoldsPages && len(s.writes.uncached(r.node)) > 0 {
		return false, errWriteUnderWay // raise would wait for that WRITE, and the WRITE for this request's pages.
	}
	if _, pagedWriter := s.client.SharedSize(s.FID(r.node)); !pagedWriter || held == HoldsInode {
		return s.raise(ctx, r)
	}
	l := s.inodeLocks.acquire(r.node)
	defer l.release()
	began := time.Now()
	// Whoever holds the inode's lock may be waiting for one of the request's pages.
	err = poll(ctx, l.granted, func() bool { return held == HoldsPages && time.Since(began) > lockWait && s.blocked(l.call) })
	switch {
	case err != nil:
		return false, err
	case !closed(l.granted):
		return false, errInodeBusy
	case l.err != nil:
		return false, l.err
	}
	return s.raise(ctx, r)
}
