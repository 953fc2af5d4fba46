package mdt

import (
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// sync answers when a file's newest change is on disk, whoever made it: its own stamp, which every change of its names moves
// too, its last size report, and for a directory the content stamp. It holds no worker while it waits.
func (o *op) sync() error {
	m := &o.req.sync
	if err := o.decode(m); err != nil {
		return err
	}
	n := o.h.dev.Last()
	if !m.All {
		f, err := o.fid(m.Seq, m.Oid)
		if err != nil {
			return err
		}
		if err := o.txn.Get(f, &o.child); err != nil {
			return err
		}
		n = max(o.child.Own.Transno, o.child.Content.Transno, o.h.reports.newest(f))
	}
	return o.h.target.ReplyAfterCommit(o.c, n)
}

// lastReports has the transno of each file's newest size report, which may have left no stamp in the record. Files share slots, so an fsync may
// wait for a commit that it does not need.
type lastReports [1 << 14]atomic.Uint64

func (r *lastReports) slot(f fid.FID) *atomic.Uint64 {
	return &r[(uint64(f.Seq)*7919+uint64(f.OID))%uint64(len(r))]
}

func (r *lastReports) note(f fid.FID, n store.Transno) {
	for s := r.slot(f); ; {
		if old := s.Load(); old >= uint64(n) || s.CompareAndSwap(old, uint64(n)) {
			return
		}
	}
}

func (r *lastReports) newest(f fid.FID) store.Transno { return store.Transno(r.slot(f).Load()) }
