package metacache

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/wire"
)

const (
	// TablesPart is the part of a mount's share of max_cached_objects_mb that holds the tables of directories.
	TablesPart = 8
	// defaultTablesBytes bounds the tables until SetLimit is called.
	defaultTablesBytes = 32 << 20
	// tablePageEntries is how many entries Read gives at most: fewer than a reply with attributes has.
	tablePageEntries = 512
	// The cookies of "." and "..".
	dotCookie, dotDotCookie = 1, 2
)

// DirTables has the names of the directories that this client has made or listed, and serves listings from them. Attributes are taken
// from the cached inodes, as always.
//
// Invariant: a table is used only while the directory's UPDATE lock has been held since it began, or write-back has held the directory.
// Each change by this client either is entered, or drops the table.
type DirTables struct {
	mdts    *lmv.Table
	inodes  *inodeTable
	changes *changes
	// deferred is Options.Deferred.
	deferred func(fid.FID) bool

	hits, misses, evicted, created atomic.Int64
	limit                          atomic.Int64 // bytes

	mu    sync.Mutex
	byIno *xsync.Map[uint64, *dirTable] // changed under mu
	order list.List                     // of *dirTable, the most recently used one first; guarded by mu
	bytes int64                         // guarded by mu
}

func (p *DirTables) init(mdts *lmv.Table, inodes *inodeTable, changes *changes) {
	p.mdts = mdts
	p.inodes = inodes
	p.changes = changes
	p.byIno = xsync.NewMap[uint64, *dirTable]()
	p.limit.Store(defaultTablesBytes)
}

// SetLimit bounds the memory of the tables, and drops what exceeds it.
func (p *DirTables) SetLimit(bytes int64) {
	p.limit.Store(bytes)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shrinkLocked()
}

func (p *DirTables) size() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes
}

// find returns nil for a directory without a table.
func (p *DirTables) find(dir fid.FID) *dirTable {
	t, _ := p.byIno.Load(dir.Ino())
	return t
}

// addLocked gives a directory an empty table, in place of the one that it has.
func (p *DirTables) addLocked(dir fid.FID, epoch uint32) *dirTable {
	p.dropLocked(p.find(dir))
	t := &dirTable{dir: dir, epoch: epoch, bytes: tableBytes}
	t.place = p.order.PushFront(t)
	p.byIno.Store(dir.Ino(), t)
	p.created.Add(1)
	return t
}

// usedLocked follows each use of a table. It may drop that very table.
func (p *DirTables) usedLocked(t *dirTable) {
	p.order.MoveToFront(t.place)
	p.bytes += t.bytes - t.counted
	t.counted = t.bytes
	p.shrinkLocked()
}

func (p *DirTables) shrinkLocked() {
	for p.bytes > p.limit.Load() {
		p.evicted.Add(1)
		p.dropLocked(p.order.Back().Value.(*dirTable))
	}
}

// dropLocked drops a table, which may be nil.
func (p *DirTables) dropLocked(t *dirTable) {
	if t != nil {
		p.order.Remove(t.place)
		t.place = nil
		p.bytes -= t.counted
		p.byIno.Delete(t.dir.Ino())
	}
}

// drop drops the table of an inode of any type, if it has one.
func (p *DirTables) drop(f fid.FID) {
	if p.find(f) != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dropLocked(p.find(f))
	}
}

// Made begins the table of a new directory. epoch is Attr.Under of its attributes, or 0 if write-back holds it.
func (p *DirTables) Made(dir, parent fid.FID, epoch uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.addLocked(dir, epoch)
	t.extend([]TableEntry{{dotCookie, dir.Ino(), ".", attr.TypeDir}, {dotDotCookie, parent.Ino(), "..", attr.TypeDir}}, true)
	p.usedLocked(t)
}

// enter follows changes of a directory's names. before is its table when the request was sent.
// Precondition: the directory has been marked as changed, so that no older page extends the table from now on.
func (p *DirTables) enter(before *dirTable, dir fid.FID, transno wire.Transno, changes []TableEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.find(dir)
	if t == nil || t != before || transno < t.transno || len(changes) == 0 || slices.ContainsFunc(changes, TableEntry.lacksCookie) {
		p.dropLocked(t)
		return
	}
	t.transno = transno
	t.listed = false
	for _, e := range changes {
		t.change(e)
	}
	if t.bytes > p.limit.Load()/2 {
		p.dropLocked(t)
		return
	}
	p.usedLocked(t)
}

// keep adds the entries of the reply to r, if they continue the directory's table. One directory gets half of the memory at most.
func (p *DirTables) keep(r *Request, dir fid.FID, reply *mdc.Page, entries []TableEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.find(dir)
	isFirst := t == nil && reply.Cookie == 0
	isOutdated := t != nil && t.epoch != r.epoch && t.epoch != 0
	if isFirst || isOutdated {
		t = p.addLocked(dir, r.epoch)
	}
	if t == nil {
		return
	}
	// After the table is there: a change is either seen here, or finds the table.
	if !p.changes.since(dir.Ino(), r.at) && reply.Cookie <= t.end && t.bytes < p.limit.Load()/2 {
		t.extend(entries, reply.EOF)
	}
	p.usedLocked(t)
}

// usable returns a directory's table if that is right, and else nil.
func (p *DirTables) usable(dir fid.FID) *dirTable {
	t := p.find(dir)
	if t != nil && ((t.epoch == 0 && p.deferred(dir)) || p.isLockedSince(dir, t.epoch)) {
		return t
	}
	return nil
}

// Read encodes the entries behind a cookie into buf as the MDT would without attributes, and reports whether it can. With plus it
// leaves those to the MDT whose attributes are not cached, since one request brings them all.
func (p *DirTables) Read(dir fid.FID, cookie uint64, plus bool, buf []byte) (n int, eof, ok bool) {
	entries, eof := p.page(p.usable(dir), cookie)
	// A listing for a 32-bit program needs the entry behind each one.
	tooFew := len(entries) < 2 && !eof
	if tooFew || (plus && !p.haveAttributes(entries)) {
		p.misses.Add(1)
		return 0, false, false
	}
	p.hits.Add(1)
	var d mdc.Dirent
	for _, e := range entries {
		d.Cookie = e.Cookie
		d.FID = fid.FromIno(e.Ino)
		d.Mode = e.Mode
		d.Name = append(d.Name[:0], e.Name...)
		size := d.EncodeName(buf[n:])
		if size == 0 {
			return n, false, true
		}
		n += size
	}
	return n, eof, true
}

// page copies some entries of a table, which may be nil or dropped.
func (p *DirTables) page(t *dirTable, cookie uint64) (entries []TableEntry, eof bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t == nil || t.place == nil {
		return nil, false
	}
	defer p.usedLocked(t)
	rest := t.after(cookie)
	entries = slices.Clone(rest[:min(len(rest), tablePageEntries)])
	return entries, len(entries) == len(rest) && t.end == wholeDirectory
}

// WasListed reports whether a directory has been listed since its last change.
func (p *DirTables) WasListed(dir fid.FID) bool {
	t := p.usable(dir)
	p.mu.Lock()
	defer p.mu.Unlock()
	return t != nil && t.listed
}

// NoteListed notes that a listing has reached a directory's end.
func (p *DirTables) NoteListed(dir fid.FID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.find(dir); t != nil {
		t.listed = true
	}
}

// holdsNames reports whether a lock covered the names in a directory when r was sent.
func (r *Request) holdsNames() bool { return r.held&ldlm.Update != 0 }

// isUnchanged reports whether a directory has the names that it had at a Request with that epoch and time, which holdsNames.
func (p *DirTables) isUnchanged(dir fid.FID, epoch uint32, at uint64) bool {
	return p.isLockedSince(dir, epoch) && !p.changes.since(dir.Ino(), at)
}

// isLockedSince reports whether a directory's UPDATE lock, which was held in an epoch, has been held since.
func (p *DirTables) isLockedSince(dir fid.FID, epoch uint32) bool {
	n := p.inodes.find(dir)
	if n == nil {
		return false
	}
	pin, ok := p.mdts.Pin(dir, ldlm.Update)
	if !ok {
		return false
	}
	defer pin.Unpin()
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.held&ldlm.Update != 0 && n.epoch == epoch
}

// haveAttributes reports whether so few entries lack cached attributes that looking these up costs less than a listing.
func (p *DirTables) haveAttributes(entries []TableEntry) bool {
	allowed := 1 + len(entries)/128
	for _, e := range entries {
		if f := fid.FromIno(e.Ino); e.Cookie > dotDotCookie && !p.hasAttr(f) && !p.deferred(f) {
			allowed--
		}
	}
	return allowed >= 0
}

func (p *DirTables) hasAttr(f fid.FID) bool {
	n := p.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hasLocked(attrBits)
}
