package mdt

import "github.com/strakefs/strake/store"

// inodeBytes is what an empty file takes of the database, with its entry and its share of half-filled pages.
const inodeBytes = 512

// Statfs is the device's space. The inodes in use are this MDT's own, whatever else lies on the disk, and none is free without space for it.
func (h *Handler) Statfs() (store.Statfs, error) {
	s, err := h.dev.Statfs()
	s.FreeInodes = min(s.FreeInodes, s.Avail/inodeBytes)
	s.Inodes = s.FreeInodes + h.usage.Count()
	return s, err
}

// registerSpace enters the figures of Statfs under the field's names.
func (h *Handler) registerSpace() {
	for _, f := range []struct {
		name, help string
		get        func(store.Statfs) uint64
	}{
		{"kbytestotal", "Size in KiB.", func(s store.Statfs) uint64 { return s.Total >> 10 }},
		{"kbytesfree", "Free space in KiB.", func(s store.Statfs) uint64 { return s.Free >> 10 }},
		{"kbytesavail", "Space for users in KiB.", func(s store.Statfs) uint64 { return s.Avail >> 10 }},
		{"filestotal", "Inodes, used and free.", func(s store.Statfs) uint64 { return s.Inodes }},
		{"filesfree", "Free inodes.", func(s store.Statfs) uint64 { return s.FreeInodes }},
	} {
		h.registry.Func("mdt."+h.o.Name+"."+f.name, f.help, func() int64 {
			s, _ := h.Statfs() // A device that cannot tell has no room.
			return int64(f.get(s))
		})
	}
}
