package writeback

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const (
	// refusalAge is for how long the MDT's refusal is believed.
	refusalAge = time.Second
	// warnEvery bounds how often refusals are logged.
	warnEvery = 10 * time.Second
	// termsMax bounds the terms that are remembered.
	termsMax = wire.AllowancesMax / 2
)

// termsKey is what terms are asked for. As an error it says that they are missing.
type termsKey struct {
	template          string
	uid, gid, project uint32
}

func (termsKey) Error() string { return "writeback: no terms" }

func (k termsKey) owner() *wirepb.QuotaOwner {
	return &wirepb.QuotaOwner{Uid: k.uid, Gid: k.gid, Project: k.project}
}

// terms is the MDT's reply for one key, if epoch is the present one.
type terms struct {
	*wirepb.DelegateReply
	epoch   uint64
	refused time.Time
}

// rights is what the MDT has delegated to the mount.
type rights struct {
	// tickets has the delegated sequences. next is the number of the next new inode, if that lies in the sequence inUse.
	tickets map[fid.Seq]uint64
	inUse   fid.Seq
	next    uint64
	// spare is a sequence that is not delegated yet, 0 for none. refused is when the MDT has last refused either step.
	spare   fid.Seq
	refused time.Time
	// floor is the highest that a recall was told.
	floor uint64
	// making has the directories that ordinary requests are making or leasing, and that no recall has named.
	making map[uint64]bool
	// leased has those with exclusive leases, until their recall. One that was released for another reason may still have held files.
	leased map[uint64]bool
	// terms keeps those of earlier epochs while the log may rely on their reservations.
	terms map[termsKey]*terms
	// epoch grows when all terms end, evictions when the sequences do.
	epoch, evictions uint64
	// behind is when the last recall needed more time, zero if it did not. Nothing new is deferred then, or it might never catch up.
	behind time.Time
	// asking says that a request for a sequence or for terms is on its way.
	asking bool
	// reason is the last refusal that was logged, at the time warned.
	reason string
	warned time.Time
}

// termsFor returns the terms for the owner in a.
func (r *rights) termsFor(template string, a *attr.Attr) (*terms, error) {
	key := termsKey{template, a.UID, a.GID, a.ProjID}
	switch t := r.terms[key]; {
	case t != nil && t.DelegateReply != nil && t.epoch == r.epoch:
		return t, nil
	case t != nil && t.epoch == r.epoch && time.Since(t.refused) < refusalAge, time.Since(r.behind) < refusalAge:
		return nil, errNotDeferred
	}
	return nil, key
}

// newFID takes the next FID.
func (r *rights) newFID() (fid.FID, error) {
	f := fid.FromIno(r.next)
	switch {
	case f.Seq == r.inUse:
		r.next++
		return f, nil
	case time.Since(r.refused) < refusalAge:
		return f, errNotDeferred
	}
	return f, errNoFID
}

// askLocked sends a request for rights. A refusal is logged, and is no error.
func (c *Cache) askLocked(ctx context.Context, q *rpc.Request) (granted bool, err error) {
	r := &c.rights
	err = c.askingLocked(func() error { return c.requestLocked(ctx, q) })
	switch kind := status.Of(err); {
	case err == nil || ctx.Err() != nil || kind == status.TimedOut:
		return err == nil, err
	case kind == status.Stale:
		r.spare = 0
	case c.o.UntilClose: // Nobody has asked for it, and refusals are normal.
	case r.reason != err.Error() && time.Since(r.warned) > warnEvery:
		r.reason = err.Error()
		r.warned = time.Now()
		c.o.Log.Warn("write-back is refused, so these changes are sent one by one", "reason", err)
	}
	return false, nil
}

// drainLocked empties the log. No change is added meanwhile, for want of terms.
func (c *Cache) drainLocked(ctx context.Context) error {
	c.rights.epoch++
	return c.askingLocked(func() error { return c.flushLocked(ctx, c.log.last) })
}

// askingLocked runs wait, while others who lack rights wait too.
func (c *Cache) askingLocked(wait func() error) error {
	c.rights.asking = true
	err := wait()
	c.rights.asking = false
	c.progress.Broadcast()
	return err
}

// askSequenceLocked takes the next step towards a new delegated sequence.
func (c *Cache) askSequenceLocked(ctx context.Context) error {
	if err := c.drainLocked(ctx); err != nil { // The MDT may forget the sequence before.
		return err
	}
	var fresh wirepb.SeqReply
	var delegated wirepb.DelegateReply
	r, seq, evictions := &c.rights, c.rights.spare, c.rights.evictions
	q := &rpc.Request{Op: wire.OpSeq, Reply: &fresh}
	if seq != 0 {
		q = &rpc.Request{Op: wire.OpDelegate, Body: &wirepb.DelegateRequest{Seqs: []uint64{uint64(seq)}}, Reply: &delegated}
	}
	q.Answered = func(*rpc.Request) { // before a recovery could miss the delegation
		c.mu.Lock()
		defer c.mu.Unlock()
		if evictions != r.evictions {
			return
		}
		r.spare = fid.Seq(fresh.First)
		if seq != 0 {
			r.tickets[seq] = delegated.Ticket
			r.inUse = seq
			r.next = max(r.next, fid.FID{Seq: seq, OID: 1}.Ino())
		}
	}
	granted, err := c.askLocked(ctx, q)
	if !granted && err == nil {
		r.refused = time.Now()
	}
	return err
}

// askTermsLocked asks for terms. A recall that comes meanwhile ends them.
func (c *Cache) askTermsLocked(ctx context.Context, key termsKey) error {
	r := &c.rights
	if len(r.terms) >= termsMax {
		if err := c.drainLocked(ctx); err != nil {
			return err
		}
		clear(r.terms)
	}
	t, reply := &terms{epoch: r.epoch}, &wirepb.DelegateReply{}
	r.terms[key] = t
	q := &wirepb.DelegateRequest{Owners: []*wirepb.QuotaOwner{key.owner()}, Template: []byte(key.template)}
	granted, err := c.askLocked(ctx, &rpc.Request{Op: wire.OpDelegate, Body: q, Reply: reply})
	if granted {
		t.DelegateReply = reply
	} else if err == nil {
		t.refused = time.Now()
	}
	return err
}

// Restore hands the delegations back to an MDT that was started again, before that serves any other client. It is for rpc.ImportOptions.Restore.
func (c *Cache) Restore(ctx context.Context, v *rpc.Recovery) error {
	c.mu.Lock()
	r := &c.rights
	r.epoch++
	q := &wirepb.DelegateRequest{Restore: true, Floor: r.floor, Dirs: slices.Sorted(maps.Keys(r.leased))}
	for _, seq := range slices.Sorted(maps.Keys(r.tickets)) {
		ticket := r.tickets[seq]
		if c.o.SeqTicket != nil {
			ticket = c.o.SeqTicket(seq, ticket)
		}
		q.Seqs = append(q.Seqs, uint64(seq))
		q.Tickets = append(q.Tickets, ticket)
	}
	for key := range r.terms {
		if c.log.len() > 0 {
			q.Owners = append(q.Owners, key.owner())
		}
	}
	c.mu.Unlock()
	if len(q.Seqs)+len(q.Dirs) == 0 {
		return nil
	}
	var reply wirepb.DelegateReply
	err := v.Do(ctx, &rpc.Request{Op: wire.OpDelegate, Body: q, Reply: &reply})
	lostLeases := err == nil && int(reply.RestoredDirs) < len(q.Dirs)
	if kind := status.Of(err); kind == status.Again || kind == status.NotSupport || lostLeases {
		c.Evicted()
		return nil
	}
	return err
}
