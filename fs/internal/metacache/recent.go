package metacache

import (
	"sync/atomic"
	"time"
)

// recentSet is a set of inodes, each of which leaves it recentTime after it was last added. It has a fixed size: an inode may push another out, which
// costs requests only.
type recentSet struct {
	// A slot has the time when its inode leaves, in Unix milliseconds, above recentTagBits of the inode's hash.
	slots [1 << 10]atomic.Uint64
}

const (
	recentTime    = 2 * time.Second
	recentTagBits = 20
)

func (h *recentSet) slot(ino uint64) (slot *atomic.Uint64, tag uint64) {
	hash := Mix(ino)
	return &h.slots[hash%uint64(len(h.slots))], hash >> (64 - recentTagBits)
}

func (h *recentSet) add(ino uint64) {
	slot, tag := h.slot(ino)
	slot.Store(uint64(time.Now().Add(recentTime).UnixMilli())<<recentTagBits | tag)
}

func (h *recentSet) has(ino uint64) bool {
	slot, tag := h.slot(ino)
	v := slot.Load()
	return v&(1<<recentTagBits-1) == tag && uint64(time.Now().UnixMilli()) < v>>recentTagBits
}

// age is how long ago an inode of the set was last added.
func (h *recentSet) age(ino uint64) time.Duration {
	slot, _ := h.slot(ino)
	return recentTime - time.Until(time.UnixMilli(int64(slot.Load()>>recentTagBits)))
}

// remove takes an inode of the set out.
func (h *recentSet) remove(ino uint64) {
	slot, _ := h.slot(ino)
	slot.Store(0)
}
