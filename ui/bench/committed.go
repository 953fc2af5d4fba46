package bench

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
)

// writeSliceDefault trades rounds against dilution by the fixed cost of a commit. For one thread's creates on a mount, the commit took 28 % of
// a slice of 8 ms and 16 % of one of 25 ms, and the rounds' ratios scattered alike.
const writeSliceDefault = 25 * time.Millisecond

// withCommit extends each slice of work until its changes are on the MDT's disk, so that an arm pays for its own commits. It first commits
// what was done before. With --write-slice=0 it does neither.
func (r *seedRun) withCommit(ctx context.Context, c *comparison, work func(arm int) (Rate, error)) (func(arm int) (piece, error), error) {
	if r.writeSlice == 0 {
		return r.costed(work), nil
	}
	client, err := r.simulated(ctx)
	if err != nil {
		return nil, err
	}
	return r.costed(func(arm int) (Rate, error) {
		rate, err := work(arm)
		if err != nil {
			return rate, err
		}
		began := time.Now()
		err = client.commit(ctx)
		wait := time.Since(began)
		rate.Elapsed += wait
		c.noteCommit(wait, rate.Elapsed)
		return rate, err
	}), client.commit(ctx)
}

// switchedWrites is pairing.switched for a gang that changes the file system.
func (r *seedRun) switchedWrites(ctx context.Context, c *comparison, l lever, g gang) error {
	return l.hold(ctx, func(to func(int) error) error { return r.duringWrites(ctx, c, to, g) })
}

// duringWrites runs one spell of a gang that changes the file system. In each slice to selects the arm while the workers are idle, the workers
// run, and the MDT commits. With --write-slice=0 it is pairing.during.
func (r *seedRun) duringWrites(ctx context.Context, c *comparison, to func(arm int) error, g gang) error {
	if r.writeSlice == 0 {
		return r.during(ctx, c, to, g)
	}
	if g.threads { // Else a thread that returns from the kernel waits for Go's scheduler.
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(g.workers + 2))
	}
	run, stop := g.start(ctx)
	defer stop()
	slice, err := r.withCommit(ctx, c, func(int) (Rate, error) { return run(max(r.slice, r.writeSlice)) })
	if err != nil {
		return err
	}
	err = r.rounds(c, func(arm int) (piece, error) {
		if err := to(r.effective(arm)); err != nil {
			return piece{}, err
		}
		return slice(arm)
	})
	if errors.Is(err, errNoTurns) {
		return nil
	}
	return err
}

// effective is the arm that runs in a slice of arm: with --same, always ours.
func (p *pairing) effective(arm int) int {
	if p.same {
		return armOurs
	}
	return arm
}

// start starts the gang's workers, idle. run lets them work for a time, at least one step each, and returns when all are idle again; it
// returns errNoTurns only if no worker had another error. stop ends the workers.
func (g gang) start(ctx context.Context) (run func(time.Duration) (Rate, error), stop func()) {
	type result struct {
		steps int
		err   error
	}
	var all sync.WaitGroup
	deadlines, results := make([]chan time.Time, g.workers), make(chan result, g.workers)
	for i := range deadlines {
		deadlines[i] = make(chan time.Time, 1)
		all.Go(func() {
			if g.threads {
				runtime.LockOSThread()
			}
			n := 0
			for deadline := range deadlines[i] {
				var r result
				for ; r.err == nil && (r.steps == 0 || time.Now().Before(deadline)); r.steps++ {
					if r.err = g.step(i, n); r.err == nil {
						r.err = ctx.Err()
					}
					n++
				}
				results <- r
			}
		})
	}
	run = func(length time.Duration) (rate Rate, err error) {
		began := time.Now()
		for _, d := range deadlines {
			d <- began.Add(length)
		}
		for range deadlines {
			r := <-results
			rate.Count += int64(r.steps)
			if r.err != nil && (err == nil || errors.Is(err, errNoTurns)) {
				err = r.err
			}
		}
		rate.Elapsed = time.Since(began)
		return rate, err
	}
	return run, func() {
		for _, d := range deadlines {
			close(d)
		}
		all.Wait()
	}
}
