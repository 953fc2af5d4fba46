package rpc

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/internal/handover"
)

// This file connects an import with ImportOptions.OnDemand when it is used.

// phase says whether an import wants a connection.
type phase uint32

const (
	// phaseActive: the driver runs, or the import waits for Connect.
	phaseActive phase = iota
	// phaseWaking: a use has started the driver, whose first try has not ended.
	phaseWaking
	// phaseIdle: there is no driver, no connection and no export.
	phaseIdle
)

// demand is the state of an import on demand.
type demand struct {
	phase atomic.Uint32 // changed under Import.mu
}

func (d *demand) is(p phase) bool { return d.phase.Load() == uint32(p) }

func (d *demand) set(p phase) { d.phase.Store(uint32(p)) }

// Idle reports whether the import has no connection because nothing needs one.
func (i *Import) Idle() bool { return i.demand.is(phaseIdle) }

// Untried reports whether the state says nothing about the target yet: the import is idle, or a use has caused a connect that is under way.
func (i *Import) Untried() bool { return !i.demand.is(phaseActive) }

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
