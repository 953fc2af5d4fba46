package mdt

import (
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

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

// statfs tells the device's space and inodes. The space for data is the OSTs', which the client asks.
func (o *op) statfs() error {
	s, err := o.h.Statfs()
	if err != nil {
		return fmt.Errorf("mdt: statfs: %w", err)
	}
	o.rep.statfs = wirepb.StatfsReply{
		TotalBytes: s.Total, FreeBytes: s.Free, AvailBytes: s.Avail, Inodes: s.Inodes, FreeInodes: s.FreeInodes,
	}
	o.rep.statfs.ReusableBytes = s.Reusable
	o.h.trash.creditSpace(&o.rep.statfs)
	o.c.Reply = &o.rep.statfs
	m := &o.req.statfs
	if err := o.decode(m); err != nil || m.Seq == 0 || o.h.o.Limits == nil {
		return err
	}
	f, err := o.fid(m.Seq, m.Oid)
	if err == nil {
		err = o.txn.Get(f, &o.child)
	}
	if err == nil && o.child.ProjID != 0 && o.child.IsDir() && o.child.Flags&attr.FlagProjInh != 0 {
		o.e.WillWait()
		o.h.o.Limits.Project(o.ctx(), o.child.ProjID, &o.rep.statfs)
		o.h.trash.creditProject(o.child.ProjID, &o.rep.statfs)
	}
	return err
}
