package cross_test

import (
	"context"
	"errors"
	"time"

	"github.com/strakefs/strake/server/internal/cross"
)

// keepConnected runs one session after the other, until MDT 0 crashes.
func (m *mdt) keepConnected(index uint32) {
	c := m.c
	for m.life.Err() == nil {
		c.pause(20 * time.Millisecond)
		to := c.mdts[index].Load()
		if to == nil || to.life.Err() != nil {
			continue
		}
		ctx, cancel := context.WithCancel(m.life)
		stop := context.AfterFunc(to.life, func() { time.AfterFunc(30*time.Millisecond, cancel) }) // A crash is noticed late.
		if errors.Is(m.coordinator.Serve(ctx, index, connection{c, index}), cross.ErrDiverged) {
			c.diverged.Store(true)
		}
		stop()
		cancel()
	}
}

// connection implements cross.Peer. Its requests overtake each other, outlive their sender, and reach later starts of the participant.
type connection struct {
	c     *cluster
	index uint32
}

func (n connection) call(ctx context.Context, request func(to *mdt) error) error {
	c := n.c
	isLost := c.draw(100) < int(c.lossPercent.Load())
	result := make(chan error, 1)
	c.tasks.Go(func() {
		c.pause(5 * time.Millisecond)
		if isLost && c.draw(2) == 0 {
			c.pause(300 * time.Millisecond)
		}
		to := c.mdts[n.index].Load()
		err := errors.Join(request(to), to.life.Err())
		c.pause(5 * time.Millisecond)
		result <- err
	})
	if isLost {
		return errors.New("the connection broke")
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n connection) Recover(ctx context.Context, s cross.Session, r cross.Recovery) error {
	return n.call(ctx, func(to *mdt) error { return to.participant.Recover(to.life, s, r) })
}

func (n connection) Prepare(ctx context.Context, s cross.Session, id cross.HoldID, part []byte) (cross.Prepared, error) {
	var prepared cross.Prepared
	err := n.call(ctx, func(to *mdt) (err error) {
		prepared, err = to.participant.Prepare(to.life, s, id, part)
		return err
	})
	if err != nil {
		return cross.Prepared{}, err
	}
	return prepared, nil
}

func (n connection) Release(ctx context.Context, s cross.Session, id cross.HoldID) error {
	return n.call(ctx, func(to *mdt) error { return to.participant.Release(to.life, s, id) })
}

func (n connection) Apply(ctx context.Context, s cross.Session, decisions []cross.Decision) error {
	return n.call(ctx, func(to *mdt) error { return to.participant.Apply(to.life, s, decisions) })
}
