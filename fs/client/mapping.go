package client

// This file counts the handles through which a file may be mapped and stored into. The kernel tells neither of a mapping nor of a store, and writes
// whole pages back, so that two clients with one page would undo each other's stores.

// mappers are an inode's handles with O_RDWR, of one life: older ones can store nothing, and the MDT grants nothing for them.
type mappers struct {
	life uint32
	// open counts them, joined those after Join.
	open, joined int
}

// countMapper adds to the figures, unless the handle is of an earlier life.
func (h *Handle) countMapper(open, joined int) {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	m := &h.in.mappers
	if h.life > m.life {
		*m = mappers{life: h.life}
	}
	if h.life == m.life {
		m.open, m.joined = m.open+open, m.joined+joined
	}
}

// mappers gives those of the handle's life.
func (h *Handle) mappers() mappers {
	h.in.mu.Lock()
	defer h.in.mu.Unlock()
	if h.in.mappers.life != h.life {
		return mappers{}
	}
	return h.in.mappers
}

// Join is for a handle that was just opened to read and write a file that others may write, and whose calls go past the kernel's pages. While it is
// open these are filled under write locks. Only the first of a file's writers has pages under read locks, which no write lock goes with.
func (h *Handle) Join() {
	h.joined = true
	h.countMapper(0, 1)
}
