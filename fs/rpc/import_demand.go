package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/internal/base/handover"
)

// This file connects an import with ImportOptions.OnDemand when it is used, and disconnects it when its owner says so.
//
// Invariant: from the start of Suspend to its end no request is sent but DISCONNECT. A request counts itself and then reads the phase, and
// Suspend sets the phase and then reads the count, so one of them sees the other.

// phase says whether an import wants a connection.
type phase uint32

const (
	// phaseActive: the driver runs, or the import waits for Connect.
	phaseActive phase = iota
	// phaseWaking: a use has started the driver, whose first try has not ended.
	phaseWaking
	// phaseIdle: there is no driver, no connection and no export.
	phaseIdle
	// phaseChecking: Suspend decides, and new requests wait.
	phaseChecking
	// phaseLeaving: Suspend disconnects, and new requests wait. The driver neither connects nor publishes its state.
	phaseLeaving
)

// demand is the state of an import on demand.
type demand struct {
	phase atomic.Uint32 // changed under Import.mu
	// begun and ended count the calls of Do.
	begun, ended atomic.Uint64
}

func (d *demand) is(p phase) bool { return d.phase.Load() == uint32(p) }

func (d *demand) set(p phase) { d.phase.Store(uint32(p)) }

// Idle reports whether the import has no connection because nothing needs one.
func (i *Import) Idle() bool { return i.demand.is(phaseIdle) }

// Untried reports whether the state says nothing about the target yet: the import is idle or about to be, or a use has caused a connect that is under way.
func (i *Import) Untried() bool {
	p := phase(i.demand.phase.Load())
	return p != phaseActive && p != phaseChecking
}

// Wake connects an idle import, as a request would. It does not wait.
func (i *Import) Wake() { i.leaveIdle(phaseWaking) }

// Start is Wake for a caller that wants the connection for its own sake. The import does not count as Untried meanwhile.
func (i *Import) Start() { i.leaveIdle(phaseActive) }

func (i *Import) leaveIdle(next phase) {
	if !i.Idle() {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.Idle() && i.state != StateClosed {
		i.startLocked()
		i.demand.set(next)
	}
}

// startLocked has the driver connect now, and starts it if none runs.
func (i *Import) startLocked() {
	if i.cancel == nil {
		run, cancel := context.WithCancel(context.Background())
		i.cancel = cancel
		i.driver.Go(func() { newDriver(i).run(run) })
	}
	if i.Idle() {
		i.demand.set(phaseActive)
	}
	i.refusal = nil
	i.want.connect = true
	handover.Wake(i.kick)
}

// triedLocked follows each state that the driver publishes.
func (i *Import) triedLocked(s State) {
	if i.demand.is(phaseWaking) && s != StateConnecting && s != StateRecover {
		i.demand.set(phaseActive)
	}
}

// becomeIdleLocked enters StateIdle. Precondition: no driver runs.
func (i *Import) becomeIdleLocked() {
	i.demand.set(phaseIdle)
	i.state = StateIdle
	i.history.add(time.Now(), StateIdle)
}

// Requests counts the requests of an import on demand, but for its own pings.
func (i *Import) Requests() uint64 { return i.demand.begun.Load() }

// beginRequest waits for the end of a Suspend, and connects an idle import. Even after an error the caller counts the request as ended.
func (i *Import) beginRequest(ctx context.Context) error {
	i.demand.begun.Add(1)
	for !i.demand.is(phaseActive) {
		i.mu.Lock()
		p, changed := phase(i.demand.phase.Load()), i.changed
		i.mu.Unlock()
		if p != phaseChecking && p != phaseLeaving {
			i.Wake()
			return nil
		}
		if err := handover.Await(ctx, changed); err != nil {
			return err
		}
	}
	return nil
}

// Holder has state at the target that an import's export protects. Its methods wait for no request.
type Holder interface {
	// HoldsNothing reports whether the export can end without a loss: there is no lock, and no change that is not committed.
	HoldsNothing() bool
	// Disconnected is called when the export has ended, before any new connect.
	Disconnected()
}

// Suspend ends the export and the connections of an import on demand, and reports whether it has. It does so only if the import is connected
// and active, Requests is still requests, all of these have returned, and h holds nothing. It waits for up to disconnectTimeout, or until ctx ends.
func (i *Import) Suspend(ctx context.Context, requests uint64, h Holder) bool {
	if !i.o.OnDemand || !i.Active() || !i.changePhase(phaseActive, phaseChecking) {
		return false
	}
	d := &i.demand
	unused := d.begun.Load() == requests && d.ended.Load() == requests
	if !unused || !h.HoldsNothing() || !i.changePhase(phaseChecking, phaseLeaving) {
		i.mu.Lock()
		defer i.mu.Unlock()
		d.set(phaseActive)
		i.changedLocked()
		return false
	}
	bye, cancel := context.WithTimeout(ctx, disconnectTimeout)
	defer cancel()
	_ = i.Do(bye, &Request{Op: wire.OpDisconnect}) // An export that stays is joined by the next connect, or evicted in time.
	i.mu.Lock()
	i.cancel()
	i.mu.Unlock()
	i.driver.Wait()
	h.Disconnected()

	i.mu.Lock()
	defer i.mu.Unlock()
	i.cancel = nil
	i.arrival = arrival{}
	i.lastErr = nil
	if i.state == StateClosed {
		d.set(phaseActive)
	} else {
		i.becomeIdleLocked()
	}
	i.changedLocked()
	return true
}

// changePhase changes the phase from one to another if requests flow and Close has not begun.
func (i *Import) changePhase(from, to phase) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.demand.is(from) || i.state != StateFull || i.full.Load() == nil || i.leaving.Load() {
		return false
	}
	i.demand.set(to)
	return true
}

// leaves reports whether a connection that ends is not made again.
func (i *Import) leaves() bool { return i.leaving.Load() || i.demand.is(phaseLeaving) }
