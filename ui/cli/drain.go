package cli

import (
	"fmt"
	"os"

	"github.com/strakefs/strake/internal/mountpoint"
)

// drainer is a Node whose mounts may hold deferred changes.
type drainer interface {
	Drain(guard mountpoint.Guard)
}

// drainNotice is how often a stop that waits for deferred changes tells systemd so.
const drainNotice = stopLimit / 2

// drain waits until the servers have stored the node's deferred changes. Applications take those for done, so no time limit may discard them: only
// a second signal does, and the error is errForced then.
func (r *runner) drain(node Node, sig os.Signal) error {
	d, ok := node.(drainer)
	if !ok {
		return nil
	}
	guard := guardAfter(r.cfg, sig)
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		d.Drain(guard)
	}()
	defer every(drainNotice, r.askForTime)()
	select {
	case <-drained:
		return nil
	case <-r.signals:
		detachMounts(r.mounts, guard, r.log)
		return errForced
	}
}

// askForTime keeps systemd from killing the process before the next notice, or in the bounded rest of the stop.
func (r *runner) askForTime() {
	const message = "EXTEND_TIMEOUT_USEC=%d\nSTATUS=stopping: waiting until the servers have the deferred changes; a second SIGTERM discards them"
	r.notify(fmt.Sprintf(message, (drainNotice + 2*stopLimit).Microseconds()))
}
