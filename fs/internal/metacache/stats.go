package metacache

import (
	"fmt"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/strakefs/strake/fs/stats"
)

const (
	// InodeBytes is what a cached inode costs: the lock and its resource, the inode with one name, the entries of the tables,
	// and the quarter of a lock and resource that is kept spare once others were released. With names of 15 bytes
	// TestBytesPerObject in server/cluster measures 1,120 to 1,250 while the tables grow, and 1,270 to 1,340 at the limit.
	// This is the upper end, because it serves as a limit.
	InodeBytes = 1344
	// leasedInodeBytes is the same for a file that a directory lease covers. The limit does not rely on it, since the file may get a lock.
	leasedInodeBytes = 640
	// nameBytes is what an entry of the table of names costs. The name itself is counted with its inode.
	nameBytes = 24
)

// Register enters the cache's tables, metrics and parameters under a prefix. describeLimit adds the bound on cached inodes.
func (c *Cache) Register(reg *stats.Registry, at string, describeLimit func(*stats.TableStats)) {
	c.Opens.register(reg, at)
	c.sharing.givenUp = reg.Counter(at+"inodes_given_up",
		"Inodes whose locks were given up because others were recalling those of their directory one by one.")
	reg.Func(at+"names", "names remembered to answer lookups of absent ones", func() int64 { return int64(c.Names.Len()) })
	reg.Table(at+"objects", "Inodes known under locks of the MDT.", func(s *stats.TableStats) {
		describe(s, c.inodes.byIno)
		s.Hits = c.hits.Load()
		s.Misses = c.misses.Load()
		s.Created = c.inodes.created.Load()
		s.Evictions = c.inodes.dropped.Load()
		var leased int64
		for _, mdt := range c.mdts.All() {
			leased += mdt.Locks.LeasedFiles()
		}
		s.Bytes = s.Entries*InodeBytes - min(leased, s.Entries)*(InodeBytes-leasedInodeBytes)
		describeLimit(s)
	})
	reg.Table(at+"entries", "Names that lead to inodes known under locks.", func(s *stats.TableStats) {
		describe(s, c.inodes.byHash)
		s.Bytes = s.Entries * nameBytes
		s.Rule = "names of the inodes in the table objects"
	})
	reg.Table(at+"pages", "Directories whose names are known in the order of a listing.", func(s *stats.TableStats) {
		p := &c.Tables
		describe(s, p.byIno)
		s.Hits = p.hits.Load()
		s.Misses = p.misses.Load()
		s.Created = p.created.Load()
		s.Evictions = p.evicted.Load()
		s.Bytes = p.size()
		s.LimitBytes = p.limit.Load()
		s.Rule = fmt.Sprintf("1/%d of the mount's share of max_cached_objects_mb", TablesPart)
	})
}

// describe takes over what a map says of itself.
func describe[V any](s *stats.TableStats, m *xsync.Map[uint64, V]) {
	// Stats (xsync 4.5.1) compares a chain's link with nil by a plain read before it loads it. That does no harm, but is reported.
	if raceEnabled {
		s.Entries = int64(m.Size())
		return
	}
	st := m.Stats()
	s.Buckets = int64(st.RootBuckets)
	s.Empty = int64(st.EmptyBuckets)
	s.Entries = int64(st.Size)
	s.Longest = int64(st.MaxEntries)
	s.Grows = st.TotalGrowths
	s.Shrinks = st.TotalShrinks
}
