package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server/internal/heal"
	"github.com/strakefs/strake/server/osp"
	"golang.org/x/sync/errgroup"
)

// movesAhead is how many files a drain or a rebalance has queued at a time: enough to keep all workers busy.
const movesAhead = 512

// Moved is the outcome of a drain or a rebalance.
type Moved struct {
	Files, Bytes uint64
	// Left counts the files that could not be moved, and Why is the reason for one of them.
	Left uint64
	Why  error
}

// balancer runs drains and rebalances. It chooses the objects that leave, and their files' jobs move them.
type balancer struct {
	files   *heal.Files
	objects *osp.Set
	osts    *ostTable
	queue   *jobQueue
	copier  *copier
	// survey is that of the poller.
	survey func() (*view, map[layout.OSTIndex]uint64)

	mu    sync.Mutex
	moves map[string]*progress // by redundancy.Move.Target; guarded by mu
}

// addStatus enters the campaigns that are running, and takes their OSTs out of HalfDrained.
func (bl *balancer) addStatus(s *redundancy.Status) {
	bl.mu.Lock()
	defer bl.mu.Unlock()
	s.HalfDrained = slices.DeleteFunc(s.HalfDrained, func(name string) bool { return bl.moves[name] != nil })
	for _, name := range slices.Sorted(maps.Keys(bl.moves)) {
		s.Moves = append(s.Moves, redundancy.Move{Target: name, Progress: bl.moves[name].read()})
	}
}

// campaign is one drain or rebalance.
type campaign struct {
	balancer *balancer
	name     string
	progress progress
	commands errgroup.Group

	mu    sync.Mutex
	moved Moved // guarded by mu
}

// newCampaign enters a campaign into Status.Moves, until its end.
func (bl *balancer) newCampaign(name string) *campaign {
	c := &campaign{balancer: bl, name: name}
	c.progress.began = time.Now()
	c.commands.SetLimit(movesAhead)
	bl.mu.Lock()
	defer bl.mu.Unlock()
	bl.moves[name] = &c.progress
	return c
}

func (c *campaign) end() Moved {
	_ = c.commands.Wait() // Their errors are in c.moved.
	c.balancer.mu.Lock()
	defer c.balancer.mu.Unlock()
	delete(c.balancer.moves, c.name)
	return c.moved
}

// start queues a move, once there is room. undo is called if it fails.
func (c *campaign) start(ctx context.Context, f fid.FID, o departures, bytes uint64, undo func()) {
	c.commands.Go(func() error {
		m := &moveCommand{departures: o, progress: &c.progress, bytesLeft: bytes, done: make(chan struct{})}
		err := c.balancer.queue.move(ctx, f, m)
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

// drain implements Healer.Drain.
func (bl *balancer) drain(ctx context.Context, ost layout.OSTIndex, name string) (Moved, error) {
	if err := bl.osts.awaitRecovery(ctx); err != nil {
		return Moved{}, err
	}
	bl.survey()
	each := func(fn func(f fid.FID, o departures, bytes uint64)) error {
		return bl.files.ScanOSTs(ctx, []layout.OSTIndex{ost}, func(file *heal.File) bool {
			o, bytes := departures{}, uint64(0)
			for s := range stripesAndShardsOf(&file.Layout) {
				for _, c := range s.copies {
					if c.OST == ost {
						o[c.Stripe] = nil
						bytes = bytes + s.bytes(file)
					}
				}
			}
			if len(o) > 0 {
				fn(file.FID, o, bytes)
			}
			return true
		})
	}
	c := bl.newCampaign(name)
	err := each(func(_ fid.FID, _ departures, bytes uint64) { c.progress.add(1, int64(bytes)) })
	if err == nil {
		err = each(func(f fid.FID, o departures, bytes uint64) { c.start(ctx, f, o, bytes, func() {}) })
	}
	return c.end(), cmp.Or(err, ctx.Err())
}
