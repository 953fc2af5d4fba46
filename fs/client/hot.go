package client

import (
	"sync/atomic"
	"time"
)

// hot is a set of inodes, each of which leaves it hotTime after it was last marked. It has a fixed size: an inode may push another out, which
// costs requests only.
type hot struct {
	// A slot has the time when its inode leaves, in Unix milliseconds, above hotTagBits of the inode's hash.
	slots [1 << 10]atomic.Uint64
}

const (
	hotTime    = 2 * time.Second
	hotTagBits = 20
)

func (h *hot) slot(ino uint64) (slot *atomic.Uint64, tag uint64) {
	hash := mix(ino)
	return &h.slots[hash%uint64(len(h.slots))], hash >> (64 - hotTagBits)
}

func (h *hot) mark(ino uint64) {
	slot, tag := h.slot(ino)
	slot.Store(uint64(time.Now().Add(hotTime).UnixMilli())<<hotTagBits | tag)
}

func (h *hot) is(ino uint64) bool {
	slot, tag := h.slot(ino)
	v := slot.Load()
	return v&(1<<hotTagBits-1) == tag && uint64(time.Now().UnixMilli()) < v>>hotTagBits
}
