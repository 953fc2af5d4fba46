package coherence

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/fid"
	records "github.com/strakefs/strake/fs/internal/kernelcache"
)

// Opened is a file that the client has just opened, and whose use of the page cache is being decided. Its methods are those of client.Handle.
type Opened interface {
	FID() fid.FID
	OtherWriters() records.Writer
	SetBypassReason(reason records.BypassReason)
	Bypasses() bool
	AvoidPages()
	Bypass(flags uint32)
	ForcePages(ctx context.Context)
	Join()
	SparePages() (keep bool)
	UsePages(ctx context.Context, flags uint32) (keep bool)
}

// Open decides whether a file's reads and writes go through the page cache, and returns the FOPEN flags of the reply. flags are those of open(2).
func (p *Pages) Open(ctx context.Context, caller *fuse.InHeader, h Opened, flags uint32) uint32 {
	if flags&syscall.O_TRUNC != 0 {
		p.sizes.outdate(p.Node(h.FID()))
	}
	p.AwaitRefused(ctx, p.Node(h.FID()))
	facts := openFacts{
		flags: flags, others: h.OtherWriters(),
		directMmap: p.features.has(featureDirectMmap), seesThread: p.canObserve(caller), seesCall: p.MayWritePaged(caller),
	}
	if facts.directMmap {
		h.Bypass(flags)
		facts.stream = h.Bypasses()
	}
	if !facts.directMmap && !facts.seesThread && flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		p.unseen.exist.Store(true)
	}
	decision := decideCaching(facts)
	how := decision.openFlags(flags)
	if applyCaching(ctx, h, decision, flags) { // Pages lie under locks, which are given back when they are dropped.
		how |= fuse.FOPEN_KEEP_CACHE
	}
	return how
}

// applyCaching tells a handle the decision, and reports whether the kernel may keep the file's pages.
func applyCaching(ctx context.Context, h Opened, decision caching, flags uint32) (keep bool) {
	if decision.joins {
		h.Join()
	}
	if decision.forced {
		h.ForcePages(ctx)
	}
	if decision.bypass == records.NotBypassed {
		return h.UsePages(ctx, flags)
	}
	h.SetBypassReason(decision.bypass)
	h.AvoidPages()
	return h.SparePages()
}

// MayWritePaged reports whether a caller's writes may go through the page cache. That makes it necessary to know who holds the inode's lock: see
// awaitInodeLock.
func (p *Pages) MayWritePaged(caller *fuse.InHeader) bool {
	return p.canObserve(caller) && p.features.has(featureCallerSyscall)
}

// Observes reports whether /proc shows a caller's thread.
func (p *Pages) Observes(caller *fuse.InHeader) bool { return p.canObserve(caller) }

// MapsDirect reports whether a handle that goes past the page cache can be mapped shared.
func (p *Pages) MapsDirect() bool { return p.features.has(featureDirectMmap) }
