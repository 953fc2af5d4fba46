package ofd

import (
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/store"
)

const (
	cacheShards = 64
	// A shard doubles its buckets when the entries per bucket pass growTheta, and halves them below shrinkTheta.
	growTheta, shrinkTheta = 0.75, 0.30
	minBuckets             = 8
	bucketBytes            = 8
	// objectBytes is what an object takes (TestBytesPerObject), but for its file, which the device keeps.
	objectBytes = 416
)

// Budget bounds the memory that several caches take together.
type Budget interface {
	// Charge adds to the memory in use, and reports whether it is time to call Trim.
	Charge(bytes int64) bool
	// Trim has some caches purge objects.
	Trim()
	// Limit is the bound in bytes, and Rule says where it comes from.
	Limit() int64
	Rule() string
}

// Cache holds objects by id: a hash table in shards, each with its own mutex, chains and lists of unused objects. A Budget
// bounds its memory, and Options.MaxOpen its open files. What is in use or pinned stays, so it can grow past both: it
// refuses nothing because it is full.
//
// Invariant: an object without references that is not pinned is known, not destroyed, and in its shard's list of unused
// ones.
type Cache struct {
	shards [cacheShards]shard
	budget Budget
	// openPerShard bounds the unused objects with an open file.
	openPerShard int
	used         atomic.Int64  // bytes
	purgeAt      atomic.Uint32 // the shard that the next purge begins with
}

type shard struct {
	mu      sync.Mutex
	buckets []*Object       // chains by hash, a power of two; guarded by mu
	n       int             // objects in the chains; guarded by mu
	lists   [listKinds]list // guarded by mu

	grows, shrinks, hits, misses, purged int64 // guarded by mu

	_ [64]byte // shards on cache lines of their own
}

// The lists of a shard, of objects without users.
const (
	unused    = iota // may leave the table
	opened           // have an open file
	listKinds = iota
)

type linkage struct{ next, prev *Object }

// list is one of objects in the order in which they were used last.
type list struct {
	oldest, newest *Object
	n              int
}

func (s *shard) pushLocked(kind int, ob *Object) {
	l := &s.lists[kind]
	ob.on[kind] = true
	ob.links[kind] = linkage{prev: l.newest}
	if l.newest != nil {
		l.newest.links[kind].next = ob
	} else {
		l.oldest = ob
	}
	l.newest = ob
	l.n++
}

func (s *shard) pullLocked(kind int, ob *Object) {
	if !ob.on[kind] {
		return
	}
	l := &s.lists[kind]
	at := ob.links[kind]
	if at.prev != nil {
		at.prev.links[kind].next = at.next
	} else {
		l.oldest = at.next
	}
	if at.next != nil {
		at.next.links[kind].prev = at.prev
	} else {
		l.newest = at.prev
	}
	ob.on[kind] = false
	ob.links[kind] = linkage{}
	l.n--
}

func newCache(budget Budget, maxOpen int) *Cache {
	return &Cache{budget: budget, openPerShard: max(maxOpen/cacheShards, 1)}
}

// hashOf mixes group and id, so that neither ids in order nor the same ids of many groups fall together.
func hashOf(id fid.ObjectID) uint64 {
	h := (id.ID ^ uint64(id.Group)<<40) * 0x9e3779b97f4a7c15
	h = (h ^ h>>29) * 0xbf58476d1ce4e5b9
	return h ^ h>>32
}

func (c *Cache) shard(hash uint64) *shard { return &c.shards[hash>>58] }

func (s *shard) findLocked(id fid.ObjectID, hash uint64) *Object {
	if len(s.buckets) == 0 {
		return nil
	}
	ob := s.buckets[hash&uint64(len(s.buckets)-1)]
	for ob != nil && ob.id != id {
		ob = ob.chain
	}
	return ob
}

// addLocked enters a new object and returns the bytes that the table has grown by.
func (s *shard) addLocked(ob *Object, hash uint64) int64 {
	bytes := int64(objectBytes)
	if float64(s.n+1) > growTheta*float64(len(s.buckets)) {
		bytes += s.resizeLocked(max(2*len(s.buckets), minBuckets))
	}
	b := &s.buckets[hash&uint64(len(s.buckets)-1)]
	ob.chain = *b
	*b = ob
	s.n++
	return bytes
}

// removeLocked takes an object out and returns the bytes that the table has grown by.
func (s *shard) removeLocked(ob *Object) int64 {
	at := &s.buckets[hashOf(ob.id)&uint64(len(s.buckets)-1)]
	for *at != ob {
		at = &(*at).chain
	}
	*at = ob.chain
	ob.chain = nil
	s.n--
	bytes := int64(-objectBytes)
	if len(s.buckets) > minBuckets && float64(s.n) < shrinkTheta*float64(len(s.buckets)) {
		bytes += s.resizeLocked(len(s.buckets) / 2)
	}
	return bytes
}

func (s *shard) resizeLocked(n int) int64 {
	old := s.buckets
	if n > len(old) && len(old) > 0 {
		s.grows++
	} else if n < len(old) {
		s.shrinks++
	}
	s.buckets = make([]*Object, n)
	for _, ob := range old {
		for ob != nil {
			next := ob.chain
			b := &s.buckets[hashOf(ob.id)&uint64(n-1)]
			ob.chain = *b
			*b = ob
			ob = next
		}
	}
	return int64(n-len(old)) * bucketBytes
}

// charge tells the budget of memory taken or given back. No shard may be locked: others may have to give back.
func (c *Cache) charge(bytes int64) {
	if bytes == 0 {
		return
	}
	c.used.Add(bytes)
	if c.budget.Charge(bytes) && bytes > 0 {
		c.budget.Trim()
	}
}

// get returns the object of an id with a reference. It may not be loaded.
func (c *Cache) get(id fid.ObjectID) *Object {
	hash := hashOf(id)
	s := c.shard(hash)
	s.mu.Lock()
	if ob := s.findLocked(id, hash); ob != nil {
		s.hits++
		s.refLocked(ob)
		s.mu.Unlock()
		return ob
	}
	s.misses++
	ob := &Object{id: id, refs: 1}
	bytes := s.addLocked(ob, hash)
	s.mu.Unlock()
	c.charge(bytes)
	return ob
}

func (s *shard) refLocked(ob *Object) {
	if ob.refs == 0 {
		s.pullLocked(unused, ob)
		s.pullLocked(opened, ob)
	}
	ob.refs++
}

// ref takes a reference on an object that is pinned or that the caller has one on.
func (c *Cache) ref(ob *Object) {
	s := c.shard(hashOf(ob.id))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refLocked(ob)
}

// put gives a reference back. When too many unused objects have an open file, the oldest one's is closed. An object that
// does not exist, or is destroyed, leaves the table.
func (c *Cache) put(ob *Object) {
	var old store.Object
	bytes := int64(0)
	s := c.shard(hashOf(ob.id))
	s.mu.Lock()
	ob.refs--
	if ob.refs == 0 {
		old, bytes = s.idleLocked(ob, c.openPerShard)
	}
	s.mu.Unlock()
	if old != nil {
		old.Close() //nolint:errcheck // What was written has its errors from WriteAt and Flush.
	}
	c.charge(bytes)
}

// putBack is put for a scan. An object that was not cached before leaves the table, if nobody else needs it.
func (c *Cache) putBack(ob *Object, cached bool) {
	s := c.shard(hashOf(ob.id))
	s.mu.Lock()
	if cached || ob.refs > 1 || ob.pinned {
		s.mu.Unlock()
		c.put(ob)
		return
	}
	ob.refs = 0
	file := s.takeFileLocked(ob)
	bytes := s.removeLocked(ob)
	s.mu.Unlock()
	if file != nil {
		file.Close() //nolint:errcheck // As in put.
	}
	c.charge(bytes)
}

// idleLocked files an object whose last reference has gone. It returns a file to close, and the bytes that the table has
// grown by.
func (s *shard) idleLocked(ob *Object, openMax int) (old store.Object, bytes int64) {
	if ob.loaded.Load() {
		s.pushLocked(opened, ob)
		if s.lists[opened].n > openMax {
			old = s.takeFileLocked(s.lists[opened].oldest)
		}
	}
	switch {
	case ob.pinned:
	case ob.known && !ob.destroyed:
		s.pushLocked(unused, ob)
	default:
		bytes = s.removeLocked(ob)
	}
	return old, bytes
}

// takeFileLocked takes the open file from an object without references. The caller closes it without a lock.
func (s *shard) takeFileLocked(ob *Object) store.Object {
	s.pullLocked(opened, ob)
	file := ob.file
	ob.file = nil
	ob.loaded.Store(false)
	return file
}

// Used is the cache's memory in bytes.
func (c *Cache) Used() int64 { return c.used.Load() }

// Uses grows with every search.
func (c *Cache) Uses() (n int64) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		n += s.hits + s.misses
		s.mu.Unlock()
	}
	return n
}

// purgeBatch bounds what is purged under one lock of a shard.
const purgeBatch = 64

// Purge frees about so many bytes of unused objects, and returns how many it has freed. It goes around the shards, from
// where the last purge has ended, and takes the oldest of each.
func (c *Cache) Purge(bytes int64) (freed int64) {
	var handles [purgeBatch]store.Object
	for idle := 0; freed < bytes && idle < cacheShards; {
		s := &c.shards[c.purgeAt.Add(1)%cacheShards]
		batch := max(1, min(purgeBatch, (bytes-freed)/objectBytes/cacheShards))
		got := int64(0)
		open := 0
		s.mu.Lock()
		for range batch {
			ob := s.lists[unused].oldest
			if ob == nil {
				break
			}
			s.pullLocked(unused, ob)
			if ob.on[opened] {
				handles[open] = s.takeFileLocked(ob)
				open++
			}
			got -= s.removeLocked(ob)
			s.purged++
		}
		s.mu.Unlock()
		for i := range open {
			handles[i].Close() //nolint:errcheck // As in put.
			handles[i] = nil
		}
		freed += got
		if got == 0 {
			idle++
			continue
		}
		idle = 0
		c.charge(-got)
	}
	return freed
}

// setPinned says whether an object stays in the table without references. Its file may be closed all the same.
// Precondition: the caller has a reference.
func (c *Cache) setPinned(ob *Object, pinned bool) {
	s := c.shard(hashOf(ob.id))
	s.mu.Lock()
	defer s.mu.Unlock()
	ob.pinned = pinned
}

// peek returns the object of an id without a reference, nil when it is not in the table.
func (c *Cache) peek(id fid.ObjectID) *Object {
	hash := hashOf(id)
	s := c.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.findLocked(id, hash)
}

// each calls fn, with a reference and no lock, for the objects that wanted chooses. wanted runs with their shard locked.
func (c *Cache) each(wanted func(*Object) bool, fn func(*Object)) {
	var batch []*Object
	for i := range c.shards {
		s := &c.shards[i]
		batch = batch[:0]
		s.mu.Lock()
		for _, ob := range s.buckets {
			for ; ob != nil; ob = ob.chain {
				if wanted(ob) {
					s.refLocked(ob)
					batch = append(batch, ob)
				}
			}
		}
		s.mu.Unlock()
		for _, ob := range batch {
			fn(ob)
			c.put(ob)
		}
	}
}

// Close closes every file. Only Purge may use the cache meanwhile or afterwards.
func (c *Cache) Close() {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock() // Another cache of the budget may be having this one purged.
		for _, ob := range s.buckets {
			for ; ob != nil; ob = ob.chain {
				if file := s.takeFileLocked(ob); file != nil {
					file.Close() //nolint:errcheck // The last commit has flushed.
				}
			}
		}
		s.mu.Unlock()
	}
}

// handles is how many objects without users have an open file.
func (c *Cache) handles() (n int64) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		n += int64(s.lists[opened].n)
		s.mu.Unlock()
	}
	return n
}

// tableStats fills in the cache's metrics.
func (c *Cache) tableStats(to *stats.TableStats) {
	*to = stats.TableStats{
		Name:         "OBJECTS",
		MinBuckets:   cacheShards * minBuckets,
		MaxBuckets:   stats.NotMeasured,
		LimitEntries: stats.NotMeasured,
		ShrinkTheta:  shrinkTheta,
		GrowTheta:    growTheta,
		Bytes:        c.used.Load(),
		LimitBytes:   c.budget.Limit(),
		Rule:         c.budget.Rule(),
	}
	for i := range c.shards {
		c.shards[i].addStats(to)
	}
	to.Created = to.Misses
}

func (s *shard) addStats(to *stats.TableStats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	to.Buckets += int64(len(s.buckets))
	to.Entries += int64(s.n)
	to.Grows += s.grows
	to.Shrinks += s.shrinks
	to.Hits += s.hits
	to.Misses += s.misses
	to.Evictions += s.purged
	for _, ob := range s.buckets {
		length := 0
		for ; ob != nil; ob = ob.chain {
			length++
			if ob.refs > 0 {
				to.Busy++
			}
		}
		if length == 0 {
			to.Empty++
		}
		to.Longest = max(to.Longest, int64(length))
		to.Chains[stats.ChainClass(length)]++
	}
}
