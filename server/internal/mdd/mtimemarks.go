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
// such as chmod or rename moves ctime alone. A record.MtimeMark remembers the moment across such changes. It is part of the record, so that
// snapshots and restarts keep it.

// mtimeMarksMax bounds the marks in memory. At the bound an arbitrary one is forgotten, and its file falls back to its ctime.
const mtimeMarksMax = 1 << 16

// MtimeMarks finds the marks of files whose size is not valid. It holds them in memory while an older replica could not read them in a record.
type MtimeMarks struct {
	// Format returns the highest on-disk format that may be stored, which never falls. Without it, no record gets a mark.
	Format func() uint64
	// storable saves calls of Format, which takes a lock.
	storable atomic.Bool
	// count is len(files), so that most operations need not take mu.
	count atomic.Int64

	mu    sync.Mutex
	files map[fid.FID]record.MtimeMark // guarded by mu
}

// of returns n's mark of its present generation.
func (m *MtimeMarks) of(n *record.Inode) (mark record.MtimeMark, found bool) {
	mark, found = n.MtimeMark()
	if !found && m.count.Load() > 0 {
		m.mu.Lock()
		mark, found = m.files[n.FID]
		m.mu.Unlock()
	}
	return mark, found && mark.Gen == n.SetattrGen
}

// mayStore reports whether records may have marks.
func (m *MtimeMarks) mayStore() bool {
	if !m.storable.Load() && m.Format != nil && m.Format() >= record.MtimeMarkFormat {
		m.storable.Store(true)
	}
	return m.storable.Load()
}

// remember holds a file's mark in memory.
func (m *MtimeMarks) remember(f fid.FID, mark record.MtimeMark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files == nil {
		m.files = map[fid.FID]record.MtimeMark{}
	}
	if _, found := m.files[f]; !found && len(m.files) >= mtimeMarksMax {
		for other := range m.files {
			delete(m.files, other)
			break
		}
	}
	m.files[f] = mark
	m.count.Store(int64(len(m.files)))
}

// Forget removes a file's mark, from n and from memory.
func (m *MtimeMarks) Forget(n *record.Inode) {
	n.DropMtimeMark()
	if m.count.Load() == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, n.FID)
	m.count.Store(int64(len(m.files)))
}

// AsOf is the moment after which a write supersedes the mtime in n's record.
func (m *MtimeMarks) AsOf(n *record.Inode) attr.Time {
	if n.SizeValid {
		return n.Ctime
	}
	mark, found := m.of(n)
	switch {
	case !found:
		return n.Ctime
	case n.Mtime.Compare(n.Ctime) > 0: // utimes has put it into the future.
		return mark.Ctime
	}
	return mark.Ctime.Later(n.Mtime) // A writer may have reported since.
}

// markMtime is called before n's ctime moves.
func (t *Txn) markMtime(n *record.Inode) {
	marks := &t.NS.Mtimes
	if !n.IsFile() {
		return
	}
	if n.SizeValid || n.Mtime == t.Now {
		marks.Forget(n)
		return
	}
	mark, found := marks.of(n)
	if !found {
		mark = record.MtimeMark{Gen: n.SetattrGen, Ctime: n.Ctime}
	}
	if marks.mayStore() {
		n.SetMtimeMark(t.Env, mark)
	} else {
		marks.remember(n.FID, mark)
	}
}
