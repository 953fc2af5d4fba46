package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const (
	// firstPatience is how long a range waits for its holds at first. Meanwhile it takes up a thread, and keeps clients
	// from the copies that it has already. The time doubles with each of holdTries.
	firstPatience = 250 * time.Millisecond
	holdTries     = 5
	// recallTime is how long it then waits for the busy copy alone, for each try that is left. holdTries of them
	// outlast the default lock_timeout.
	recallTime = 5 * time.Second
)

var (
	errChanged = errors.New("its layout has changed meanwhile")
	errBusy    = errors.New("a client does not give its lock back")
	errUpset   = errors.New("has restarted or evicted a client meanwhile")
)

// missingError says that a copy's object does not exist.
type missingError struct {
	object layout.Stripe
	ost    string
}

func (e missingError) Error() string {
	return fmt.Sprintf("%s has lost object %v", e.ost, e.object.Object)
}

// member is a copy that takes part in a pass.
type member struct {
	layout.Copy
	link   *link
	object *wirepb.Object
	// epoch is the OST's when the pass first held the object.
	epoch atomic.Pointer[epoch]
}

// heal sends a request about the member's object, and fails if the reply voids the pass.
func (m *member) heal(request *wirepb.HealRequest) (*wirepb.HealReply, error) {
	return m.healWith(request, new(rpc.Request))
}

// healWith is heal with the bulk of r.
func (m *member) healWith(request *wirepb.HealRequest, r *rpc.Request) (*wirepb.HealReply, error) {
	request.Object = m.object
	reply, now, err := m.link.healWith(request, r)
	switch {
	case err != nil || reply.Waiting:
		return reply, err
	case reply.Missing:
		return nil, missingError{m.Stripe, m.link.Name()}
	case !m.epoch.CompareAndSwap(nil, &now) && *m.epoch.Load() != now:
		return nil, fmt.Errorf("%s %w", m.link.Name(), errUpset)
	}
	return reply, nil
}

// hold is a range of a member that is locked. state is the object at the grant.
type hold struct {
	*member
	number uint64
	state  *wirepb.HealReply
}

// take waits for a hold until a deadline. Whatever the result, release follows.
func (p *pass) take(ctx context.Context, m *member, r *heldRange, deadline time.Time) (h hold, err error) {
	h = hold{member: m, number: p.copier.holds.Add(1)}
	request := &wirepb.HealRequest{
		Verb: wirepb.HealRequest_HOLD, Hold: h.number, Start: r.start, End: r.start + rangeBytes, Write: p.writes(m),
	}
	request.Share = r.direct && inSync(m.Copy)
	if r.whole {
		request.End = extent.EOF
		request.Fence = p.fence
		request.Uid = p.file.UID
		request.Gid = p.file.GID
		request.Project = p.file.ProjID
		// An older leader would never mark it complete.
		if p.kind == passCopy && !inSync(m.Copy) && p.copier.storesPositions() {
			request.Placement = p.placement()
		}
	}
	for {
		if h.state, err = m.heal(request); err != nil || !h.state.Waiting {
			return h, err
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return h, cmp.Or(ctx.Err(), fmt.Errorf("%s: %w", m.link.Name(), errBusy))
		}
	}
}

func (h hold) release() {
	// After an error the hold has ended with its connection, or ends in time.
	_, _, _ = h.link.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_RELEASE, Hold: h.number})
}

// withRange calls fn with a thread, and with r held on all members. It calls fn again if a hold has ended too early.
func (p *pass) withRange(ctx context.Context, r *heldRange, fn func(*heldRange) error) (err error) {
	retries := holdTries
	if r.whole { // No work is lost yet, and other files may be waiting for the worker.
		retries = min(retries, p.patience)
	}
	for try := range holdTries {
		var last *member
		switch last, err = p.tryRange(ctx, r, firstPatience<<try, fn); {
		case errors.Is(err, errBusy):
			if try >= retries {
				return err
			}
			// No thread is taken again before the client has given way. The files of a dead client would occupy all
			// threads until its eviction.
			h, err := p.take(ctx, last, r, time.Now().Add(time.Duration(retries-try)*recallTime))
			h.release()
			if err != nil {
				return err
			}
		case !errors.Is(err, status.BadHandle):
			return err
		}
	}
	return err
}

// tryRange is one try of withRange. It returns the member that it could not hold.
func (p *pass) tryRange(
	ctx context.Context, r *heldRange, patience time.Duration, fn func(*heldRange) error,
) (_ *member, err error) {
	osts := make([]layout.OSTIndex, len(p.members))
	for i, m := range p.members {
		osts[i] = m.OST
	}
	small := r.start == 0 && p.file.SizeValid && p.file.Size <= smallBytes
	t, err := p.pace.acquire(ctx, threadRequest{
		osts: osts, atMDS: !r.direct, urgent: p.copier.jobs.writerWaitsFor(p.file.FID), small: small,
	})
	if err != nil {
		return nil, err
	}
	var worked time.Duration
	defer func() { p.pace.release(t, time.Now().Add(-worked), r.copied) }()
	r.holds = make([]hold, len(p.members))
	r.copied = 0
	deadline := time.Now().Add(patience)
	// Clients lock copies in the order of their OSTs too. Any other order could deadlock with them.
	byOST := slices.SortedFunc(slices.Values(p.members), func(a, b *member) int { return cmp.Compare(a.OST, b.OST) })
	for _, m := range byOST {
		h, err := p.take(ctx, m, r, deadline)
		defer h.release()
		if err != nil {
			return m, err
		}
		r.holds[slices.Index(p.members, m)] = h
	}
	// After all holds are granted: a copy may have failed while the pass waited for them.
	if r.file, err = p.copier.files.File(p.file.FID); err != nil {
		return nil, err
	}
	if !p.valid(&r.file.Layout) {
		return nil, errChanged
	}
	began := time.Now()
	err = fn(r)
	worked = time.Since(began)
	return nil, err
}

// holdWhole runs fn with all of one member held. fence is 0, or the layout fence that the object gets first.
func (p *pass) holdWhole(ctx context.Context, m *member, fence uint32, fn func(hold) error) error {
	one := &pass{
		copier: p.copier, kind: passRepair, pace: p.copier.express, file: p.file, fence: fence, members: []*member{m},
		patience: holdTries,
	}
	return one.withRange(ctx, &heldRange{whole: true}, func(r *heldRange) error { return fn(r.holds[0]) })
}

// recheck takes m off its OST's list of damaged files, if it is sound.
func (m *member) recheck() error {
	state, err := m.heal(&wirepb.HealRequest{Verb: wirepb.HealRequest_RECHECK})
	if err == nil && state.Damaged {
		return fmt.Errorf("%s: %w", m.link.Name(), errDamaged)
	}
	return err
}

// read returns length bytes of the member's object, with zeros behind its end. The OST takes the lock.
func (m *member) read(offset, length uint64) ([]byte, error) {
	data := make([]byte, length)
	body := &wirepb.ReadRequest{Object: m.object, Offset: offset, Length: uint32(length)}
	return data, m.link.do(&rpc.Request{Op: wire.OpRead, Into: data, Body: body})
}
