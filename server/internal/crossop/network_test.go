package crossop

import (
	"context"
	"time"

	"github.com/strakefs/strake/server/internal/cross"
	"github.com/strakefs/strake/server/internal/mdd"
)

// read is Coordinator.Read.
func (c *cluster) read(_ context.Context, key mdd.Key) ([]byte, error) {
	c.pause(time.Millisecond)
	return c.mdts[key.FID.MDT()].Load().Read(key)
}

// keepConnected runs one session after the other, until MDT 0 crashes.
func (c *cluster) keepConnected(first *mdt, index uint32) {
	for first.Core.Life.Err() == nil {
		c.pause(20 * time.Millisecond)
		to := c.mdts[index].Load()
		ctx, cancel := context.WithCancel(first.Core.Life)
		stop := context.AfterFunc(to.Core.Life, cancel)
		if err := first.coordinator.Protocol.Serve(ctx, index, slowPeer{to.participant, c}); first.Core.Life.Err() == nil && to.Core.Life.Err() == nil {
			c.t.Errorf("the session with MDT %d has ended without a crash: %v", index, err)
			first.end()
		}
		stop()
		cancel()
	}
}

// slowPeer delays the requests of operations. Lost requests are the subject of package cross's tests.
type slowPeer struct {
	cross.Peer
	c *cluster
}

func (p slowPeer) Prepare(ctx context.Context, s cross.Session, id cross.HoldID, part []byte) (cross.Prepared, error) {
	p.c.pause(5 * time.Millisecond)
	defer p.c.pause(5 * time.Millisecond)
	return p.Peer.Prepare(ctx, s, id, part)
}

func (p slowPeer) Apply(ctx context.Context, s cross.Session, decisions []cross.Decision) error {
	p.c.pause(10 * time.Millisecond)
	defer p.c.pause(5 * time.Millisecond)
	return p.Peer.Apply(ctx, s, decisions)
}
