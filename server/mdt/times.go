package mdt

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// While a file has writers, the time of its last write is on the OSTs. A client takes that for the mtime if it is later than the moment at which the
// record's mtime was last true: a write before that moment may have been followed by utimes. The record's ctime is that moment, until a change
// such as chmod or rename moves ctime alone. This file remembers the moment across such changes.

// mtimeMarksMax bounds the files for which the moment is remembered. At the bound an arbitrary one is forgotten, and falls back to its ctime.
const mtimeMarksMax = 1 << 16

// mtimeMark is a file's ctime before the first change that left its mtime alone, in the setattr generation gen.
type mtimeMark struct {
	gen   uint32
	ctime attr.Time
}

// mtimeMarks holds the marks of files whose size is not valid. It is in memory only: after a restart the writers report their times again.
// The zero value is empty.
type mtimeMarks struct {
	// count is len(files), so that most operations need not take mu.
	count atomic.Int64

	mu    sync.Mutex
	files map[fid.FID]mtimeMark // guarded by mu
}

// keep marks n with its present ctime, unless it has a mark of its generation.
func (t *mtimeMarks) keep(n *record.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	mark, found := t.files[n.FID]
	if found && mark.gen == n.SetattrGen {
		return
	}
	if t.files == nil {
		t.files = map[fid.FID]mtimeMark{}
	}
	if !found && len(t.files) >= mtimeMarksMax {
		for f := range t.files {
			delete(t.files, f)
			break
		}
	}
	t.files[n.FID] = mtimeMark{n.SetattrGen, n.Ctime}
	t.count.Store(int64(len(t.files)))
}

// forget removes a file's mark.
func (t *mtimeMarks) forget(f fid.FID) {
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.files, f)
	t.count.Store(int64(len(t.files)))
}

// asOf is the moment after which a write supersedes the mtime in n's record.
func (t *mtimeMarks) asOf(n *record.Inode) attr.Time {
	if n.SizeValid || t.count.Load() == 0 {
		return n.Ctime
	}
	t.mu.Lock()
	mark, found := t.files[n.FID]
	t.mu.Unlock()
	switch {
	case !found || mark.gen != n.SetattrGen:
		return n.Ctime
	case n.Mtime.Compare(n.Ctime) > 0: // utimes has put it into the future.
		return mark.ctime
	}
	return mark.ctime.Later(n.Mtime) // A writer may have reported since.
}

// markMtime is called before n's ctime moves.
func (o *op) markMtime(n *record.Inode) {
	switch {
	case !n.IsFile():
	case n.SizeValid || n.Mtime == o.now:
		o.h.mtimes.forget(n.FID)
	default:
		o.h.mtimes.keep(n)
	}
}

// writtenLater reports whether the write that r tells of came after n's mtime was last set, though its writer has not heard of that change. An mtime
// that utimes has chosen must not yield to a client whose clock is ahead, so there the age of the write has to confirm it on this host's clock.
func (o *op) writtenLater(n *record.Inode, r *wirepb.SizeReport) bool {
	asOf := o.h.mtimes.asOf(n)
	if (attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}).Compare(asOf) <= 0 {
		return false
	}
	written := time.Unix(o.now.Sec, int64(o.now.Nsec)).Add(-time.Duration(r.MtimeAgeNs))
	return n.Mtime == asOf || r.MtimeAgeNs > 0 && attr.TimeOf(written).Compare(asOf) > 0
}

// reportAtime moves n's access time to that of a report, and reports whether it has changed. Reports come in any order, so it goes back only from
// a time that utimes has put into the future.
func (o *op) reportAtime(n *record.Inode, r *wirepb.SizeReport) bool {
	t := attr.Time{Sec: r.AtimeSec, Nsec: r.AtimeNsec}
	switch {
	case !attr.Valid(r.Valid).Has(attr.ValidAtime) || t.Nsec >= 1e9 || t == n.Atime:
		return false
	case r.SetattrGen != n.SetattrGen && t.Compare(n.Ctime) <= 0: // The read may have come before utimes.
		return false
	case t.Compare(n.Atime) < 0 && n.Atime.Compare(o.now) <= 0:
		return false
	}
	n.Atime = t
	return true
}

// tryAtime moves the access time of a directory or symbolic link to that of a report, unless another client caches its attributes or an operation works on
// it. Waiting for that client would hold up all closes of the batch.
func (o *op) tryAtime(n *record.Inode, r *wirepb.SizeReport) error {
	if !o.reportAtime(n, r) {
		return nil
	}
	if o.locks.find(n.FID).bits&ldlm.Update == 0 {
		if !o.locks.tryBeside(o.ctx(), n.FID, ldlm.EX, ldlm.Update) {
			return nil
		}
		// Others may have changed the record before the lock was taken.
		if err := o.get(n.FID, n); err != nil || !o.reportAtime(n, r) {
			return err
		}
	}
	o.putAtime(n)
	return nil
}

// putAtime adds the record of a directory or symbolic link whose access time alone has moved. It keeps its stamp: no operation depends on that time, so
// none has to wait for its commit, and no replay is refused when a crash has taken it.
// Precondition: n's UPDATE is locked EX.
func (o *op) putAtime(n *record.Inode) {
	key := n.FID.AppendKey(o.e.Alloc(fid.KeySize)[:0])
	o.tx.Put(o.h.tables.Inode, key, n.AppendTo(o.e.Alloc(n.EncodedSize())[:0]))
}
