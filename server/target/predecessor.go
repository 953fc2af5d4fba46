package target

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file finds the dead export that a new mount takes the place of. Its process has died, and nothing is gained by waiting for it.

// probeTime is how long a new mount waits to learn whether the connections of its namesakes are dead.
const probeTime = time.Second

// namesakesLocked looks at the exports of the same mount point, host and node as a new mount. It returns one that has no connection,
// which is the mount's predecessor, or else all of them. Precondition: t.mu is held.
func (t *Target) namesakesLocked(id rpc.Identity, r *wirepb.ConnectRequest) (dead *Export, connected []*Export) {
	if r.Kind != rpc.KindClient {
		return nil, nil
	}
	for x := range t.exports.all() {
		if x.Kind != rpc.KindClient || !x.ownedBy(id) || !x.namedBy(r.Peer) {
			continue
		}
		if !x.Connected() {
			return x, nil
		}
		connected = append(connected, x)
	}
	return nil, connected
}

// namedBy reports whether the export's client called itself as peer does, but for the process id.
func (x *Export) namedBy(peer []byte) bool {
	words := string(peer)
	i := strings.LastIndex(words, " (pid ")
	if i < 0 {
		return false
	}
	words = words[:i]
	return words != "" && strings.HasPrefix(x.Peer, words+" (pid ")
}

// probe pings clients, and takes the connections from those whose host resets them. A host that has crashed and rebooted has closed
// nothing, so its old connections seem alive until the target sends something on them.
func probe(ctx context.Context, exports []*Export) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	done := make(chan struct{}, len(exports))
	for _, x := range exports {
		go func() { // A send into a full socket outlasts ctx.
			x.probe(ctx)
			done <- struct{}{}
		}()
	}
	for range exports {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
}

func (x *Export) probe(ctx context.Context) {
	x.mu.Lock()
	conns := slices.Clone(x.conns)
	x.mu.Unlock()
	control := slices.IndexFunc(conns, func(c *rpc.Conn) bool { return c != nil && !c.Bulk() })
	if control < 0 {
		return
	}
	// No client serves the ping, but its refusal is a sign of life too.
	if err := conns[control].Callback(ctx, &rpc.Request{Op: wire.OpPing}); !errors.Is(err, status.NotConnected) {
		return
	}
	for _, c := range conns {
		c.Close()
		x.lose(c)
	}
}
