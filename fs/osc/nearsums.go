package osc

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/near"
)

// This file verifies near reads against the checksums that the OST stores. What does not match is read from the OST, which decides.

const (
	// nearSumsBytes bounds the checksums that are cached for one OST: those of 12 GiB. At the bound arbitrary pieces go.
	nearSumsBytes = 16 << 20
	// pieceOverhead is what a cached piece takes beside its sums.
	pieceOverhead = 128
	// A read of streamBytes or more at the start of a piece prefetches the checksums of the piece that lies piecesAhead further: the kernel
	// reads one piece ahead itself. That makes cold streams 1.09 times as fast on two cores.
	streamBytes = 256 << 10
	piecesAhead = 2
)

// errUnverified says that the bytes of a near read are not to be used, and that the connection is good.
var errUnverified = errors.New("osc: a near read could not be verified")

// nearSums caches checksums by object and piece. A piece counts under the lock that it was fetched under, until this client changes its bytes:
// a stale sum could match what a lost write has left on the disk.
type nearSums struct {
	prefetching atomic.Bool

	mu      sync.RWMutex
	objects map[fid.ObjectID]map[uint64]*nearPiece // guarded by mu
	bytes   int                                    // guarded by mu
}

// nearPiece is entered before it is fetched, so that a change meanwhile removes it.
type nearPiece struct {
	lock uint64
	// fetch makes one request for all readers of the piece, and sets sums and err.
	fetch sync.Once
	sums  near.Sums
	err   error
	bytes int // of sums, once they count in nearSums.bytes; guarded by nearSums.mu
}

// get returns the sums of a piece, from the OST if they are not cached for this lock.
func (s *nearSums) get(c *near.Client, id fid.ObjectID, index, lock uint64) (near.Sums, error) {
	s.mu.RLock()
	p := s.objects[id][index]
	s.mu.RUnlock()
	if p == nil || p.lock != lock {
		p = s.enter(id, index, lock)
	}
	p.fetch.Do(func() {
		p.sums, p.err = c.Sums(id, index)
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case s.objects[id][index] != p:
		case p.err != nil:
			s.removeLocked(id, index)
		default:
			p.bytes = len(p.sums)
			s.bytes += p.bytes
		}
	})
	return p.sums, p.err
}

// prefetch is get in the background, unless another prefetch is running. It ends with the connection at the latest.
func (s *nearSums) prefetch(c *near.Client, id fid.ObjectID, index, lock uint64) {
	s.mu.RLock()
	p := s.objects[id][index]
	s.mu.RUnlock()
	isCurrent := p != nil && p.lock == lock
	if isCurrent || s.prefetching.Swap(true) {
		return
	}
	go func() {
		defer s.prefetching.Store(false)
		_, _ = s.get(c, id, index, lock) // The read that needs them asks again.
	}()
}

func (s *nearSums) enter(id fid.ObjectID, index, lock uint64) *nearPiece {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.objects[id][index]; p != nil && p.lock == lock {
		return p
	}
	s.removeLocked(id, index)
	for other, pieces := range s.objects {
		for i := range pieces {
			if s.bytes < nearSumsBytes {
				break
			}
			s.removeLocked(other, i)
		}
		if s.bytes < nearSumsBytes {
			break
		}
	}
	if s.objects == nil {
		s.objects = map[fid.ObjectID]map[uint64]*nearPiece{}
	}
	if s.objects[id] == nil {
		s.objects[id] = map[uint64]*nearPiece{}
	}
	p := &nearPiece{lock: lock}
	s.objects[id][index] = p
	s.bytes += pieceOverhead
	return p
}

func (s *nearSums) removeLocked(id fid.ObjectID, index uint64) {
	pieces := s.objects[id]
	if p := pieces[index]; p != nil {
		s.bytes -= pieceOverhead + p.bytes
		delete(pieces, index)
		if len(pieces) == 0 {
			delete(s.objects, id)
		}
	}
}

// drop forgets the pieces that overlap e.
func (s *nearSums) drop(id fid.ObjectID, e extent.Extent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pieces := s.objects[id]
	if len(pieces) == 0 || e.Empty() {
		return
	}
	first, last := e.Start/near.PieceBytes, (e.End-1)/near.PieceBytes
	if first == last {
		s.removeLocked(id, first)
		return
	}
	for index := range pieces {
		if first <= index && index <= last {
			s.removeLocked(id, index)
		}
	}
}

// changed tells that this client has changed bytes of an object.
func (n *nearby) changed(id fid.ObjectID, e extent.Extent) {
	if l := n.link.Load(); l != nil {
		l.sums.drop(id, e)
	}
}

// nearRead is a read of one object's file under one lock.
type nearRead struct {
	// cachedOnly leaves waits for the disk to the OST: a request can be given up for another copy, and a system call cannot.
	cachedOnly bool

	link *nearLink
	file *near.File
	id   fid.ObjectID
	lock uint64
}

// fill reads b from off, with zeros behind the file's end, and returns how many bytes the file had.
func (r nearRead) fill(b []byte, off uint64) (int, error) {
	read := (*near.File).ReadAt
	if r.cachedOnly {
		read = (*near.File).ReadCachedAt
	}
	n, err := read(r.file, b, int64(off))
	if err != nil && err != io.EOF {
		return 0, errUnverified // The file was closed meanwhile, or the disk fails here or must not be waited for.
	}
	clear(b[n:])
	return n, nil
}

// verified is fill of bytes that match their checksums.
func (r nearRead) verified(b []byte, off uint64) (total int, err error) {
	if !r.link.summed {
		return r.fill(b, off)
	}
	for len(b) > 0 {
		var n, had int
		if skip := int(off % near.BlockBytes); skip != 0 || len(b) < near.BlockBytes {
			page := r.link.pages.Get().(*[near.BlockBytes]byte)
			had, err = r.blocks(page[:], off-uint64(skip))
			n = copy(b, page[skip:])
			had = min(max(had-skip, 0), n)
			r.link.pages.Put(page)
		} else {
			n = min(len(b)&^(near.BlockBytes-1), int(near.PieceBytes-off%near.PieceBytes))
			had, err = r.blocks(b[:n], off)
		}
		if err != nil {
			return 0, err
		}
		b = b[n:]
		off = off + uint64(n)
		total = total + had
	}
	return total, nil
}

// blocks is verified for whole blocks of one piece.
func (r nearRead) blocks(b []byte, off uint64) (int, error) {
	if off%near.PieceBytes < uint64(len(b)) && len(b) >= streamBytes {
		r.link.sums.prefetch(r.link.c, r.id, off/near.PieceBytes+piecesAhead, r.lock)
	}
	sums, err := r.link.sums.get(r.link.c, r.id, off/near.PieceBytes, r.lock)
	if errors.Is(err, near.ErrRefused) {
		return 0, errUnverified
	}
	if err != nil {
		return 0, err
	}
	n, err := r.fill(b, off)
	if err == nil && !sums.Verify(b, int(off%near.PieceBytes), n) {
		r.link.sums.drop(r.id, extent.Extent{Start: off, End: off + 1})
		err = errUnverified
	}
	return n, err
}
