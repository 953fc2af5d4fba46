package osp

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/incarnation"
	"github.com/strakefs/strake/store"
)

// ErrOutdated is wrapped by the error of an MDT whose data directory is an older copy, or one of two that run.
var ErrOutdated error = outdatedError{}

type outdatedError struct{}

func (outdatedError) Error() string { return "this data directory is not the current one of its MDT" }

// ExitCode is the status after which the systemd units do not start the process again.
func (outdatedError) ExitCode() int { return 3 }

// ErrInodesDamaged is wrapped by the error of a Proving.Withdraw that could not read all inodes.
var ErrInodesDamaged = errors.New("the OST stays out of use until the MDT's damaged files are removed, or strake check --repair has run")

// Proving is what a Set needs to check its OSTs and its MDT against each other: see package incarnation.
type Proving struct {
	// Enabled reports whether the device may take positions. It must not wait.
	Enabled func() bool
	// Withdraw takes all out of use that an outdated OST may lack, and returns when that is on disk.
	Withdraw func(ctx context.Context, r Rollback) error
	// FurtherMDTs, which may be nil, lists the indexes of the MDTs besides MDT 0. An outdated OST waits for the Withdraw of each. It must not wait.
	FurtherMDTs func() []uint32
	// RemovedMDTs, which may be nil, returns ProveRequest.RemovedMdts. It must not wait.
	RemovedMDTs func() uint64
	// Refused is called when an OST has shown that this unreplicated MDT must stop. The error wraps ErrOutdated.
	Refused func(error)
	// Host is the MDT's, as in Location.
	Host string
	// Confirm makes a round trip to another host that knows how far the MDT has come.
	Confirm func(context.Context) error
}

// Rollback is an OST that runs on an outdated directory.
type Rollback struct {
	OST layout.OSTIndex
	// Baseline is the MDT's transno up to which the directory has all file data, or 0.
	Baseline store.Transno
	// Current asks another OST whether it has an object, and would serve it. It is false for an OST that is down or outdated.
	Current func(ctx context.Context, object layout.Stripe) bool
	// Refuse makes the OST refuse objects that no layout can do without.
	Refuse func(ctx context.Context, objects []*wirepb.OutdatedObject) error
}

// proofState is what the MDT has learnt from one OST's replies.
type proofState struct {
	// proves says that the OST knows incarnations. outdated says that its directory is.
	proves, outdated atomic.Bool
	challenge        atomic.Pointer[wirepb.Position]
	wake             chan struct{}
	begun            atomic.Bool // proveLoop has passed its wait for the verdicts
}

// proveEvery is how often positions are exchanged and stored.
const proveEvery = time.Second

// rescanEvery is the pause between two scans of all inodes for an outdated OST, while some inodes are damaged.
const rescanEvery = 10 * time.Second

// StoresPositions reports whether every replica has a version that knows positions and placements.
func (s *Set) StoresPositions() bool { return s.o.Proving != nil && s.o.Proving.Enabled() }

// startProving reads the positions, and keeps storing them until the set closes.
func (s *Set) startProving() (err error) {
	if s.o.Proving == nil {
		return nil
	}
	s.positions, err = loadPositions(s.o.Device, s.o.Tables.Incarnations)
	if err != nil {
		return err
	}
	if ost := s.positions.outdatedBy; ost != "" {
		return errLaterMDT(ost)
	}
	s.done.Go(func() {
		tick := time.NewTicker(proveEvery)
		defer tick.Stop()
		for {
			select {
			case <-s.ctx.Done():
				return
			case <-tick.C:
			}
			if s.complete.Load() { // The MDT has read its replay point by then.
				_ = s.savePositions(s.ctx) // A device that has stopped says so itself.
			}
		}
	})
	return nil
}

func (s *Set) savePositions(ctx context.Context) error {
	if !s.StoresPositions() {
		return nil
	}
	return s.positions.save(ctx)
}

func errLaterMDT(ost string) error {
	return fmt.Errorf("%w: %s has seen a later state. Start the current directory, or join its replicas with an empty one. "+
		"If no later state is left, run strake restore DIR --data NEWDIR", ErrOutdated, ost)
}

// proof returns the proof for the next CONNECT.
func (o *OSP) proof() *wirepb.Proof {
	if o.set.positions == nil {
		return nil
	}
	return o.set.positions.proof(o.index, incarnation.FromWire(o.proofs.challenge.Load()), o.set.keeps())
}

// checkVerdict returns an error if the OST's verdict on the proof forbids the connection.
func (o *OSP) checkVerdict(r *wirepb.ConnectReply) error {
	s := o.set
	if s.positions == nil {
		return nil
	}
	switch r.Verdict {
	case wirepb.ConnectReply_CHALLENGE:
		o.proofs.challenge.Store(r.Challenge)
		return status.Errorf(status.Again, "%s asks whether %s is current", o.name, s.o.Name)
	case wirepb.ConnectReply_MDT_OUTDATED, wirepb.ConnectReply_MDT_DUPLICATE:
		return status.Errorf(status.Stale, "%v", o.giveWay(r.Verdict))
	case wirepb.ConnectReply_NONE: // Before its epoch is believed.
		if err := s.CheckUnproven(o.index); err != nil {
			return err
		}
	}
	o.proofs.proves.Store(r.Verdict != wirepb.ConnectReply_NONE)
	o.proofs.outdated.Store(r.Verdict == wirepb.ConnectReply_OST_OUTDATED)
	return nil
}

// CheckUnproven returns an error if an OST of a version without incarnations must not serve under an index. A data directory is never
// downgraded, so it stems from before the upgrade if the OST has stated a position since.
func (s *Set) CheckUnproven(ost layout.OSTIndex) error {
	if s.positions == nil {
		return nil
	}
	if _, at := s.positions.committed(ost); at.IsZero() {
		return nil
	}
	return status.Errorf(status.Refused, "%s was put back to a state from before its upgrade: upgrade strake on its OSS again", TargetName(s.o.FSName, ost))
}

// IsSuperseded reports whether a directory with a history is an outdated copy of an OST whose current directory has not been given up.
func (s *Set) IsSuperseded(ost layout.OSTIndex, history []*wirepb.Position) bool {
	if o := s.find(ost); s.positions == nil || (o != nil && o.Deactivated()) {
		return false
	}
	_, at := s.positions.committed(ost)
	return !incarnation.HistoryFromWire(history).Contains(at)
}

// giveWay stops this MDT, which the OST has refused, and returns why.
func (o *OSP) giveWay(verdict wirepb.ConnectReply_Verdict) error {
	s := o.set
	s.contradicted.Store(true)
	why := errLaterMDT(o.name)
	if verdict == wirepb.ConnectReply_MDT_DUPLICATE {
		why = fmt.Errorf("%w: %s serves another copy of it that is running. Never run two copies of one directory", ErrOutdated, o.name)
	}
	if !s.alone() {
		s.o.Superseded(o.name) // A deposed leader meets its successor's position too, so the group decides.
		return why
	}
	if s.refused.Swap(true) {
		return why
	}
	if verdict == wirepb.ConnectReply_MDT_OUTDATED {
		_ = s.positions.saveOutdated(s.ctx, o.name) // Otherwise the next start finds out as this one has.
	}
	s.o.Proving.Refused(why)
	return why
}

// AwaitConfirmed waits until the OSTs have had the chance to refuse this MDT. It returns false if one has, or if ctx ends.
// One OST is enough for a group, which cannot stem from the snapshot of a single host, so that a failover waits for no dead OST.
func (s *Set) AwaitConfirmed(ctx context.Context) bool { return s.awaitOSTs(ctx, !s.alone()) }

func (s *Set) awaitOSTs(ctx context.Context, oneIsEnough bool) bool {
	for !s.refused.Load() {
		if s.positions == nil || s.confirmed.Load() {
			return true
		}
		changed := s.watch()
		complete := s.complete.Load() // Read first, so that the count is of all OSTs.
		accepted, awaited := s.countVerdicts()
		if complete && awaited == 0 {
			s.confirmed.Store(true)
			continue
		}
		if accepted > 0 && oneIsEnough {
			return true
		}
		select {
		case <-changed:
		case <-time.After(firstContact / 10):
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// countVerdicts counts the OSTs that have accepted this MDT, and those that have not and are still within firstContact.
func (s *Set) countVerdicts() (accepted, awaited int) {
	for _, o := range s.list() {
		if o.currentFence().accepted {
			accepted++
		} else if time.Since(o.entered) < firstContact {
			awaited++
		}
	}
	return accepted, awaited
}

// Configured tells that all OSTs of the first configuration have been entered.
func (s *Set) Configured() {
	s.complete.Store(true)
	s.notify()
}

// MayBeServed reports whether an OST replies at its known addresses, or has not had the time to.
func (s *Set) MayBeServed(ost layout.OSTIndex) bool {
	if !s.complete.Load() {
		return true
	}
	o := s.find(ost)
	return o != nil && (o.Status().Up || o.awaited())
}

// proveLoop exchanges positions with the OST, and admits each of its incarnations.
func (o *OSP) proveLoop() {
	if !o.passes(o.set.mayProve) { // An MDT that is refused leaves its position with no OST.
		return
	}
	o.proofs.begun.Store(true)
	for o.awaitProve() {
		if !o.mayProve() {
			continue
		}
		err := o.prove(o.ctx)
		if err != nil && o.ctx.Err() == nil && o.proofs.outdated.Load() {
			o.set.o.Log.Warn("looking for what an outdated OST lacks", "ost", o.name, "err", err)
		}
		if errors.Is(err, ErrInodesDamaged) {
			o.pause(rescanEvery)
		}
	}
}

// prove makes one exchange, and asks for the next at once if the OST waits for that.
func (o *OSP) prove(ctx context.Context) error {
	positions := o.set.positions
	mdt, stored := positions.committed(o.index)
	reply, err := o.sendProve(ctx, &wirepb.ProveRequest{Mdt: mdt.Wire(), Ost: stored.Wire()})
	if err != nil {
		return err
	}
	outdated := reply.Rollback != 0
	wasOutdated := o.proofs.outdated.Swap(outdated)
	if wasOutdated != outdated {
		wake(o.createWake)
		wake(o.logWake)
		o.set.notify()
	}
	if outdated { // Its position is not stored, so that the MDT's successor finds it outdated too.
		return o.clearRollback(ctx, reply)
	}
	positions.see(o.index, incarnation.FromWire(reply.Ost))
	if reply.Ost.GetIncarnation() == stored.Incarnation && !wasOutdated {
		return nil
	}
	err = positions.save(ctx)
	if err == nil {
		wake(o.proofs.wake)
	}
	return err
}

// SavePosition fetches the OST's position, and returns when the MDT has it on disk. A rollback to an earlier state is noticed from then on.
// It saves nothing if the OST has restarted since the last exchange, is outdated or is too old for positions, or if the MDT stores none yet.
func (o *OSP) SavePosition(ctx context.Context) error {
	if !o.mayProve() {
		return nil
	}
	reply, err := o.sendProve(ctx, &wirepb.ProveRequest{})
	if err != nil {
		return err
	}
	if reply.Rollback != 0 || !o.set.positions.advance(o.index, incarnation.FromWire(reply.Ost)) {
		return nil
	}
	return o.set.positions.saveOf(ctx, o.index)
}

// seeLastPosition notes a position outside proveLoop. It admits nothing: the incarnation must be the stored one, and current.
func (o *OSP) seeLastPosition(at incarnation.Position) {
	if o.set.positions == nil || o.proofs.outdated.Load() {
		return
	}
	if _, stored := o.set.positions.committed(o.index); stored.Incarnation == at.Incarnation && stored.Committed < at.Committed {
		o.set.positions.see(o.index, at)
	}
}

// saveLastPositions fetches and stores the OSTs' positions before the MDT stops. Without that, a snapshot of an OST from after the
// last exchange would pass for current.
func (s *Set) saveLastPositions(ctx context.Context) {
	if s.positions == nil || !s.confirmed.Load() || s.refused.Load() || s.o.Device.Err() != nil || !s.StoresPositions() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, disconnectTime)
	defer cancel()
	var asking sync.WaitGroup
	for _, o := range s.list() {
		if !o.proofs.proves.Load() || !o.Status().Up {
			continue
		}
		asking.Go(func() {
			if reply, err := o.sendProve(ctx, &wirepb.ProveRequest{}); err == nil && reply.Rollback == 0 {
				o.seeLastPosition(incarnation.FromWire(reply.Ost))
			}
		})
	}
	asking.Wait()
	saving, cancelSaving := context.WithTimeout(context.WithoutCancel(ctx), disconnectTime)
	defer cancelSaving()
	_ = s.positions.save(saving) // What is published but late is committed when the device closes.
}

func (o *OSP) sendProve(ctx context.Context, m *wirepb.ProveRequest) (*wirepb.ProveReply, error) {
	if removed := o.set.o.Proving.RemovedMDTs; removed != nil {
		m.RemovedMdts = removed()
	}
	reply := &wirepb.ProveReply{}
	return reply, o.do(ctx, &rpc.Request{Op: wire.OpProve, Body: m, Reply: reply})
}

// clearRollback takes all out of use that the OST may lack, and then lets it serve the rest. While the OST waits for other MDTs, each
// exchange repeats only the second step.
func (o *OSP) clearRollback(ctx context.Context, found *wirepb.ProveReply) error {
	if !found.Cleared {
		if err := o.withdraw(ctx, found); err != nil {
			return err
		}
	}
	request := &wirepb.ProveRequest{Rollback: found.Rollback, Cleared: true}
	if further := o.set.o.Proving.FurtherMDTs; further != nil {
		request.FurtherMdts = further()
		_, request.Restored = o.set.Restored()
	}
	reply, err := o.sendProve(ctx, request)
	if err == nil && reply.Rollback == 0 {
		wake(o.proofs.wake)
	}
	return err
}

// withdraw takes this MDT's objects out of use that an outdated OST may lack.
func (o *OSP) withdraw(ctx context.Context, found *wirepb.ProveReply) error {
	select {
	case <-o.set.recovered: // Replays still change files.
	case <-ctx.Done():
		return ctx.Err()
	}
	refuse := func(ctx context.Context, objects []*wirepb.OutdatedObject) error {
		_, err := o.sendProve(ctx, &wirepb.ProveRequest{Rollback: found.Rollback, Outdated: objects})
		return err
	}
	rollback := Rollback{OST: o.index, Baseline: store.Transno(found.Baseline), Current: o.set.hasCurrent, Refuse: refuse}
	if err := o.set.o.Proving.Withdraw(ctx, rollback); err != nil {
		return err
	}
	o.doubt()
	return o.confirm(ctx) // before new files take objects that the directory lacks
}

// currentWait bounds the wait of hasCurrent for an OST that is in recovery, or has just fallen silent.
const currentWait = time.Minute

// hasCurrent is Rollback.Current.
func (s *Set) hasCurrent(ctx context.Context, object layout.Stripe) bool {
	ctx, cancel := context.WithTimeout(ctx, currentWait)
	defer cancel()
	request := &wirepb.HealRequest{Verb: wirepb.HealRequest_STAT, Object: &wirepb.Object{Group: object.Object.Group, Id: object.Object.ID}}
	for o := s.find(object.OST); o != nil && o.Status().Up && ctx.Err() == nil; o.pause(retryEvery) {
		var reply wirepb.HealReply
		err := o.Do(ctx, &rpc.Request{Op: wire.OpHeal, Body: request, Reply: &reply})
		if status.Of(err) != status.Again {
			return err == nil && !reply.Missing
		}
	}
	return false
}

func (o *OSP) mayProve() bool {
	return o.proofs.proves.Load() && o.set.StoresPositions() && !o.set.refused.Load()
}

// passes waits until gate is closed. It returns false if an OST has refused this MDT by then, or if the OST's loops end.
func (o *OSP) passes(gate <-chan struct{}) bool {
	select {
	case <-gate:
		return !o.set.refused.Load()
	case <-o.ctx.Done():
		return false
	}
}
