package rpc

import (
	"context"

	"github.com/strakefs/strake/fs/wire"
)

// arrival is a client's first connect. The target has an export from the CONNECT on, and its next recovery would wait for a client that
// left without DISCONNECT before requests flowed.
type arrival struct {
	// pending says that CONNECT was sent, and the attempt has not ended.
	pending bool
	// links are those of the first connect, until requests flow on them or they are lost.
	links *links
}

// arriving is called before a CONNECT is sent. It refuses a client's first one once Close has begun.
func (d *driver) arriving() error {
	i := d.i
	if !d.first || i.o.Kind != KindClient {
		return nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.leaving.Load() && !i.arrival.pending {
		return errClosed
	}
	i.arrival.pending = true
	return nil
}

// arrivedLocked follows each step of the driver.
func (d *driver) arrivedLocked(next action) {
	a := &d.i.arrival
	if a.pending {
		*a = arrival{links: d.ls}
		d.i.changedLocked()
	}
	if next == actFlow || a.links != d.ls {
		a.links = nil
	}
}

// disconnect ends the export, if the target can be reached. It waits for a first connect that is under way.
func (i *Import) disconnect(ctx context.Context) error {
	for {
		i.mu.Lock()
		a, full, closed, changed := i.arrival, i.full.Load(), i.state == StateClosed, i.changed
		i.mu.Unlock()
		switch {
		case closed:
			return nil
		case full != nil:
			return i.Do(ctx, &Request{Op: wire.OpDisconnect})
		case a.links != nil:
			return (&Recovery{i: i, ls: a.links}).Do(ctx, &Request{Op: wire.OpDisconnect})
		case !a.pending:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil // The target is away.
		}
	}
}
