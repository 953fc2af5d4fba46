package ost

import (
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/store"
)

// sendMin is the shortest read that is worth a sendfile(2).
const sendMin = 2 * wire.SumBlock

// readVerified makes ext of an object the reply's bulk, if it matches its checksums. It holds no range at first, so a write beside it can cause
// a mismatch; then it reads again with the range held, which decides.
// Precondition: ob.io is held, and the object has all of ext, which is not empty.
func (o *OST) readVerified(e *env.Env, c *rpc.Call, ob *object, client uint32, ext extent.Extent) error {
	blocks := wholeBlocks(ext)
	var buf []byte
	if blocks.Len() <= wire.BulkMax {
		buf = c.BulkBuffer(int(blocks.Len()))
	} else {
		buf = make([]byte, blocks.Len()) // Only a read of the largest size that is not aligned.
	}
	bulk := buf[ext.Start-blocks.Start:][:ext.Len()]
	if fake, err := o.failIO("read"); err != nil || fake {
		clear(bulk)
		c.ReplyBulk = bulk
		return err
	}
	want := int(min(blocks.End, uint64(ob.size.Load())) - blocks.Start)
	n, err := o.readFile(ob, client, buf[:want], int64(blocks.Start))
	if err != nil && !diskFault(err) {
		return fmt.Errorf("ost: read of object %v: %w", ob.id, err)
	}
	if err == nil && n == want {
		clear(buf[want:])
		if o.matches(e, ob, buf, blocks.Start) {
			c.ReplySummed(bulk, joinSums(scratchOf(e).sums, buf, int(ext.Start-blocks.Start), len(bulk)))
			return nil
		}
	}
	if err := o.judgeRange(e, ob, buf, blocks.Start); err != nil {
		return err
	}
	c.ReplyBulk = bulk
	return nil
}

// matches reports whether buf, whole blocks from off on, is what the sums say, and leaves the crc32c of each block in e's scratch. A false
// result decides nothing.
func (o *OST) matches(e *env.Env, ob *object, buf []byte, off uint64) bool {
	sc := scratchOf(e)
	sc.sums = sc.sums[:0]
	var s *segment
	for ; len(buf) > 0; buf, off = buf[blockBytes:], off+blockBytes {
		if s == nil || off%segmentBytes == 0 {
			var err error
			if s, err = o.segmentOf(e, ob, off/segmentBytes); err != nil {
				return false
			}
		}
		n, sum := s.blocks[blockAt(off)], sumOf(buf)
		if !n.accepts(sum) {
			return false
		}
		if n.state == unsummed {
			o.unverified(ob, s, off, sum)
		}
		sc.sums = append(sc.sums, sum^wire.ZeroPageSum)
	}
	return true
}

// joinSums is the crc32c of n bytes of buf from skip on, given that of each block of buf.
func joinSums(sums []uint32, buf []byte, skip, n int) (sum uint32) {
	for at, end := skip, skip+n; at < end; {
		next := min(end, at-at%blockBytes+blockBytes)
		if next-at == blockBytes {
			sum = wire.JoinPage(sum, sums[at/blockBytes])
		} else {
			sum = wire.SumMore(sum, buf[at:next])
		}
		at = next
	}
	return sum
}

// sendPages lets a read's bytes go from the host's page cache to the client, which verifies them against their stored sums. It needs them
// locked by the client until they arrive. If they do not match there, the read comes again with FlagResent, and readVerified decides. False
// says that the bytes are to be read.
// Precondition: as for readVerified.
func (o *OST) sendPages(e *env.Env, c *rpc.Call, ob *object, ext extent.Extent, locked bool) bool {
	if !locked || ext.Len() < sendMin || ext != wholeBlocks(ext) || c.Header.Flags&wire.FlagResent != 0 || !c.TakesFile() || o.o.FailPoints.Armed() {
		return false
	}
	ob.mu.Lock()
	recent := ob.seq != 0 || ob.rec.upTo > o.start
	ob.mu.Unlock()
	// What was written before this start is likely to come from the disk, and the whole connection would wait for that.
	if _, can := ob.h.(store.Sender); !can || !recent {
		return false
	}
	if size, _, err := ob.h.Stat(); err != nil || uint64(size) < ext.End {
		return false
	}
	sum, ok := o.storedSum(e, ob, ext)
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

// storedSum is the crc32c of whole blocks, if all of them are summed.
func (o *OST) storedSum(e *env.Env, ob *object, ext extent.Extent) (sum uint32, ok bool) {
	for index := ext.Start / segmentBytes; index*segmentBytes < ext.End; index++ {
		s, err := o.segmentOf(e, ob, index)
		if err != nil {
			return 0, false
		}
		for _, n := range s.entries(ext.Intersect(segmentExtent(index))) {
			if n.state != summed {
				return 0, false
			}
			sum = wire.JoinPage(sum, n.sum^wire.ZeroPageSum)
		}
	}
	return sum, true
}

// seek is SEEK_DATA or SEEK_HOLE, with store.ErrNotFound behind the end. What the host calls a hole must be one by the sums too.
// Precondition: ob.io is held.
func (o *OST) seek(e *env.Env, ob *object, off uint64, hole bool) (uint64, error) {
	defer o.letGo(ob, o.hold(ob, claim{ext: extent.Extent{Start: off, End: extent.EOF}}))
	size := uint64(ob.size.Load())
	if off >= size {
		return 0, store.ErrNotFound
	}
	if err := o.checkIfUnsummed(ob); err != nil {
		return 0, err
	}
	find := ob.h.SeekData
	if hole {
		find = ob.h.SeekHole
	}
	found, err := find(int64(off))
	at := min(uint64(found), size)
	if errors.Is(err, store.ErrNotFound) {
		at = size
	} else if err != nil {
		return 0, fmt.Errorf("ost: seek in object %v: %w", ob.id, err)
	}
	zeros := extent.Extent{Start: off, End: at}
	if hole {
		zeros = extent.Extent{Start: at, End: min(at+1, size)}
	}
	if at > off || hole {
		if err := o.checkLength(ob, zeros.End); err != nil {
			return 0, err
		}
	}
	if err := o.judgeHole(e, ob, zeros); err != nil {
		return 0, err
	}
	if !hole && at == size {
		return 0, store.ErrNotFound
	}
	return at, nil
}

// judgeHole judges the blocks of ext that are no zeros by their sums.
// Precondition: the caller holds the range.
func (o *OST) judgeHole(e *env.Env, ob *object, ext extent.Extent) error {
	for !ext.Empty() {
		list, err := o.segmentsIn(e, ob, ext, 1)
		if err != nil || len(list) == 0 {
			return err
		}
		s, err := o.segmentOf(e, ob, list[0])
		if err != nil {
			return err
		}
		part := wholeBlocks(ext).Intersect(segmentExtent(list[0]))
		if slices.ContainsFunc(s.entries(part), func(n entry) bool { return !n.accepts(0) }) {
			if err := o.judge(e, ob, judgement{from: ob.h, buf: make([]byte, part.Len()), off: part.Start}); err != nil {
				return err
			}
		}
		ext.Start = part.End
	}
	return nil
}
