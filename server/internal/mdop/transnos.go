package mdop

import (
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// LastChanges has, for each file, the transno of its newest change of a kind that the record's stamp does not tell. Files
// share slots, so the result may be too high: somebody then waits for a commit needlessly. The zero value is empty.
type LastChanges [1 << 14]atomic.Uint64

func (c *LastChanges) slot(f fid.FID) *atomic.Uint64 {
	return &c[(uint64(f.Seq)*7919+uint64(f.OID))%uint64(len(c))]
}

// Note records a change of f.
func (c *LastChanges) Note(f fid.FID, n store.Transno) { raise(c.slot(f), n) }

// Newest returns a transno that is not below that of any change of f.
func (c *LastChanges) Newest(f fid.FID) store.Transno { return store.Transno(c.slot(f).Load()) }

// raise makes v at least n.
func raise(v *atomic.Uint64, n store.Transno) {
	for {
		if old := v.Load(); old >= uint64(n) || v.CompareAndSwap(old, uint64(n)) {
			return
		}
	}
}
