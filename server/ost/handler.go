package ost

import (
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/internal/undo"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qsd"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// handler is the OST as its target calls it.
type handler struct{ o *OST }

// scratch is a worker's messages: they live in its env, so that nothing on the data path allocates.
type scratch struct {
	read      wirepb.ReadRequest
	write     wirepb.WriteRequest
	runs      []extent.Extent // of read or write
	punch     wirepb.PunchRequest
	allocate  wirepb.FallocateRequest
	seek      wirepb.SeekRequest
	glimpse   wirepb.GlimpseRequest
	sync      wirepb.ObjectSyncRequest
	setattr   wirepb.ObjectSetattrRequest
	precreate wirepb.PrecreateRequest
	destroy   wirepb.DestroyRequest
	object    wirepb.Object // of whichever request
	access    access
	limited   limitedCall
	admission qsd.Admission
	enqueue   wirepb.EnqueueRequest
	// capability is the request's, and said the owner that it names: see permitted and charged.
	capability permit.Capability
	said       quota.Owner

	readReply      wirepb.ReadReply
	objectReply    wirepb.ObjectReply
	precreateReply wirepb.PrecreateReply
	statfsReply    wirepb.StatfsReply
}

func scratchOf(e *env.Env) *scratch {
	s, _ := e.State(env.LayerOST).(*scratch)
	if s == nil {
		s = &scratch{}
		e.SetState(env.LayerOST, s)
	}
	return s
}

// fresh returns the worker's object message, empty.
func (s *scratch) fresh() *wirepb.Object {
	job, capability := s.object.Job[:0], s.object.Capability[:0] // keep their memory
	s.object.Reset()
	s.object.Job, s.object.Capability = job, capability
	return &s.object
}

// Serve implements target.Handler.
func (h handler) Serve(e *env.Env, x *target.Export, c *rpc.Call) error {
	if h.o.standing.outdated.Load() && !servedWhileOutdated(c.Header.Op) {
		if x.Kind == rpc.KindClient {
			return status.NotConnected // Its export is being ended. Another status would reach the application, or count as a refused replay.
		}
		return h.o.errNotAdmitted()
	}
	if op := c.Header.Op; op == wire.OpEnqueue || op == wire.OpGlimpse || op == wire.OpSeek { // OST.lock does it for lockless I/O.
		if err := h.o.awaitConfirmed(c.Context(), e, x); err != nil {
			return err
		}
	}
	switch c.Header.Op {
	case wire.OpRead:
		return h.o.serveRead(e, x, c)
	case wire.OpWrite:
		return h.o.serveWrite(e, x, c)
	case wire.OpGlimpse:
		return h.o.serveGlimpse(e, x, c)
	case wire.OpSeek:
		return h.o.serveSeek(e, x, c)
	case wire.OpObjectSync:
		return h.o.serveSync(e, c)
	case wire.OpAdvise:
		return h.o.serveAdvise(e, c)
	case wire.OpStatfs:
		if x.Kind == rpc.KindMDT {
			return h.serveMDTStatfs(e, x, c)
		}
		return h.serveStatfs(e, c)
	case wire.OpHeal:
		return h.o.serveHeal(e, x, c)
	case wire.OpRepair:
		return h.o.serveRepair(e, x, c)
	case wire.OpInspect:
		return h.o.inspector.Serve(e, x, c)
	case wire.OpPunch, wire.OpFallocate:
		if x.ReadOnly {
			return status.ReadOnly
		}
		if c.Header.Op == wire.OpPunch {
			return h.o.servePunch(e, x, c)
		}
		return h.o.serveFallocate(e, x, c)
	case wire.OpReserve:
		return h.o.serveReserve(e, x, c)
	case wire.OpEnqueue, wire.OpConvert, wire.OpCancel, wire.OpProlong:
		return h.o.serveLocks(e, x, c)
	case wire.OpObjectSetattr, wire.OpPrecreate, wire.OpDestroy, wire.OpQuotaSlave, wire.OpProve, wire.OpSnapshot:
		if x.Kind != rpc.KindMDT {
			return status.Errorf(status.Perm, "%s: %v is for metadata targets", h.o.o.Name, c.Header.Op)
		}
		return h.serveMDT(e, x, c)
	}
	return status.Errorf(status.NotSupport, "%s: %v is no operation of an OST", h.o.o.Name, c.Header.Op)
}

func (h handler) serveMDT(e *env.Env, x *target.Export, c *rpc.Call) error {
	concernsAllGroups := c.Header.Op == wire.OpSnapshot || c.Header.Op == wire.OpQuotaSlave
	if concernsAllGroups && x.Group != firstGroup {
		return status.Errorf(status.Perm, "%s: %v is for MDT 0", h.o.o.Name, c.Header.Op)
	}
	switch c.Header.Op {
	case wire.OpObjectSetattr:
		return h.o.serveSetattr(e, x, c)
	case wire.OpPrecreate:
		return h.o.servePrecreate(e, x, c)
	case wire.OpProve:
		return h.serveProve(e, x, c)
	case wire.OpSnapshot:
		return h.o.versions.serveSnapshot(e, c, h.o.t.Recovering())
	case wire.OpQuotaSlave:
		return h.o.limits.serve(e, c)
	}
	return h.o.serveDestroy(e, x, c)
}

// ExportGone implements target.Handler.
func (h handler) ExportGone(x *target.Export) { h.o.exportGone(x) }

// MaxObjectBytes is the largest size of an object: what an ext4 with blocks of 4 KiB holds.
const MaxObjectBytes = ofd.MaxObjectBytes

// objectOf checks the object that a request names.
func objectOf(m *wirepb.Object) (fid.ObjectID, error) {
	if m == nil || m.Id == 0 {
		return fid.ObjectID{}, status.Errorf(status.Invalid, "a request without an object")
	}
	id := fid.ObjectID{Group: m.Group, ID: m.Id}
	if undo.IsFile(id.At(0)) {
		return id, status.Errorf(status.Invalid, "there is no group %#x of objects", id.Group)
	}
	return id, nil
}

// fileOf is the file that a request names as its object's.
func fileOf(m *wirepb.Object) fid.FID { return fid.FID{Seq: fid.Seq(m.OwnerSeq), OID: m.OwnerOid} }

// ownerOf is the owner that a request names for its object.
func ownerOf(m *wirepb.Object, uid, gid, project uint32) ofd.Owner {
	return ofd.Owner{File: fileOf(m), Stripe: m.Stripe, IDs: quota.Owner{UID: uid, GID: gid, Project: project}}
}

// checkRange refuses a range that no object can have, before anything is allocated for it.
func checkRange(offset, length uint64) error {
	if offset > MaxObjectBytes || length > MaxObjectBytes-offset {
		return status.Errorf(status.FileTooBig, "bytes %d and %d on: an object holds at most %d", offset, length, uint64(MaxObjectBytes))
	}
	return nil
}

// Statfs is the device's space. The inodes in use are the objects that have an owner, whatever else lies on the disk.
func (o *OST) Statfs() (store.Statfs, error) {
	s, err := o.o.Device.Statfs()
	s.Inodes = s.FreeInodes + o.limits.book.Count()
	return s, err
}

// ReadBytes counts what clients have read, those of this host included.
func (o *OST) ReadBytes() int64 { return o.stats.readBytes.Load() }

// WrittenBytes counts what clients have written.
func (o *OST) WrittenBytes() int64 { return o.stats.writeBytes.Load() }

func (h handler) serveStatfs(e *env.Env, c *rpc.Call) error {
	r := &scratchOf(e).statfsReply
	r.Reset()
	if err := h.o.fillStatfs(r); err != nil {
		return err
	}
	c.Reply = r
	return nil
}

func (o *OST) fillStatfs(r *wirepb.StatfsReply) error {
	f, err := o.Statfs()
	if err != nil {
		return err
	}
	granted, _ := o.space.sums()
	r.TotalBytes, r.FreeBytes, r.AvailBytes = f.Total, f.Free, f.Avail
	r.Inodes, r.FreeInodes, r.GrantedBytes = f.Inodes, f.FreeInodes, uint64(granted)
	r.Degraded, r.News = o.degraded.Load(), o.healNews()
	return nil
}
