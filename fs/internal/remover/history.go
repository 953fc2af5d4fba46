package remover

import "time"

const (
	// idleGap is how long a process must have removed nothing for a new listing to begin a new removal.
	idleGap = time.Minute
	// stepGap is the same for a process that has so far removed names without listing their directories.
	stepGap = time.Second
)

// history is what one process, which is no tool, has removed. Temporary files are no part of it.
type history struct {
	// serial numbers its removals.
	serial uint64
	// last is when its latest unlink ended, and dir where that was.
	last time.Time
	dir  uint64
	// walked says that the current removal has a name from a directory that the process had listed.
	walked bool
}

// step enters an unlink in a directory that the process has last listed at the time listed, zero for never. A pause
// alone ends no removal: the process has to have looked for something new to remove.
func (h history) step(dir uint64, listed, now time.Time) history {
	pause := listed.Sub(h.last)
	beginsWalk := !h.walked && (dir == h.dir || pause >= stepGap)
	if !h.last.IsZero() && pause > 0 && (beginsWalk || pause >= idleGap) {
		h.serial++
	}
	h.walked = h.walked || !listed.IsZero()
	h.dir = dir
	h.last = now
	return h
}
