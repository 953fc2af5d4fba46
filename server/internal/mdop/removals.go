package mdop

import (
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// removals remembers who has removed names while that is not on disk: an entry that is gone has no record that could be
// stamped. It holds what the txgs alive have removed, and at most as much of older ones.
//
// Two names with one key, out of 2^64, make an operation wait for a commit that it did not need.
type removals struct {
	newest atomic.Uint64 // transno
	shards [64]removalShard
}

// removalShard keeps two maps: what was removed since old was last emptied, and what before that.
type removalShard struct {
	mu        sync.Mutex
	now, old  map[uint64]record.Stamp // guarded by mu
	oldNewest store.Transno           // of old; guarded by mu
	nowNewest store.Transno           // of now; guarded by mu
}

// removalKey names an entry by its directory and the hash in its cookie.
func removalKey(dir fid.FID, cookie uint64) uint64 {
	h := uint64(dir.Seq)*0x9e3779b97f4a7c15 ^ uint64(dir.OID)*0xc2b2ae3d27d4eb4f
	return (h ^ cookie>>record.OrdinalBits) * 0xff51afd7ed558ccd
}

func (r *removals) shard(key uint64) *removalShard { return &r.shards[key>>58] }

// add notes a removal. What is on disk up to committed is forgotten.
func (r *removals) add(key uint64, s record.Stamp, committed store.Transno) {
	sh := r.shard(key)
	sh.mu.Lock()
	if sh.oldNewest <= committed {
		clear(sh.old)
		sh.old, sh.now = sh.now, sh.old
		sh.oldNewest = sh.nowNewest
		sh.nowNewest = 0
	}
	if sh.now == nil {
		sh.now = map[uint64]record.Stamp{}
	}
	sh.now[key] = s
	sh.nowNewest = max(sh.nowNewest, s.Transno)
	sh.mu.Unlock()
	raise(&r.newest, s.Transno)
}

// find returns the stamp of a removal that is not on disk; zero if there is none.
func (r *removals) find(key uint64, committed store.Transno) record.Stamp {
	if store.Transno(r.newest.Load()) <= committed {
		return record.Stamp{}
	}
	sh := r.shard(key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	s, ok := sh.now[key]
	if !ok {
		s = sh.old[key]
	}
	if s.Transno <= committed {
		return record.Stamp{}
	}
	return s
}

// NotePublished remembers which entries a transaction, stamped by, has removed, and which files it has altered. An Op
// that publishes calls it.
// Precondition: those are still locked.
func (s *Sharing) NotePublished(t *mdd.Txn, by record.Stamp) {
	if s.Level.Load() == ShareNothing {
		return
	}
	for _, f := range t.Altered {
		s.altered.Note(f, by.Transno)
	}
	for _, e := range t.Removed {
		s.removed.add(removalKey(e.Dir, e.Cookie), by, s.dev.Committed())
	}
}

// removalOf returns the stamp of the uncommitted removal that has freed a slot, zero if there is none.
func (s *Sharing) removalOf(dir fid.FID, free *mdd.Slot) record.Stamp {
	return s.removed.find(removalKey(dir, free.Cookie), s.dev.Committed())
}
