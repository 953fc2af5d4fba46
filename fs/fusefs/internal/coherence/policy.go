package coherence

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	records "github.com/strakefs/strake/fs/internal/kernelcache"
)

// This file is the caching policy. FUSE fixes at the open whether a handle's calls go through the page cache, so the policy decides by what
// other clients really do, after they were asked to step down. policy_test.go checks each decision against a model of two mounts.

// openFacts is all that the policy knows of an open.
type openFacts struct {
	// flags are those of open(2).
	flags uint32
	// others is what the other clients may do to the file.
	others records.Writer
	// stream says that the handle is expected to write a stream.
	stream bool
	// directMmap is featureDirectMmap. seesThread and seesCall say that proc(5) shows the caller's thread and its system call.
	directMmap, seesThread, seesCall bool
}

// caching is the policy's decision.
type caching struct {
	// bypass is why the handle's reads and writes go past the page cache, if they do.
	bypass records.BypassReason
	// forced says that they go through it in spite of a reason, because no other handle could be mapped shared.
	forced bool
	// joins says that the file's pages are read under write locks while the handle is open, since two clients can store into them.
	joins bool
}

// decideCaching is the policy.
func decideCaching(f openFacts) caching {
	access := f.flags & syscall.O_ACCMODE
	decision := caching{bypass: reasonToBypass(f), joins: access == syscall.O_RDWR && f.others != records.NoWriter}
	// With both flags the kernel would send the parts of a large append through the cache in parallel.
	directAppend := f.flags&syscall.O_APPEND != 0 && f.flags&syscall.O_DIRECT != 0
	mustBeMappable := !f.directMmap && access != syscall.O_WRONLY && !directAppend
	if mustBeMappable && decision.bypass != records.NotBypassed {
		decision.bypass = records.NotBypassed
		decision.forced = true
	}
	return decision
}

// reasonToBypass is the first reason against the page cache.
func reasonToBypass(f openFacts) records.BypassReason {
	access := f.flags & syscall.O_ACCMODE
	switch {
	case f.flags&syscall.O_DIRECT != 0:
		return records.BypassDirect
	case f.flags&syscall.O_APPEND != 0:
		return records.BypassAppend
	case access == syscall.O_RDWR && f.others != records.NoWriter:
		return records.BypassWriters
	case !f.directMmap && access != syscall.O_WRONLY: // The kernel's size is guarded instead: see grace.go.
		return records.NotBypassed
	case access == syscall.O_WRONLY && f.directMmap && f.others != records.NoWriter: // One may be in a truncate that was announced before this open.
		return records.BypassWriters
	case !f.seesThread, access != syscall.O_RDONLY && !f.seesCall: // See admit.go and awaitInodeLock.
		return records.BypassUnseen
	case f.stream:
		return records.BypassStream
	case access == syscall.O_RDONLY && f.others == records.ActiveWriter:
		return records.BypassGrowing
	}
	return records.NotBypassed
}

// openFlags are the FOPEN flags for a decision about an open with these flags of open(2).
func (c caching) openFlags(flags uint32) uint32 {
	switch {
	case c.bypass == records.NotBypassed:
		return fuse.FOPEN_PARALLEL_DIRECT_WRITES
	case flags&syscall.O_APPEND == 0 && (c.bypass == records.BypassDirect || c.bypass == records.BypassGrowing):
		return fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	}
	return fuse.FOPEN_DIRECT_IO
}
