package ost

import (
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/store"
)

const (
	sumShards = 16
	// partBlocks is how many blocks stand in one part: 4 MiB.
	partBlocks = 64
	// maxParts bounds the parts of an OST: 20 MiB for the sums of 256 GiB.
	maxParts = 1 << 16
	// sendMin is the shortest read that is worth a sendfile(2).
	sendMin = 2 * wire.SumBlock
)

// sums keeps the crc32c of whole blocks as the writes brought them, so that a read needs neither to sum up the bytes nor to have them in
// memory of this process: they go from the host's page cache to the client.
//
// Invariant: what is kept of a block was the sum of its bytes when its last write had ended, or that write's extent lock was broken by
// its client. Whoever changes bytes forgets the sums first. A read that goes out with a sum that is none, because the bytes changed on their way,
// comes again with FlagResent; it is then summed up, and what was kept is forgotten.
type sums struct {
	parts  atomic.Int64
	shards [sumShards]sumShard
}

type sumShard struct {
	mu      sync.Mutex
	objects map[fid.ObjectID]map[uint64]*sumPart // by the part's number; guarded by mu
	_       [48]byte                             // shards on cache lines of their own
}

// sumPart is what is kept of partBlocks blocks.
type sumPart struct {
	have uint64 // a bit for each block whose sum is there
	sum  [partBlocks]uint32
}

func (s *sums) shard(id fid.ObjectID) *sumShard { return &s.shards[hashOf(id)>>60] }

// keep takes the sums of a write's whole blocks, the first of which begins at off. Precondition: the write has ended well, and forgot
// before it began.
func (s *sums) keep(id fid.ObjectID, off uint64, blocks []uint32) {
	if len(blocks) == 0 || off%wire.SumBlock != 0 {
		return
	}
	h := s.shard(id)
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, sum := range blocks {
		at := off/wire.SumBlock + uint64(i)
		p := s.partLocked(h, id, at/partBlocks)
		p.have |= 1 << (at % partBlocks)
		p.sum[at%partBlocks] = sum
	}
}

// partLocked finds or makes a part; when there are too many another one goes, whichever.
func (s *sums) partLocked(h *sumShard, id fid.ObjectID, n uint64) *sumPart {
	if p := h.objects[id][n]; p != nil {
		return p
	}
	if s.parts.Load() >= maxParts {
		s.evictLocked(h)
	}
	if h.objects == nil {
		h.objects = make(map[fid.ObjectID]map[uint64]*sumPart)
	}
	parts := h.objects[id]
	if parts == nil {
		parts = make(map[uint64]*sumPart)
		h.objects[id] = parts
	}
	p := new(sumPart)
	parts[n] = p
	s.parts.Add(1)
	return p
}

// evictLocked drops one part, if the shard has any.
func (s *sums) evictLocked(h *sumShard) {
	for id, parts := range h.objects {
		for n := range parts {
			delete(parts, n)
			s.parts.Add(-1)
			break
		}
		if len(parts) == 0 {
			delete(h.objects, id)
		}
		return
	}
}

// forget drops what is kept of the blocks that an extent touches.
func (s *sums) forget(id fid.ObjectID, ext extent.Extent) {
	h := s.shard(id)
	h.mu.Lock()
	defer h.mu.Unlock()
	parts := h.objects[id]
	if parts == nil || ext.End <= ext.Start {
		return
	}
	for at := ext.Start / wire.SumBlock; at <= (ext.End-1)/wire.SumBlock; at++ {
		if p := parts[at/partBlocks]; p != nil {
			p.have &^= 1 << (at % partBlocks)
		}
	}
}

// forgetAll drops what is kept of an object.
func (s *sums) forgetAll(id fid.ObjectID) {
	h := s.shard(id)
	h.mu.Lock()
	defer h.mu.Unlock()
	s.parts.Add(-int64(len(h.objects[id])))
	delete(h.objects, id)
}

// of is the crc32c of an extent, if it is made of whole blocks that are all known.
func (s *sums) of(id fid.ObjectID, ext extent.Extent) (sum uint32, ok bool) {
	if ext.Start%wire.SumBlock != 0 || ext.End%wire.SumBlock != 0 {
		return 0, false
	}
	h := s.shard(id)
	h.mu.Lock()
	defer h.mu.Unlock()
	parts := h.objects[id]
	for at := ext.Start / wire.SumBlock; at < ext.End/wire.SumBlock; at++ {
		p := parts[at/partBlocks]
		if p == nil || p.have>>(at%partBlocks)&1 == 0 {
			return 0, false
		}
		sum = wire.JoinBlock(sum, p.sum[at%partBlocks])
	}
	return sum, true
}

// sendPages lets a read's bytes go out from the host's page cache, if their sum is known and the client has them locked until they
// arrive. Else it returns false, and they are to be read.
// Precondition: ob.io is held, ob is loaded, and the object has all of ext.
func (o *OST) sendPages(c *rpc.Call, ob *object, ext extent.Extent, locked bool) bool {
	if c.Header.Flags&wire.FlagResent != 0 {
		o.sums.forget(ob.id, ext)
		return false
	}
	if !locked || ext.Len() < sendMin || !c.TakesFile() || o.o.FailPoints.Armed() {
		return false
	}
	if _, can := ob.h.(store.Sender); !can {
		return false
	}
	sum, ok := o.sums.of(ob.id, ext)
	if !ok {
		return false
	}
	// A handle of its own: the reply goes out when nothing is held any more.
	h, err := o.o.Device.Objects().Open(ob.id)
	if err != nil {
		return false // The read says why.
	}
	o.stats.sentPages.Add(int64(ext.Len()))
	c.ReplyFile(h.(store.Sender), int64(ext.Start), int(ext.Len()), sum)
	return true
}
