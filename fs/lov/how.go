package lov

import "github.com/strakefs/strake/fs/osc"

// How says how a Read or Write is done, and tells how it was.
type How struct {
	// Direct: O_DIRECT. Nothing of the call stays in a cache. It goes under a lock that is held already, or else under one that
	// the OST takes for as long as the request runs; a call on several objects takes locks, so that it is one.
	Direct bool
	// Paged: a READ of the kernel into pages that it keeps locked until the answer. It is served under a lock on its way back
	// too, whose Revoke waits for these pages, and while it waits for a lock nobody waits for its pages (osc.Kernel).
	Paged bool
	// Sole: the pages of such a READ may be stored into, and no other client is to have them meanwhile. It takes write locks.
	Sole bool
	// Keep: a read of a handle that bypasses the kernel's pages, whose bytes are worth keeping in this client's memory instead.
	Keep bool
	// Mapped: a WRITE of mapped pages. It never waits for a lock that waits for it (osc.Object.Lock), and is not atomic over
	// a stripe's edge.
	Mapped bool
	// Exempt: limits of space do not count.
	Exempt bool
	// LikelyEnd is where the caller of an Append has last seen the file end, or 0. A wrong one costs only requests.
	LikelyEnd uint64
	// Standing is asked by a write once its locks are pinned, right before its bytes are taken; nil: nobody.
	Standing Standing
	// Reader is the open file's reading, for read-ahead; nil is one that all such calls on the file share.
	Reader *Reader

	// Uncached is set by the call when the object is contended and no lock covers the bytes: the kernel must not keep pages of
	// the range. The caller drops them, from another goroutine than the one that answers the kernel, or answers with direct
	// I/O. Calls without a How never do that.
	Uncached bool
	told     bool // the caller looks at Uncached

	// keepLimit is what view.readAhead has returned for a read, and grantedAt is pins.grantedAt of it.
	keepLimit int64
	grantedAt uint64
}

// Standing is who writes: an error means that nothing may be written any more, and is the call's. It must not wait.
type Standing interface{ Stands() error }

// Exempt is osc.Exempt, for Fallocate.
const Exempt = osc.Exempt

// SetPages says who drops what the kernel caches of the set's files; nil: nobody has any.
func (s *Set) SetPages(p osc.Pages) { s.kernel.SetPages(p) }

// SetPagesUsed says who knows whether those pages are in use, so that their locks do not age out.
func (s *Set) SetPagesUsed(used osc.PagesUsed) { s.kernel.SetPagesUsed(used) }
