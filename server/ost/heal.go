package ost

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/target"
)

// healing is what the OST keeps for the MDT's healer.
type healing struct {
	started time.Time
	// news counts evictions and refusals.
	news atomic.Uint64
	// load counts the clients' requests, and each 64 KiB of them; moverRead is the MDT's share of read_bytes.
	load, moverRead atomic.Uint64
	envs            sync.Pool

	mu        sync.Mutex
	evictions uint64                          // guarded by mu
	calmSince time.Duration                   // after started; guarded by mu
	refusals  [fid.MaxMDTs]map[fid.FID]uint32 // by group; guarded by mu
}

// noteEviction counts a client that may have written other copies and not those here. Call it before its locks go to others.
func (o *OST) noteEviction(cl *lockd.Client) {
	if !slices.ContainsFunc(o.locks.Namespace().Locks(cl.ID(), nil), func(l ldlm.LockInfo) bool { return mayWrite(&l) }) {
		return
	}
	h := &o.healing
	h.mu.Lock()
	defer h.mu.Unlock()
	h.evictions++
	h.calmSince = time.Since(h.started)
	h.news.Add(1)
}

// healNews is StatfsReply.news.
func (o *OST) healNews() uint64 { return o.t.Instance() + o.healing.news.Load() + o.ledger.Entered() }

func (o *OST) serveHeal(e *env.Env, x *target.Export, c *rpc.Call) (err error) {
	if x.Kind != rpc.KindMDT {
		return status.Errorf(status.Perm, "%s: %v is for metadata targets", o.o.Name, c.Header.Op)
	}
	h, m, r := &o.healing, &wirepb.HealRequest{}, &wirepb.HealReply{Recovering: o.t.Recovering()}
	if err := c.Decode(m); err != nil {
		return err
	}
	if err := checkGroupsOfHeal(x, m); err != nil {
		return err
	}
	switch {
	case m.Verb == wirepb.HealRequest_STATE:
		r.ObjectBytes = o.limits.objectBytes()
		r.Refusals = h.takeRefusals(x.Group)
		r.Offer = o.offer.list(x.Group)
	case r.Recovering:
		return status.Errorf(status.Again, "%s is in recovery", o.o.Name)
	case m.Verb == wirepb.HealRequest_COMMIT:
		e.WillWait()
		err = o.ofd.Transnos.Flush(c.Context())
	case m.Verb == wirepb.HealRequest_DISMISS && m.Object != nil:
		e.WillWait()
		err = o.scrub.dismissUnread(c.Context(), m)
	case m.Verb == wirepb.HealRequest_DISMISS:
		o.scrub.dismissals.serve(x.Group, m, r)
	case m.Verb == wirepb.HealRequest_RELEASE:
		peerOf(x).releaseHold(m.Hold)
	case m.Verb == wirepb.HealRequest_AGE, m.Verb == wirepb.HealRequest_DIGEST_OUTDATED,
		m.Verb == wirepb.HealRequest_ACCEPT, m.Verb == wirepb.HealRequest_DECLINE:
		err = o.serveDecision(e, m, r)
	default:
		err = o.healObject(e, x, c, m, r)
	}
	if ofd.IsOutdated(err) { // The healer replaces a missing object if another copy has the data, and never reads it.
		r.Missing = true
		r.Waiting = false
		err = nil
	}
	moved := h.moverRead.Load()
	r.Load = h.load.Load() + (uint64(o.ReadBytes())-moved)>>16
	h.mu.Lock()
	defer h.mu.Unlock()
	uptime := time.Since(h.started)
	r.Evictions = h.evictions
	r.UptimeNsec = uint64(uptime)
	r.CalmNsec = uint64(uptime - h.calmSince)
	c.Reply = r
	return err
}

// checkGroupsOfHeal is checkGroup for each object of this OST that a request names.
func checkGroupsOfHeal(x *target.Export, m *wirepb.HealRequest) error {
	for _, object := range m.Dismissed {
		if err := checkGroup(x, object.Group); err != nil {
			return err
		}
	}
	if m.Object == nil {
		return nil
	}
	return checkGroup(x, m.Object.Group)
}

// healObject serves the verbs that name an object.
func (o *OST) healObject(e *env.Env, x *target.Export, c *rpc.Call, m *wirepb.HealRequest, r *wirepb.HealReply) error {
	id, err := objectOf(m.Object)
	if err != nil {
		return err
	}
	if err := checkRange(m.Start, 0); err != nil {
		return err
	}
	look := func(*ofd.Object) error { return nil }
	switch ext := (extent.Extent{Start: m.Start, End: m.End}); m.Verb {
	case wirepb.HealRequest_STAT:
		if m.Placement != nil {
			err = o.raiseFence(e, id, m)
		}
	case wirepb.HealRequest_HOLD:
		granted, err := o.serveHold(e, x, c, m, id)
		if granted == nil {
			r.Waiting = true
			return err
		}
		r.Capability = granted.capability
		look = func(ob *ofd.Object) (err error) { r.Next, err = o.ofd.Reader.NextData(e, ob, m.Start); return err }
	case wirepb.HealRequest_MAP, wirepb.HealRequest_DIGEST:
		if ext.Empty() || ext.Len() > wire.BulkMax || (ext.Start|ext.End)%ofd.BlockBytes != 0 {
			return status.Errorf(status.Invalid, "%s: %v of bytes %v", o.o.Name, m.Verb, ext)
		}
		err = o.useHold(&scratchOf(e).access, peerOf(x), wanted{id: id, ext: ext, lock: m.Hold})
		defer o.unlock(e)
		look = func(ob *ofd.Object) error {
			r.Missing = m.Verb == wirepb.HealRequest_DIGEST && ob.IsUnlinked()
			return o.describeBlocks(e, ob, m, r)
		}
	case wirepb.HealRequest_FETCH:
		err = fetch{ost: o, mdt: x, call: c, request: m}.serve(e, id, r)
	case wirepb.HealRequest_COMBINE:
		err = fetch{ost: o, mdt: x, call: c, request: m}.combine(e, id, r)
	case wirepb.HealRequest_HISTORY:
		if m.Hold != 0 {
			err = o.useHold(&scratchOf(e).access, peerOf(x), wanted{id: id, ext: ext, lock: m.Hold})
			defer o.unlock(e)
		}
		if err == nil {
			err = historyCall{call: c, start: m.Start, request: m.History, reply: r}.serve(e, o.versions.undo, id)
		}
	case wirepb.HealRequest_RESIZE:
		err = o.resize(e, x, c, m, id)
	case wirepb.HealRequest_FIND_DAMAGE:
		look = func(ob *ofd.Object) (err error) {
			r.Missing = ob.IsUnlinked()
			listed := o.scrub.firstListed(id, o.ofd.Objects.Attr(ob).Owner.File, m.Start)
			r.Next, err = o.ofd.Reader.NextDamage(e, ob, m.Start, listed)
			return err
		}
	case wirepb.HealRequest_RECHECK:
		r.Damaged, err = o.scrub.recheckObject(c.Context(), id, fileOf(m.Object))
	default:
		return status.Errorf(status.NotSupport, "%s: %v with verb %d", o.o.Name, c.Header.Op, m.Verb)
	}
	if err != nil {
		return err
	}
	ob, err := o.ofd.Objects.Acquire(e, id)
	if ob == nil {
		r.Missing = true
		return err
	}
	defer o.ofd.Objects.Release(ob)
	a := o.ofd.Objects.Attr(ob)
	if a.FileMissing {
		r.Missing = true
		return nil
	}
	r.Size = a.Size
	r.Blocks = a.Blocks
	r.Fence = a.Fence
	r.MtimeSec = a.Mtime.Sec
	r.MtimeNsec = a.Mtime.Nsec
	r.OwnerSeq = uint64(a.Owner.File.Seq)
	r.OwnerOid = a.Owner.File.OID
	if p := decodePlacement(a.Placement); p != nil {
		r.Unfinished = !p.Complete
	}
	return look(ob)
}

// resize gives an object the size and the mtime of another copy. Unlike a truncate it can set the mtime back.
// Without a hold it applies only to an outdated object.
func (o *OST) resize(e *env.Env, x *target.Export, c *rpc.Call, m *wirepb.HealRequest, id fid.ObjectID) error {
	if m.Hold == 0 { // Before the local lock, which would recall the locks of clients and wait for holds.
		if _, err := o.ofd.Objects.Stat(e, id); err == nil {
			return status.Errorf(status.Invalid, "%s: object %v is neither held nor outdated", o.o.Name, id)
		}
	}
	ch := ofd.Change{
		Op:       ofd.OpResize,
		Extent:   extent.Extent{Start: m.Start, End: extent.EOF},
		Owner:    ownerOf(m.Object, 0, 0, 0),
		Mtime:    attr.Time{Sec: m.MtimeSec, Nsec: m.MtimeNsec},
		Outdated: m.Hold == 0,
	}
	return o.changeUnderLock(e, x, c, wanted{id: id, ext: extent.Extent{End: extent.EOF}, write: true, lock: m.Hold}, ch)
}

// describeBlocks fills in the reply to MAP or DIGEST, which has the object's size. The kinds of blocks in package ofd have
// the values of the wire's.
func (o *OST) describeBlocks(e *env.Env, ob *ofd.Object, m *wirepb.HealRequest, r *wirepb.HealReply) error {
	blocks, err := o.ofd.Reader.MapBlocks(e, ob, ofd.BlockQuery{
		Extent:   extent.Extent{Start: m.Start, End: m.End},
		Size:     r.Size,
		Digests:  m.Verb == wirepb.HealRequest_DIGEST,
		Uncached: m.Uncached,
	})
	r.Kinds = blocks.Kinds
	r.Digests = blocks.Digests
	return err
}
