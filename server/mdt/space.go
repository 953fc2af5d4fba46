package mdt

import (
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
)

// inodeBytes is what an empty file takes of the database, with its entry and its share of half-filled pages.
const inodeBytes = 512

// Statfs is the device's space. The inodes in use are this MDT's own, whatever else lies on the disk. Those that are free follow from its space alone:
// they are records of the database, and need no inodes of the disk.
func (h *Handler) Statfs() (store.Statfs, error) {
	s, err := h.dev.Statfs()
	s.FreeInodes = s.Avail / inodeBytes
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

// spaceReporter is a Pool that knows the space of its OSTs.
type spaceReporter interface {
	ReportSpace(ctx context.Context, q *wirepb.StatfsRequest, r *wirepb.StatfsReply)
}

var _ spaceReporter = (*osp.Set)(nil)

// statfs tells the device's space and inodes, and on request those of the OSTs.
func (q *request) statfs() error {
	s, err := q.h.Statfs()
	if err != nil {
		return fmt.Errorf("mdt: statfs: %w", err)
	}
	q.rep.statfs = wirepb.StatfsReply{
		TotalBytes: s.Total, FreeBytes: s.Free, AvailBytes: s.Avail, Inodes: s.Inodes, FreeInodes: s.FreeInodes,
	}
	q.rep.statfs.ReusableBytes = s.Reusable
	creditSpace(q.h.trash, &q.rep.statfs)
	q.c.Reply = &q.rep.statfs
	m := &q.req.statfs
	if err := q.decode(m); err != nil {
		return err
	}
	if osts, ok := q.h.o.Objects.(spaceReporter); ok && (m.Sum || m.Count > 0) {
		q.op.Env.WillWait()
		osts.ReportSpace(q.ctx(), m, &q.rep.statfs)
	}
	if m.Seq == 0 || q.h.o.Limits == nil {
		return nil
	}
	f, err := q.fid(m.Seq, m.Oid)
	if err == nil {
		err = q.op.Txn.Get(f, &q.child)
	}
	if err == nil && q.child.ProjID != 0 && q.child.IsDir() && q.child.Flags&attr.FlagProjInh != 0 {
		q.op.Env.WillWait()
		q.h.o.Limits.Project(q.ctx(), q.child.ProjID, &q.rep.statfs)
		creditProject(q.h.trash, q.child.ProjID, &q.rep.statfs)
	}
	return err
}
