package mdt

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// writer is a client that may hold bytes of a file which the size in its record does not count.
type writer struct {
	x *export
	// handles counts its handles open for write. gen is the setattr generation that its last truncate began. A report
	// overtaken by an open or a truncate of the same client does not end its part.
	handles int
	gen     uint32
	// state is what it may do, and activation numbers the request that made it active last: see stepdown.go.
	state      wire.Writers
	activation uint64
	// replaced is the mtime that its last truncate has replaced.
	replaced replacedMtime
}

// openFile is an inode that somebody has open or writes.
type openFile struct {
	handles int
	writers []writer
	// several: more than one writer was there at once since the first of the present ones came.
	several bool
	// cut: one of them has truncated it since then. The MDT hears of that before the OSTs cut, so that what others see of the
	// size meanwhile may be of before.
	cut bool
	// reported: one of them has said a size since then. Before, the size in the record is that of earlier writers, of whom one may
	// have cut what another counted.
	reported bool
	// blocksAt is the newest blocks_at that one of them has said.
	blocksAt uint64
	// tainted: a writer was evicted since the first of the present ones came, so nobody knows the size.
	tainted bool
	// recount is the newest that somebody has told of since then.
	recount mdd.Recount
	// swapped is the last exchange of its data with another file's. A replay of bytes that came after it needs it.
	swapped record.Stamp
	// reserved is what is set aside for its writers. recalling says that they are being asked for their lock, and that
	// nobody was allowed to buffer writes since.
	reserved  reservation
	recalling bool
	// truncate is the announced truncate that is under way, nil for none.
	truncate *truncateTurn
	// inquiry is the state of asking its writers to step down, nil if nobody has asked.
	inquiry *inquiry
}

const openShards = 64

type openShard struct {
	mu    sync.Mutex
	files map[fid.FID]*openFile // guarded by mu
	free  []*openFile           // guarded by mu
	_     [24]byte
}

// openTable holds the open inodes of one MDT. What changes whether an inode is open at all happens under its bit OPEN too: in
// mode CW to open it, EX to unlink or close it, and to become a writer or cease to be one, but for an evicted one. See also registerOpens.
type openTable struct {
	shards [openShards]openShard
	// activations counts the times that any writer was made active.
	activations atomic.Uint64
}

func newOpenTable() *openTable {
	t := &openTable{}
	for i := range t.shards {
		t.shards[i].files = map[fid.FID]*openFile{}
	}
	return t
}

func (t *openTable) shard(f fid.FID) *openShard {
	return &t.shards[(uint64(f.OID)+uint64(f.Seq)*31)%openShards]
}

// with runs fn on f's entry, which it makes if there is none and drops if fn leaves it empty.
func (s *openShard) with(f fid.FID, fn func(*openFile)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.files[f]
	if v == nil {
		if n := len(s.free); n > 0 {
			v, s.free = s.free[n-1], s.free[:n-1]
		} else {
			v = &openFile{}
		}
		s.files[f] = v
	}
	fn(v)
	if len(v.writers) == 0 {
		v.reserved.release()
		v.recalling = false
	}
	if v.handles == 0 && len(v.writers) == 0 {
		delete(s.files, f)
		v.tainted, v.swapped = false, record.Stamp{}
		v.truncate = nil
		v.inquiry = nil
		if len(s.free) < 1024 {
			s.free = append(s.free, v)
		}
	}
}

// open counts one more open.
func (t *openTable) open(f fid.FID) { t.shard(f).with(f, countOpen) }

func countOpen(v *openFile) { v.handles++ }

// close counts one open less and returns how many are left.
func (t *openTable) close(f fid.FID) (left int) {
	t.shard(f).with(f, func(v *openFile) {
		if v.handles > 0 {
			v.handles--
		}
		left = v.handles
	})
	return left
}

// count is the number of opens.
func (t *openTable) count(f fid.FID) (handles int) {
	t.peek(f, func(v *openFile) { handles = v.handles })
	return handles
}

// isOpen reports whether there is any open.
func (t *openTable) isOpen(f fid.FID) bool { return t.count(f) > 0 }

// inUse reports whether a client has f open, or has yet to write it back.
func (t *openTable) inUse(f fid.FID) bool { return t.hasWriter(f) || t.isOpen(f) }

// hasWriter reports whether any client is a writer of f.
func (t *openTable) hasWriter(f fid.FID) bool {
	_, some := t.writers(f, nil)
	return some
}

// peek runs fn on f's entry, if there is one.
func (t *openTable) peek(f fid.FID, fn func(*openFile)) {
	s := t.shard(f)
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.files[f]; v != nil {
		fn(v)
	}
}

// find gives x's place among the writers, nil if it is none.
func (v *openFile) find(x *export) *writer {
	for i := range v.writers {
		if v.writers[i].x == x {
			return &v.writers[i]
		}
	}
	return nil
}

// addWriter makes x a writer of f: by one more handle, or by a truncate that begins generation gen (0 for none).
func (t *openTable) addWriter(f fid.FID, x *export, handles int, gen uint32) {
	t.shard(f).with(f, func(v *openFile) {
		w := v.find(x)
		if w == nil {
			v.several = len(v.writers) > 0
			if !v.several {
				v.tainted, v.cut, v.reported, v.blocksAt, v.recount = false, false, false, 0, mdd.Recount{}
			}
			v.writers = append(v.writers, writer{x: x})
			w = &v.writers[len(v.writers)-1]
		}
		t.activateLocked(w)
		w.handles += handles
		w.gen = max(w.gen, gen)
		v.cut = v.cut || gen != 0
	})
	x.setWriting(f, true)
}

// restoreWriter makes x a writer again after a restart. Nobody knows then who has written the file besides and what of it its record counts,
// so that no report of the present writers is the whole truth.
func (t *openTable) restoreWriter(f fid.FID, x *export, handles int, gen uint32) {
	t.addWriter(f, x, handles, gen)
	t.taint(f)
}

// taint makes no report of f's present writers the whole truth.
func (t *openTable) taint(f fid.FID) {
	t.shard(f).with(f, func(v *openFile) { v.tainted = true })
}

// recounted notes a recount for f's present writers.
func (t *openTable) recounted(f fid.FID, r mdd.Recount) {
	t.shard(f).with(f, func(v *openFile) {
		if r.At >= v.recount.At {
			v.recount = r
		}
	})
}

// swapped notes that the data of files was exchanged.
func (t *openTable) swapped(s record.Stamp, files ...fid.FID) {
	for _, f := range files {
		t.shard(f).with(f, func(v *openFile) { v.swapped = s })
	}
}

// sized notes that one of f's writers has said a size, and blocks as of blocksAt, if it has any still.
func (t *openTable) sized(f fid.FID, blocksAt uint64) {
	t.peek(f, func(v *openFile) { v.reported, v.blocksAt = true, max(v.blocksAt, blocksAt) })
}

// closeWrite counts a handle open for write less. The client stays a writer until it reports.
func (t *openTable) closeWrite(f fid.FID, x *export) {
	t.shard(f).with(f, func(v *openFile) {
		if w := v.find(x); w != nil && w.handles > 0 {
			w.handles--
		}
	})
}

func (v *openFile) standing(x *export) mdd.WriterState {
	if v.find(x) == nil {
		return mdd.WriterState{}
	}
	return mdd.WriterState{Writer: true, SizeComplete: !v.tainted && !(v.several && v.cut), MultipleWriters: v.several, Reported: v.reported,
		BlocksAt: v.blocksAt, Swapped: v.swapped, Recount: v.recount}
}

// standing is x's part in f.
func (t *openTable) standing(f fid.FID, x *export) (st mdd.WriterState) {
	t.peek(f, func(v *openFile) { st = v.standing(x) })
	return st
}

// doneWriter takes x off the writers of f, on a report that follows generation gen, unless it has become one again since.
func (t *openTable) doneWriter(f fid.FID, x *export, gen uint32) (st mdd.WriterState) {
	gone := false
	t.shard(f).with(f, func(v *openFile) {
		st = v.standing(x)
		if w := v.find(x); w == nil || w.handles > 0 || gen < w.gen {
			return
		}
		v.remove(x)
		gone, st.Last = true, len(v.writers) == 0
	})
	if gone {
		x.setWriting(f, false)
	}
	return st
}

// evictWriter takes x off the writers of f without a report.
func (t *openTable) evictWriter(f fid.FID, x *export) {
	t.shard(f).with(f, func(v *openFile) {
		if v.find(x) != nil {
			v.remove(x)
			v.tainted = true
		}
	})
}

func (v *openFile) remove(x *export) {
	v.writers = slices.DeleteFunc(v.writers, func(w writer) bool { return w.x == x })
}

// writers reports whether x, and whether anybody else, is a writer of f.
func (t *openTable) writers(f fid.FID, x *export) (mine, others bool) {
	t.peek(f, func(v *openFile) {
		mine = v.find(x) != nil
		others = len(v.writers) > 1 || !mine && len(v.writers) > 0
	})
	return mine, others
}

// isWriter reports whether the client is a writer of f.
func (t *openTable) isWriter(f fid.FID, x *export) bool {
	mine, _ := t.writers(f, x)
	return mine
}
