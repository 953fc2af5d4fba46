package mdd

import (
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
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

// MtimeMarks holds the marks of files whose size is not valid. It is in memory only: after a restart the writers report their times again.
// The zero value is empty.
type MtimeMarks struct {
	// count is len(files), so that most operations need not take mu.
	count atomic.Int64

	mu    sync.Mutex
	files map[fid.FID]mtimeMark // guarded by mu
}

// keep marks n with its present ctime, unless it has a mark of its generation.
func (m *MtimeMarks) keep(n *record.Inode) {
	m.mu.Lock()
	defer m.mu.Unlock()
	mark, found := m.files[n.FID]
	if found && mark.gen == n.SetattrGen {
		return
	}
	if m.files == nil {
		m.files = map[fid.FID]mtimeMark{}
	}
	if !found && len(m.files) >= mtimeMarksMax {
		for f := range m.files {
			delete(m.files, f)
			break
		}
	}
	m.files[n.FID] = mtimeMark{n.SetattrGen, n.Ctime}
	m.count.Store(int64(len(m.files)))
}

// Forget removes a file's mark.
func (m *MtimeMarks) Forget(f fid.FID) {
	if m.count.Load() == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, f)
	m.count.Store(int64(len(m.files)))
}

// AsOf is the moment after which a write supersedes the mtime in n's record.
func (m *MtimeMarks) AsOf(n *record.Inode) attr.Time {
	if n.SizeValid || m.count.Load() == 0 {
		return n.Ctime
	}
	m.mu.Lock()
	mark, found := m.files[n.FID]
	m.mu.Unlock()
	switch {
	case !found || mark.gen != n.SetattrGen:
		return n.Ctime
	case n.Mtime.Compare(n.Ctime) > 0: // utimes has put it into the future.
		return mark.ctime
	}
	return mark.ctime.Later(n.Mtime) // A writer may have reported since.
}

// markMtime is called before n's ctime moves.
func (t *Txn) markMtime(n *record.Inode) {
	switch {
	case !n.IsFile():
	case n.SizeValid || n.Mtime == t.Now:
		t.NS.Mtimes.Forget(n.FID)
	default:
		t.NS.Mtimes.keep(n)
	}
}
