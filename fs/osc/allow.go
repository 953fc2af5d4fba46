package osc

import (
	"context"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/base/handover"
)

// Data whose owner has a limit of space is gathered only against allowance of the OST: what was accepted cannot be refused any more.
// Without it a write goes through, and gets EDQUOT while its caller waits.

// allowTarget is how much of an owner's data is worth gathering at one OST: some full requests for each in flight.
const allowTarget = 32 << 20

// allowance is what may be gathered for one owner. All of it is guarded by OSC.mu.
type allowance struct {
	owner Owner
	// free says that the owner has no limit at this OST.
	free bool
	// left may be gathered; charged was, and is not answered.
	left, charged uint64
	// void is the epoch of the last recall: what was said under an older one counts for nothing.
	void uint64
}

// allowances of an OSC, guarded by OSC.mu.
type allowances struct {
	of map[Owner]*allowance
	// free says that no id has a limit at this OST, epoch is the newest that was heard of.
	free  bool
	epoch uint64
}

// find returns an owner's, made if there is none.
func (q *allowances) find(w Owner) *allowance {
	a := q.of[w]
	if a == nil {
		if q.of == nil {
			q.of = map[Owner]*allowance{}
		}
		a = &allowance{owner: w, free: q.free, void: q.epoch}
		q.of[w] = a
	}
	return a
}

// connected begins anew: the OST says whether there are limits at all.
func (q *allowances) connected(r *wirepb.ConnectReply) {
	q.free, q.epoch = r.QuotaFree || r.QuotaEpoch == 0, max(q.epoch, r.QuotaEpoch) // 0: it knows no quota
	for _, a := range q.of {
		a.free, a.left, a.void = q.free, 0, q.epoch
	}
}

// take charges n gathered bytes; false without allowance.
func (a *allowance) take(n uint64) (charged uint64, ok bool) {
	if a.free {
		return 0, true
	}
	if a.left < n {
		return 0, false
	}
	a.left -= n
	a.charged += n
	return n, true
}

// refund takes back the charge of bytes that were dropped unsent.
func (a *allowance) refund(n uint64) {
	n = min(n, a.charged)
	a.charged -= n
	a.left += n
}

// answered ends the charge of a write that was answered, and takes in what the answer says.
func (a *allowance) answered(n uint64, r *wirepb.ObjectReply) {
	a.charged -= min(n, a.charged)
	if r.QuotaEpoch == 0 || r.QuotaEpoch < a.void {
		return
	}
	a.free = r.QuotaFree
	if a.free {
		a.left = 0
	} else {
		a.left += r.Quota
	}
}

// want is how much more would be of use.
func (a *allowance) want() uint64 {
	if have := a.left + a.charged; !a.free && have < allowTarget {
		return allowTarget - have
	}
	return 0
}

// allowedLocked is the object's owner's allowance.
func (o *Object) allowedLocked() *allowance {
	if o.allow == nil {
		o.osc.mu.Lock()
		o.allow = o.osc.allowed.find(o.owner)
		o.osc.mu.Unlock()
	}
	return o.allow
}

// recallLimit is how long a recall waits for data to be written. The OST waits somewhat longer.
const recallLimit = 8 * time.Second

// recallQuota gives allowances back: nothing more is gathered against them, and what was is written before it returns.
func (c *OSC) recallQuota(_ *env.Env, call *rpc.Call) error {
	var m wirepb.QuotaRecall
	if err := call.Decode(&m); err != nil {
		return err
	}
	touches := func(w Owner) bool { return m.All || slices.ContainsFunc(m.Ids, w.has) }
	c.mu.Lock()
	c.allowed.epoch, c.allowed.free = max(c.allowed.epoch, m.Epoch), false
	for w, a := range c.allowed.of {
		if touches(w) {
			a.free, a.left, a.void = false, 0, max(a.void, m.Epoch)
		}
	}
	c.mu.Unlock()
	// Whoever gathers has its object among these before it takes allowance.
	ctx, cancel := context.WithTimeout(call.Context(), recallLimit)
	defer cancel()
	list := c.live.all(nil)
	kept := list[:0]
	for _, o := range list {
		o.mu.Lock()
		w := o.owner
		o.mu.Unlock()
		if touches(w) {
			o.Start(extent.Extent{End: extent.EOF})
			kept = append(kept, o)
		}
	}
	for _, o := range kept {
		if err := o.settleGathered(ctx); err != nil {
			return status.Errorf(status.TimedOut, "osc: %s: writing back what was gathered: %v", c.o.Name, err)
		}
	}
	return nil
}

// settleGathered waits until what was gathered and is queued now is answered. It waits for no write whose caller waits: that one may be
// waiting for the very allowance, and what is queued behind it is.
func (o *Object) settleGathered(ctx context.Context) error {
	seq := o.osc.lastSeq()
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.gatheredLocked(seq) {
		done := o.done.Next()
		o.mu.Unlock()
		var err error
		handover.WillWait(ctx)
		select {
		case <-done:
		case <-o.osc.life.done:
			err = o.osc.life.Err()
		case <-ctx.Done():
			err = ctx.Err()
		}
		o.mu.Lock()
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *Object) gatheredLocked(seq uint64) bool {
	for _, bl := range o.blocks {
		for _, w := range bl.writes {
			if w.seq <= seq && w.ticket == nil && !w.blocked {
				return true
			}
		}
	}
	return false
}

func (w Owner) has(id *wirepb.QuotaID) bool {
	switch id.Kind {
	case 1:
		return w.UID == id.Id
	case 2:
		return w.GID == id.Id
	case 3:
		return w.Project == id.Id
	}
	return false
}

// A write that the OST wants to see again is sent after a pause, which grows from againMin to againMax.
const (
	againMin = time.Millisecond
	againMax = 32 * time.Millisecond
)

// later queues a write again after a pause. It keeps no place among the senders meanwhile: the OST may be waiting for other writes of this
// client.
func (c *OSC) later(w *write) {
	if w.pause == 0 {
		w.firstRefused = time.Now()
	}
	c.monitor.noteNoShare(w.firstRefused)
	w.pause = min(max(2*w.pause, againMin), againMax)
	c.wg.Go(func() { // A sender calls this, so the group is not empty.
		select {
		case <-time.After(w.pause):
		case <-c.life.done:
		}
		c.push(w)
	})
}

// toComeAgain reports whether a write has to come again, since the OST asks for more of a limit first.
func (w *write) toComeAgain(err error) bool {
	return w.ticket != nil && status.Of(err) == status.Again && w.obj.osc.life.Err() == nil
}

// limited reports whether the object's owner may have a limit of space.
func (o *Object) limited() bool {
	o.mu.Lock()
	a := o.allowedLocked()
	o.mu.Unlock()
	o.osc.mu.Lock()
	defer o.osc.mu.Unlock()
	return !a.free
}

// quotaUnit is what limits of space are counted in: the host file systems' usual block.
const quotaUnit = 4 << 10

// fill writes as much of b as a limit has room for, of which n bytes are written already, and returns how many are then.
func (o *Object) fill(ctx context.Context, b []byte, off uint64, s Source, n int) int {
	s.rest = true
	for size := (len(b) - n) / 2; size >= quotaUnit && n < len(b); {
		at := off + uint64(n)
		end := (at + uint64(o.osc.piece(at, min(size, len(b)-n)))) &^ (quotaUnit - 1) // One request, as in WriteThrough.
		if end <= at {
			return n
		}
		k, err := o.through(ctx, b[n:n+int(end-at)], at, s)
		n += k
		switch {
		case err == nil:
		case status.Of(err) == status.Quota:
			size /= 2
		default:
			return n
		}
	}
	return n
}
