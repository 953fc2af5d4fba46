package kernelcache

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/fid"
)

// Opened is a file that the client has just opened, and whose use of the page cache is being decided. Its methods are those of client.Handle.
type Opened interface {
	FID() fid.FID
	Alone() bool
	Append() bool
	Direct() bool
	Growing() bool
	Paged() bool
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
	p.chooseCaching(ctx, caller, h, flags)
	return p.openFlags(ctx, h, flags)
}

// openFlags says whether an open file's calls go through the kernel's page cache. Unless chooseCaching has overruled it, these go past the cache:
//
//   - a handle with O_APPEND, whose offset is the client's to find;
//   - one with O_DIRECT, whose reads would otherwise end in the cache where they are short;
//   - a reader of a file that another client is writing, since the cache has zeros behind the end of the last page;
//   - one that joins other writers, so that only its mappings have pages, and one that is going to write a stream, for speed.
func (p *Pages) openFlags(ctx context.Context, h Opened, flags uint32) (how uint32) {
	var keep bool
	switch {
	case h.Paged() && !(h.Growing() && p.features.has(featureDirectMmap)):
		how, keep = fuse.FOPEN_PARALLEL_DIRECT_WRITES, h.UsePages(ctx, flags)
	case h.Append() || !h.Paged() && !h.Direct():
		how, keep = fuse.FOPEN_DIRECT_IO, h.SparePages()
	default:
		how, keep = fuse.FOPEN_DIRECT_IO|fuse.FOPEN_PARALLEL_DIRECT_WRITES, h.SparePages()
	}
	if keep { // Pages lie under locks, which are given back when they are dropped.
		how |= fuse.FOPEN_KEEP_CACHE
	}
	return how
}

// chooseCaching overrules the flags of an open where the kernel or the caller calls for it.
func (p *Pages) chooseCaching(ctx context.Context, caller *fuse.InHeader, h Opened, flags uint32) {
	access, directMmap := flags&syscall.O_ACCMODE, p.features.has(featureDirectMmap)
	if directMmap {
		h.Bypass(flags)
	}
	if access == syscall.O_RDWR && !h.Alone() {
		h.Join()
	}
	switch {
	case !directMmap && access != syscall.O_WRONLY:
		// With both flags the kernel would send the parts of a large append in parallel.
		if !h.Paged() && !(h.Append() && h.Direct()) {
			h.ForcePages(ctx)
		}
		if !p.canObserve(caller) {
			p.unseen.exist.Store(true)
		}
	case access != syscall.O_RDONLY && !p.MayWritePaged(caller):
		h.AvoidPages()
	case access == syscall.O_WRONLY && directMmap && !h.Alone(): // Another client may be in a truncate that was announced before this open.
		h.AvoidPages()
	case !p.canObserve(caller): // Nothing would show that a reader is past the last page: see admit.go.
		h.AvoidPages()
	}
}

// MayWritePaged reports whether a caller's writes may go through the page cache. That makes it necessary to know who holds the inode's lock: see
// awaitInodeLock.
func (p *Pages) MayWritePaged(caller *fuse.InHeader) bool {
	return p.canObserve(caller) && p.features.has(featureCallerSyscall)
}
