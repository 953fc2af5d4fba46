package osc

import "github.com/strakefs/strake/fs/extent"

// The OST tells an object's blocks with every answer about it. What is dirty it does not know, so of that this client guesses: what
// lies behind all that was there before takes new space, in units of allocUnit.

const (
	sectorBytes = 512
	// allocUnit is the host file systems' usual block.
	allocUnit = 4 << 10
)

// space is what is known of an object's blocks. It is a step function.
type space struct {
	// blocks of 512 bytes, as the newest answer has them, and the object's size then. at orders answers.
	blocks, size, at uint64
	// start is the OSC.starts of that answer: what an OST that has crashed had told may not hold.
	start uint32
	// sure says that they are the object's; otherwise they are its part of what the MDT said of the file.
	sure bool
	// changed says that this client has changed the object since the MDT said that.
	changed bool
}

func alignUp(n uint64) uint64 { return (n + allocUnit - 1) &^ (allocUnit - 1) }

// told notes an answer, unless a newer one has come before. Any is better than a share of the file's blocks.
func (s *space) told(blocks, size, at uint64) {
	if at >= s.at || !s.sure {
		s.blocks, s.size, s.at, s.sure = blocks, size, at, true
	}
}

// unsent is what is dirty of an object: bytes in all, bytes behind the size that the OST knows, and where they end. The OST may have some
// of them, if it has told of changes after at.
type unsent struct{ bytes, behind, end, at uint64 }

// guess gives the blocks that an object has once u is written, and whether that is certain.
func (s *space) guess(u unsent) (blocks uint64, certain bool) {
	if u.bytes == 0 {
		return s.blocks, true
	}
	had, old, end := s.blocks*sectorBytes, alignUp(s.size), max(alignUp(u.end), alignUp(s.size))
	switch {
	case had > old: // there is space behind the end
		return max(s.blocks, end/sectorBytes), false
	case had < old || u.behind+old-s.size < u.end-min(u.end, s.size): // there are holes, or will be
		return max(s.blocks, min(s.blocks+alignUp(u.bytes)/sectorBytes, end/sectorBytes)), false
	}
	return end / sectorBytes, true
}

// Usage is what an object takes of its OST, as far as this client knows.
type Usage struct {
	// Blocks of 512 bytes, with those that dirty data will take; Unsent is that part of them. At orders answers: of two, the higher
	// one is the newer.
	Blocks, Unsent, At uint64
	// Sure says that the OST has told them. Changed: this client has changed the object since SetSpace.
	Sure, Changed bool
	// Guessed says that dirty data may take less or more.
	Guessed bool
}

// Usage tells what is known of the object's blocks. It asks nobody; Glimpse does.
func (o *Object) Usage() Usage {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := &o.space
	blocks, certain := s.guess(o.unsentLocked())
	return Usage{Blocks: blocks, Unsent: blocks - s.blocks, At: s.at, Sure: s.sure && s.start == o.osc.starts.Load(), Changed: s.changed,
		Guessed: !certain}
}

// unsentLocked measures what is dirty or unanswered.
func (o *Object) unsentLocked() (u unsent) {
	u.at = o.space.at
	if o.dirty == 0 {
		return u
	}
	u.bytes = uint64(o.dirty)
	add := func(start, end uint64) {
		u.end = max(u.end, end)
		u.behind += extent.Extent{Start: max(start, o.space.size), End: max(end, o.space.size)}.Len()
	}
	for _, bl := range o.blocks {
		for _, p := range bl.dirty {
			add(p.start, p.end)
		}
		for _, w := range bl.writes {
			if !w.dropped {
				for _, p := range w.pages {
					add(p.start, p.end)
				}
				if w.sending {
					u.at = min(u.at, w.sentAt)
				}
			}
		}
	}
	return u
}

// toldLocked notes what an answer of the OST says of the object's blocks.
func (o *Object) toldLocked(blocks, size, at uint64) {
	o.space.told(blocks, size, at)
	o.space.start = o.osc.starts.Load()
}

// SetSpace tells the object's size and blocks as they are known without asking the OST; sure is false when they are a guess.
// Precondition: nothing is dirty.
func (o *Object) SetSpace(size, blocks uint64, sure bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.space = space{blocks: blocks, size: size, at: o.space.at, start: o.osc.starts.Load(), sure: sure}
}
