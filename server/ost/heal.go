package ost

import (
	"cmp"
	"context"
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
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/quota"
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
	evictions uint64             // guarded by mu
	calmSince time.Duration      // after started; guarded by mu
	refusals  map[fid.FID]uint32 // guarded by mu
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
	switch {
	case m.Verb == wirepb.HealRequest_STATE:
		r.ObjectBytes, r.Refusals = o.objectBytes(), h.takeRefusals()
		r.Offer = o.offer.list()
	case r.Recovering:
		return status.Errorf(status.Again, "%s is in recovery", o.o.Name)
	case m.Verb == wirepb.HealRequest_COMMIT:
		e.WillWait()
		err = o.waitCommitted(c.Context(), o.seq.Load())
	case m.Verb == wirepb.HealRequest_RELEASE:
		peerOf(x).releaseHold(m.Hold)
	case m.Verb == wirepb.HealRequest_AGE, m.Verb == wirepb.HealRequest_DIGEST_OUTDATED,
		m.Verb == wirepb.HealRequest_ACCEPT, m.Verb == wirepb.HealRequest_DECLINE:
		err = o.serveDecision(e, m, r)
	default:
		err = o.healObject(e, x, c, m, r)
	}
	if isOutdated(err) { // The healer replaces a missing object if another copy has the data, and never reads it.
		r.Missing, r.Waiting = true, false
		err = nil
	}
	moved := h.moverRead.Load()
	r.Load = h.load.Load() + (uint64(o.ReadBytes())-moved)>>16
	h.mu.Lock()
	defer h.mu.Unlock()
	uptime := time.Since(h.started)
	r.Evictions, r.UptimeNsec, r.CalmNsec = h.evictions, uint64(uptime), uint64(uptime-h.calmSince)
	c.Reply = r
	return err
}

func (o *OST) objectBytes() uint64 {
	var n int64
	o.limits.book.Each(func(a *quota.Account) bool {
		if a.ID.Kind == quota.User {
			n += a.Bytes.Load()
		}
		return true
	})
	return uint64(max(n, 0))
}

// healObject serves the verbs that name an object.
func (o *OST) healObject(e *env.Env, x *target.Export, c *rpc.Call, m *wirepb.HealRequest, r *wirepb.HealReply) error {
	id, err := objectOf(m.Object)
	if err = cmp.Or(err, checkRange(m.Start, 0)); err != nil {
		return err
	}
	look := func(*object) error { return nil }
	switch ext := (extent.Extent{Start: m.Start, End: m.End}); m.Verb {
	case wirepb.HealRequest_STAT:
		if m.Placement != nil {
			err = o.raiseFence(e, id, m)
		}
	case wirepb.HealRequest_HOLD:
		granted, err := o.serveHold(e, peerOf(x), c, m, id)
		r.Waiting = !granted
		if !granted {
			return err
		}
		look = func(ob *object) (err error) { r.Next, err = o.nextData(e, ob, m.Start); return err }
	case wirepb.HealRequest_MAP, wirepb.HealRequest_DIGEST:
		if ext.Empty() || ext.Len() > wire.BulkMax || (ext.Start|ext.End)%blockBytes != 0 {
			return status.Errorf(status.Invalid, "%s: %v of bytes %v", o.o.Name, m.Verb, ext)
		}
		err = o.useHold(&scratchOf(e).access, peerOf(x), wanted{id: id, ext: ext, lock: m.Hold})
		defer o.unlock(e)
		look = func(ob *object) error {
			r.Missing = m.Verb == wirepb.HealRequest_DIGEST && isUnlinked(ob)
			return o.describeBlocks(e, ob, m, r)
		}
	case wirepb.HealRequest_RESIZE:
		err = o.resize(e, x, c, m, id)
	case wirepb.HealRequest_FIND_DAMAGE:
		look = func(ob *object) (err error) {
			r.Missing = isUnlinked(ob)
			r.Next, err = o.nextDamage(e, ob, m.Start)
			return err
		}
	case wirepb.HealRequest_RECHECK:
		r.Damaged, err = o.recheckObject(c.Context(), id, fid.FID{Seq: fid.Seq(m.Object.OwnerSeq), OID: m.Object.OwnerOid})
	default:
		return status.Errorf(status.NotSupport, "%s: %v with verb %d", o.o.Name, c.Header.Op, m.Verb)
	}
	if err != nil {
		return err
	}
	ob, err := o.acquire(e, id, ioShared)
	defer o.release(ob, ioShared)
	if r.Missing = ob == nil || ob.h == (noFile{}); r.Missing {
		return err
	}
	ob.mu.Lock()
	r.Size, r.Blocks, r.Fence = uint64(ob.size.Load()), ob.blocks, ob.rec.fence
	r.MtimeSec, r.MtimeNsec = ob.rec.mtime.Sec, ob.rec.mtime.Nsec
	r.OwnerSeq, r.OwnerOid = uint64(ob.rec.owner.Seq), ob.rec.owner.OID
	if p := ob.rec.decodePlacement(); p != nil {
		r.Unfinished = !p.Complete
	}
	ob.mu.Unlock()
	return look(ob)
}

// isUnlinked reports whether an object's file was removed while the OST had it open. Its bytes will go when the OST closes it.
func isUnlinked(ob *object) bool {
	file := pastCache(ob.h)
	defer file.close()
	return file.unlinked
}

// resize gives an object the size and the mtime of another copy. Unlike a truncate it can set the mtime back.
// Without a hold it applies only to an outdated object.
func (o *OST) resize(e *env.Env, x *target.Export, c *rpc.Call, m *wirepb.HealRequest, id fid.ObjectID) error {
	ch := change{id: id, mtimeSec: m.MtimeSec, mtimeNsec: m.MtimeNsec, zeros: extent.Extent{Start: m.Start, End: extent.EOF}, cut: true}
	ch.outdated = m.Hold == 0
	ch.apply = func(ob *object) error {
		ob.mu.Lock()
		ob.rec.mtime, ob.rec.ctime = attr.Time{}, attr.Time{}
		ob.mu.Unlock()
		return ob.h.Truncate(int64(m.Start))
	}
	return o.changeUnderLock(e, x, c, wanted{id: id, ext: extent.Extent{End: extent.EOF}, write: true, lock: m.Hold}, ch)
}

// damageOf lists the ledger's entries about the bytes of an object.
func (o *OST) damageOf(id fid.ObjectID, file fid.FID) (list []scrub.Entry) {
	for _, kind := range []scrub.Kind{scrub.KindChecksum, scrub.KindShort, scrub.KindMissing} {
		if entry, ok := o.ledger.Lookup(scrub.Key{Kind: kind, File: file, Object: id}); ok {
			list = append(list, entry)
		}
	}
	return list
}

// recheckObject removes those of an object's entries from the ledger that are no longer true, and reports whether one is left.
func (o *OST) recheckObject(ctx context.Context, id fid.ObjectID, file fid.FID) (damaged bool, err error) {
	for _, entry := range o.damageOf(id, file) {
		if damaged, err := o.source.Recheck(ctx, entry); damaged || err != nil {
			return true, err
		}
		o.ledger.Forget(entry.Key)
	}
	return false, nil
}
