package metacache

import (
	"container/list"
	"sync"
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
)

// PagesPart is the part of a mount's share of max_cached_objects_mb that holds pages of directories.
const PagesPart = 8

// pageBytes is what a cached page costs beside its entries.
const pageBytes = 160

// Pages caches the replies to READDIR, under the Update bit of the directory's lock. The names are right while that lock has been held
// without a break and this client has not changed the directory; attributes are taken from the cached inodes, as always.
type Pages struct {
	mdts    *lmv.Table
	inodes  *inodeTable
	changes *changes
	// deferred is Options.Deferred. Write-back has the attributes of those inodes.
	deferred func(fid.FID) bool

	byKey *xsync.Map[uint64, *page]

	hits, misses, evicted, created atomic.Int64
	limit                          atomic.Int64 // bytes

	mu    sync.Mutex
	order *list.List // of *page, the most recently used one first; guarded by mu
	bytes int64      // guarded by mu
}

// page is the reply to one READDIR. It does not change.
type page struct {
	key    uint64
	ino    uint64
	cookie uint64
	plus   bool
	eof    bool
	data   []byte
	// epoch is the cached directory's, at when the page was asked for.
	epoch uint32
	at    uint64
	place *list.Element // guarded by pages.mu
}

// defaultPagesBytes bounds the pages until SetLimit is called.
const defaultPagesBytes = 32 << 20

func (p *Pages) init(mdts *lmv.Table, inodes *inodeTable, changes *changes) {
	p.mdts = mdts
	p.inodes = inodes
	p.changes = changes
	p.byKey = xsync.NewMap[uint64, *page]()
	p.order = list.New()
	p.limit.Store(defaultPagesBytes)
}

// SetLimit bounds the memory of the pages, and drops what exceeds it.
func (p *Pages) SetLimit(bytes int64) {
	p.limit.Store(bytes)
	p.shrink()
}

func pageKey(ino, cookie uint64, plus bool) uint64 {
	k := Mix(ino) ^ cookie*0x9e3779b97f4a7c15
	if plus {
		k++
	}
	return Mix(k)
}

// find returns a page, nil for none. Its caller knows whether it is still right.
func (p *Pages) find(ino, cookie uint64, plus bool) *page {
	g, ok := p.byKey.Load(pageKey(ino, cookie, plus))
	if !ok || g.ino != ino || g.cookie != cookie || g.plus != plus {
		return nil
	}
	return g
}

// used moves a page to the front.
func (p *Pages) used(g *page) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if g.place != nil {
		p.order.MoveToFront(g.place)
	}
}

// add caches a page in place of the one there, and makes room.
func (p *Pages) add(g *page) {
	g.key = pageKey(g.ino, g.cookie, g.plus)
	size := int64(len(g.data)) + pageBytes
	if size > p.limit.Load() {
		return
	}
	p.created.Add(1)
	p.byKey.Compute(g.key, func(old *page, had bool) (*page, xsync.ComputeOp) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if had {
			p.leaveLocked(old)
		}
		g.place = p.order.PushFront(g)
		p.bytes += size
		return g, xsync.UpdateOp
	})
	p.shrink()
}

// leaveLocked takes a page out of the order. Precondition: p.mu is held.
func (p *Pages) leaveLocked(g *page) {
	if g.place != nil {
		p.order.Remove(g.place)
		g.place = nil
		p.bytes -= int64(len(g.data)) + pageBytes
	}
}

// drop forgets a page.
func (p *Pages) drop(g *page) {
	p.byKey.Compute(g.key, func(old *page, _ bool) (*page, xsync.ComputeOp) {
		if old != g {
			return old, xsync.CancelOp
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.leaveLocked(g)
		return nil, xsync.DeleteOp
	})
}

// shrink drops the least recently used pages beyond the limit.
func (p *Pages) shrink() {
	for {
		p.mu.Lock()
		last := p.order.Back()
		if last == nil || p.bytes <= p.limit.Load() {
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		p.evicted.Add(1)
		p.drop(last.Value.(*page))
	}
}

func (p *Pages) size() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes
}

// Read copies a cached page into buf, and reports whether there is one that is right. For a listing with attributes it
// also has to be of use: where most locks on its entries are gone, one request brings them all again.
func (p *Pages) Read(dir fid.FID, cookie uint64, plus bool, buf []byte) (n int, eof, ok bool) {
	g := p.find(dir.Ino(), cookie, plus)
	if g == nil {
		g = p.find(dir.Ino(), cookie, !plus)
	}
	switch {
	case g == nil || len(g.data) > len(buf):
	case !p.isUnchanged(dir, g.epoch, g.at):
		p.drop(g)
	case !plus || p.Covered(g.data, g.plus):
		p.hits.Add(1)
		p.used(g)
		return copy(buf, g.data), g.eof, true
	}
	p.misses.Add(1)
	return 0, false, false
}

// HasFirst reports whether a directory's first page is cached and right.
func (p *Pages) HasFirst(dir fid.FID) bool {
	isRight := func(g *page) bool { return g != nil && p.isUnchanged(dir, g.epoch, g.at) }
	return isRight(p.find(dir.Ino(), 0, true)) || isRight(p.find(dir.Ino(), 0, false))
}

// holdsNames reports whether a lock covered the names in a directory when r was sent.
func (r *Request) holdsNames() bool { return r.held&ldlm.Update != 0 }

// isUnchanged reports whether a directory has the names that it had at a Request with that epoch and time, which holdsNames.
func (p *Pages) isUnchanged(dir fid.FID, epoch uint32, at uint64) bool {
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
	ok = n.held&ldlm.Update != 0 && n.epoch == epoch
	n.mu.Unlock()
	return ok && !p.changes.since(dir.Ino(), at)
}

// Covered reports whether the attributes of most entries of a page are cached. Of a page without attributes nearly all must
// be, because statahead cannot help with the others.
func (p *Pages) Covered(page []byte, plus bool) bool {
	const dots = 2
	var d mdc.Dirent
	all, cached := 0, 0
	for rest := page; len(rest) > 0; all++ {
		var err error
		if rest, err = mdc.DecodeDirent(rest, &d); err != nil {
			return false
		}
		if p.hasAttr(d.FID) || p.deferred(d.FID) {
			cached++
		}
	}
	if !plus {
		return cached >= all-all/256-dots
	}
	return cached >= all-all/16-dots
}

func (p *Pages) hasAttr(f fid.FID) bool {
	n := p.inodes.find(f)
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hasLocked(attrBits)
}

// keep caches a reply, if the directory's lock was held when r was sent.
func (p *Pages) keep(r *Request, dir fid.FID, reply *mdc.Page) {
	if !r.holdsNames() {
		return
	}
	data := append([]byte(nil), reply.Buf[:reply.N]...)
	p.add(&page{ino: dir.Ino(), cookie: reply.Cookie, plus: reply.Plus, eof: reply.EOF, data: data, epoch: r.epoch, at: r.at})
}
