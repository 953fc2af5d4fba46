package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/heal"
	"golang.org/x/sync/errgroup"
)

// movesAhead is how many files a drain or a rebalance has ordered at a time: enough to keep all workers busy.
const movesAhead = 512

// moveOrder is an order and whoever waits for it. bytesLeft and err are guarded by Healer.mu until done is closed.
type moveOrder struct {
	order     order
	progress  *progress
	bytesLeft uint64
	done      chan struct{}
	err       error
}

func (j *job) endMove(err error) {
	if m := j.move; m != nil {
		j.move, m.err = nil, err
		close(m.done)
	}
}

// Moved is the outcome of a drain or a rebalance.
type Moved struct {
	Files, Bytes uint64
	// Left counts the files that could not be moved, and Why is the reason for one of them.
	Left uint64
	Why  error
}

// campaign is one drain or rebalance.
type campaign struct {
	h        *Healer
	name     string
	progress progress
	orders   errgroup.Group

	mu    sync.Mutex
	moved Moved // guarded by mu
}

// newCampaign enters a campaign into Status.Moves, until its end.
func (h *Healer) newCampaign(name string) *campaign {
	c := &campaign{h: h, name: name}
	c.progress.began = time.Now()
	c.orders.SetLimit(movesAhead)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.moves[name] = &c.progress
	return c
}

func (c *campaign) end() Moved {
	_ = c.orders.Wait() // Their errors are in c.moved.
	c.h.mu.Lock()
	defer c.h.mu.Unlock()
	delete(c.h.moves, c.name)
	return c.moved
}

// start orders a move, once there is room. undo is called if it fails.
func (c *campaign) start(ctx context.Context, f fid.FID, o order, bytes uint64, undo func()) {
	c.orders.Go(func() error {
		m := &moveOrder{order: o, progress: &c.progress, bytesLeft: bytes, done: make(chan struct{})}
		err := c.h.move(ctx, f, m)
		c.progress.finish(1, m.bytesLeft)
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil {
			c.moved.Files++
			c.moved.Bytes += bytes
			return nil
		}
		undo()
		if ctx.Err() == nil {
			c.moved.Left++
			c.moved.Why = fmt.Errorf("%v: %w", f, err)
		}
		return nil
	})
}

// move gives a file's job an order, and waits until the objects have left or cannot.
func (h *Healer) move(ctx context.Context, f fid.FID, m *moveOrder) error {
	for current := (*moveOrder)(nil); current != m; { // A job has one order at a time.
		h.consider(f, func(j *job) {
			if j.move == nil && ctx.Err() == nil {
				j.move, j.retry[stepCopy], j.retry[stepReconstruct] = m, backoff{}, backoff{}
			}
			current = cmp.Or(j.move, m)
		})
		select {
		case <-current.done:
		case <-ctx.Done():
			h.consider(f, func(j *job) {
				if j.move == m {
					j.endMove(nil)
					if j.cancel != nil {
						j.cancel()
					}
				}
			})
			return ctx.Err()
		}
	}
	file, err := h.o.Files.File(f)
	if errors.Is(err, heal.ErrGone) {
		return nil
	} else if err != nil {
		return err
	}
	x := situation{view: h.view.Load(), order: m.order}
	for s := range stripesAndShardsOf(&file.Layout) {
		if slices.ContainsFunc(s.copies, x.leaving) {
			return cmp.Or(m.err, x.obstacle(s))
		}
	}
	return nil
}

// obstacle says why a stripe that needs a new copy has no transfer.
func (v *view) obstacle(s stripe) error {
	if s.component.Coded() && v.isReadable(s.component) {
		return errNoPlace
	}
	if len(v.sources(s)) == 0 {
		return errors.New("each OST with a copy in sync is down, in recovery, or too old for mirrors")
	}
	return errNoPlace
}

// survey asks the OSTs that are up for their state, so that the view that it returns knows those that have just connected.
func (h *Healer) survey() (*view, map[layout.OSTIndex]uint64) {
	used := map[layout.OSTIndex]uint64{}
	for ost := range h.refresh().osts {
		if state, err := h.link(ost).fetchState(); err == nil {
			used[ost] = state.ObjectBytes
		}
	}
	return h.view.Load(), used
}

// Drain moves all objects off an OST, as far as it can. Those of an OST that is down are made from other copies.
// Precondition: the OST takes no new objects, and no other Drain of it runs.
func (h *Healer) Drain(ctx context.Context, ost layout.OSTIndex, name string) (Moved, error) {
	if err := h.awaitRecovery(ctx); err != nil {
		return Moved{}, err
	}
	h.survey()
	each := func(fn func(f fid.FID, o order, bytes uint64)) error {
		return h.o.Files.ScanOSTs(ctx, []layout.OSTIndex{ost}, func(file *heal.File) bool {
			o, bytes := order{}, uint64(0)
			for s := range stripesAndShardsOf(&file.Layout) {
				for _, c := range s.copies {
					if c.OST == ost {
						o[c.Stripe], bytes = nil, bytes+s.bytes(file)
					}
				}
			}
			if len(o) > 0 {
				fn(file.FID, o, bytes)
			}
			return true
		})
	}
	c := h.newCampaign(name)
	err := each(func(_ fid.FID, _ order, bytes uint64) { c.progress.add(1, int64(bytes)) })
	if err == nil {
		err = each(func(f fid.FID, o order, bytes uint64) { c.start(ctx, f, o, bytes, func() {}) })
	}
	return c.end(), cmp.Or(err, ctx.Err())
}
