package bench

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// pieceTime is how long one way runs before the next takes over: long beside the switch, short beside what makes one run of the same work a
// tenth faster than the next one for all of its length, such as where the host has put which process.
const pieceTime = 25 * time.Millisecond

// piece is what was done while one way ran.
type piece struct {
	count        int64 // operations
	elapsed, cpu time.Duration
}

func (p piece) rate() float64 { return Rate{Count: p.count, Elapsed: p.elapsed}.PerSecond() }

// cpuPerOp is in seconds.
func (p piece) cpuPerOp() float64 { return p.cpu.Seconds() / float64(max(p.count, 1)) }

// turns lets ways take turns while one run of work goes on, so that whatever is peculiar to the run is the same for all.
type turns struct {
	ways   int
	length time.Duration // of each way, in all
	random *rand.Rand
	to     func(way int) error // switches
	look   func() (piece, error)
}

// meter is a turns.look that reads a workload's count of operations, and the CPU time of some processes.
func meter(done func() int64, charged []*process) func() (piece, error) {
	return func() (piece, error) {
		cpu, err := cpuOf(charged)
		return piece{count: done(), cpu: cpu}, err
	}
}

// errNoTurns is work that has ended before every way had its turn.
var errNoTurns = errors.New("bench: the work ended too early to compare")

// during lets work begin, runs the turns, and lets it end.
func (t turns) during(ctx context.Context, work func() error, end func()) ([]piece, error) {
	ended := make(chan struct{})
	var failed error
	go func() {
		defer close(ended)
		failed = work()
	}()
	sums, err := t.run(ctx, ended)
	end()
	<-ended
	return sums, errors.Join(failed, err)
}

// run begins with the work under way, and returns what was done in each way, added up: something in every one, if that takes longer than it
// should. It ends before its time when ended is closed; a piece that was not finished then does not count.
func (t turns) run(ctx context.Context, ended <-chan struct{}) ([]piece, error) {
	sums := make([]piece, t.ways)
	length := min(pieceTime, t.length)
	least := int((t.length + length - 1) / length)
	needsMore := func(done int) bool { return done < least || t.whole(sums) != nil }
	err := schedule{order: shuffled(t.ways, t.random), while: needsMore}.run(func(_, way int) error {
		p, err := t.piece(ctx, way, length, ended)
		sums[way] = sums[way].plus(p)
		return err
	})
	if err != nil && !errors.Is(err, errNoTurns) {
		return nil, err
	}
	return sums, t.whole(sums)
}

// whole refuses sums in which nothing was done in some way.
func (t turns) whole(sums []piece) error {
	for _, p := range sums {
		if p.count == 0 {
			return errNoTurns
		}
	}
	return nil
}

// piece lets one way run for length.
func (t turns) piece(ctx context.Context, way int, length time.Duration, ended <-chan struct{}) (piece, error) {
	if err := t.to(way); err != nil {
		return piece{}, err
	}
	before, err := t.look()
	if err != nil {
		return piece{}, err
	}
	began := time.Now()
	select {
	case <-time.After(length):
	case <-ended:
		return piece{}, errNoTurns
	case <-ctx.Done():
		return piece{}, ctx.Err()
	}
	after, err := t.look()
	return piece{after.count - before.count, time.Since(began), after.cpu - before.cpu}, err
}
