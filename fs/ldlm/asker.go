package ldlm

const (
	// askerJobMax is the longest name that a client gives a job.
	askerJobMax = 64
	// askersWithJobMax bounds a shard's table for askers with a job. Beyond it only the user is kept, up to askersMax.
	askersWithJobMax = 4096
	askersMax        = 8192
	// sweepAfterMin is how many new askers a shard meets between two sweeps, at least.
	sweepAfterMin = 32
	// sweepStepsMax is how many locks a sweep may visit for each of them.
	sweepStepsMax = 16
)

// Asker is the user and job for whom a lock was asked. It is shown to people and decides nothing. The zero value is unknown.
type Asker struct {
	// User is one more than the uid, or 0 if that is unknown.
	User   uint32
	length uint8
	job    [askerJobMax]byte
}

// NewAsker copies up to 64 bytes of job. user is as in Asker.
func NewAsker(user uint32, job []byte) Asker {
	a := Asker{User: user}
	a.length = uint8(copy(a.job[:], job))
	return a
}

// Job returns the job's name, which is a user's text, or nothing. It points into a.
func (a *Asker) Job() []byte { return a.job[:a.length] }

// askerID is one more than an index in a shard's askerTable, or 0 for unknown.
type askerID uint16

// askerTable interns the askers of a shard, so that a lock needs two bytes for its own. Entries are not counted: a sweep frees those that
// no lock names. All of it is guarded by the shard's mu.
type askerTable struct {
	entries []askerEntry
	// ids is nil, and entries lies in first, while the shard has met one asker only.
	ids   map[Asker]askerID
	first [1]askerEntry
	free  []askerID
	// last is the id that was looked up last, which saves most lookups the hashing.
	last askerID
	// missed counts the lookups since the last sweep that found nothing.
	missed int
	// visited is how many locks and ranges the last sweep has looked at.
	visited int
}

type askerEntry struct {
	asker  Asker
	marked bool
}

func (t *askerTable) get(id askerID) Asker {
	if id == 0 {
		return Asker{}
	}
	return t.entries[id-1].asker
}

// internLocked returns the id of an asker. It is valid until the next call, and for as long as a lock or a held range of the shard has it.
func (sh *shard) internLocked(a *Asker) askerID {
	t := &sh.askers
	if a.User == 0 && a.length == 0 {
		return 0
	}
	if t.last != 0 && t.entries[t.last-1].asker == *a {
		return t.last
	}
	if id, ok := t.ids[*a]; ok {
		t.last = id
		return id
	}
	t.missed++
	if t.missed > max(sweepAfterMin, max(sh.locks.live, t.visited)/sweepStepsMax) {
		sh.sweepAskersLocked()
	}
	switch {
	case a.length > 0 && len(t.ids) >= askersWithJobMax:
		return sh.internLocked(&Asker{User: a.User})
	case len(t.ids) >= askersMax:
		return 0
	}
	return t.add(a)
}

func (t *askerTable) add(a *Asker) askerID {
	if t.entries == nil {
		t.first[0].asker = *a
		t.entries = t.first[:]
		t.last = 1
		return t.last
	}
	if t.ids == nil {
		t.ids = map[Asker]askerID{t.entries[0].asker: 1}
	}
	if len(t.free) == 0 {
		t.entries = append(t.entries, askerEntry{})
		t.free = append(t.free, askerID(len(t.entries)))
	}
	id := t.free[len(t.free)-1]
	t.free = t.free[:len(t.free)-1]
	t.entries[id-1].asker = *a
	t.ids[*a] = id
	return id
}

func (t *askerTable) mark(id askerID) {
	t.visited++
	if id != 0 {
		t.entries[id-1].marked = true
	}
}

// sweepAskersLocked frees the entries that no lock and no held range names.
func (sh *shard) sweepAskersLocked() {
	t := &sh.askers
	t.missed = 0
	t.visited = 0
	t.last = 0
	for _, mine := range sh.clients {
		for l := mine.head; l != nil; l = l.links[linkClient].next {
			t.mark(l.asker)
		}
	}
	for _, res := range sh.table.flocks {
		for i := range res.flock.table.ranges {
			t.mark(res.flock.table.ranges[i].asker)
		}
	}
	clear(t.ids)
	t.free = t.free[:0]
	for i := range t.entries {
		e := &t.entries[i]
		if e.marked {
			t.ids[e.asker] = askerID(i + 1)
		} else {
			t.free = append(t.free, askerID(i+1))
		}
		e.marked = false
	}
}

// HeldFlock is a range of an application's lock, and who has asked for it.
type HeldFlock struct {
	FlockRange
	By Asker
}

// HeldFlocks returns the first n ranges that are held on a file.
func (ns *Namespace) HeldFlocks(id ResID, n int) (held []HeldFlock) {
	sh, hash := ns.shardOf(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	res := sh.table.find(id, hash)
	if res == nil || res.flock == nil {
		return nil
	}
	ranges := res.flock.table.ranges
	for _, r := range ranges[:min(n, len(ranges))] {
		held = append(held, HeldFlock{FlockRange: r, By: sh.askers.get(r.asker)})
	}
	return held
}
