package fs

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fusefs"
	"github.com/strakefs/strake/internal/client/session"
	"github.com/strakefs/strake/internal/mountpoint"
	"github.com/strakefs/strake/internal/takeover"
)

// This file passes a mount from one process to the next: see package takeover.

// Kept is what a supervisor has to hold of a mount that was made with Options.Kernel.Keep.
func (m *Mount) Kept() takeover.Kept {
	kept := m.kernel.Kept()
	kept.Name = m.name
	return kept
}

// Number is that of the options.
func (m *Mount) Number() int { return m.o.Number }

// Away fails if one of the mount's targets does not answer, and names those.
func (m *Mount) Away() error { return m.session.Away() }

// LiftLimits keeps rate limits from delaying the mount's reads and writes until restore is called.
func (m *Mount) LiftLimits() (restore func()) { return m.session.LiftLimits() }

// Lighten shortens the pause of a Freeze, within ctx.
func (m *Mount) Lighten(ctx context.Context) { m.session.Lighten(ctx) }

// Freeze holds the applications' calls and settles the client, within ctx. Calls that run have patience to end. Thaw or Leave must follow.
func (m *Mount) Freeze(ctx context.Context, patience time.Duration) error {
	if m.unmounted() {
		return m.session.Settle(ctx)
	}
	return m.kernel.Freeze(ctx, patience, m.session.Settle)
}

// Thaw lets the applications go on.
func (m *Mount) Thaw() { m.kernel.Thaw() }

func (m *Mount) unmounted() bool {
	select {
	case <-m.Done():
		return true
	default:
		return false
	}
}

// Leave ends this process's part in a frozen mount, within ctx. It returns nil for one that was unmounted.
func (m *Mount) Leave(ctx context.Context) *takeover.Mount {
	defer m.releaseName()
	if m.unmounted() {
		_ = m.session.Close(ctx) // It has nothing left to lose.
		return nil
	}
	kernel, opens := m.kernel.Leave()
	state := &takeover.Mount{Kernel: kernel, Opens: client.Takeover{Client: m.session.Files().Client}.Export(opens)}
	state.Session = m.session.Leave(ctx)
	return state
}

// Reach reports whether a mount with these options would reach the MDT. It leaves nothing behind.
func Reach(ctx context.Context, o Options) error {
	o.Answer = nil
	return session.Reach(ctx, o.sessionOptions(o.Kernel.Dir+" (check)"))
}

// Successor is a mount that another process has made, and that this one does not serve yet. After an error the process has to end.
type Successor struct {
	kept   takeover.Kept
	kernel *fusefs.Successor
	// state is nil after a crash.
	state *takeover.Mount
	mount *Mount
	opens client.Opens
}

// Inherit begins to take a mount over. state is nil after a crash, and the kernel's caches are emptied then. The result is nil if the mount has ended.
func Inherit(ctx context.Context, kept takeover.Kept, state *takeover.Mount, log *slog.Logger) (*Successor, error) {
	kernel, err := fusefs.Inherit(kept, log)
	if err == nil && state == nil && !kernel.Gone() {
		err = kernel.Recover(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", kept.Place, err)
	}
	if state == nil && kernel.Gone() {
		return nil, nil
	}
	return &Successor{kept: kept, kernel: kernel, state: state}, nil
}

// forever is a successor's Options.Timeout: its applications wait for the servers, as those of its predecessor would have.
const forever = 100 * 365 * 24 * time.Hour

// Connect connects to the servers, and waits for them until ctx ends.
func (n *Successor) Connect(ctx context.Context, o Options) (err error) {
	o.Timeout = forever
	m := &Mount{o: o, name: n.kept.Name, releaseName: mountpoint.Reclaim(o.FSName, n.kept.Name)}
	if n.state == nil {
		m.session, err = session.Connect(ctx, o.sessionOptions(m.name))
	} else {
		m.session, n.opens, err = session.Resume(ctx, o.sessionOptions(m.name), n.state)
	}
	if err != nil {
		return fmt.Errorf("mount %s: %w", n.kept.Place, err)
	}
	n.mount = m
	return nil
}

// Serve follows Connect, and lets the applications go on.
func (n *Successor) Serve(ctx context.Context) *Mount {
	m := n.mount
	if n.state == nil {
		m.kernel = n.kernel.Reopen(ctx, m.kernelOptions())
	} else {
		m.kernel = n.kernel.Resume(m.kernelOptions(), n.opens, &n.state.Kernel)
	}
	return m
}
