package coherence

import records "github.com/strakefs/strake/fs/internal/kernelcache"

// Types that packages without a FUSE library use too.
type (
	// Feature is something that a mount uses of its kernel or its privileges, and can do without.
	Feature = records.Feature
	// Refills detects that a READ may have undone a write.
	Refills = records.Refills
	// LastPage remembers the highest page of a file that the kernel has read while other clients may write.
	LastPage = records.LastPage
)
