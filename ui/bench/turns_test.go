package bench

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"
)

// clockwork is work whose speed depends on the way.
type clockwork struct {
	way   int
	speed []int64 // operations a piece
	done  int64
	looks int
	seen  []int // the ways in the order of their pieces
}

func (c *clockwork) turns(length time.Duration) turns {
	return turns{ways: len(c.speed), length: length, random: rand.New(rand.NewPCG(1, 1)),
		to: func(w int) error { c.way = w; c.seen = append(c.seen, w); return nil },
		look: func() (piece, error) {
			if c.looks++; c.looks%2 == 0 {
				c.done += c.speed[c.way]
			}
			return piece{count: c.done, cpu: time.Duration(c.done)}, nil
		}}
}

func TestTurns(t *testing.T) {
	c := &clockwork{speed: []int64{3, 5}}
	over := make(chan struct{})
	sums, err := c.turns(2*pieceTime).during(t.Context(), func() error { <-over; return nil }, func() { close(over) })
	if err != nil || len(sums) != 2 || sums[0].count != 6 || sums[1].count != 10 || sums[1].cpu != 10 || sums[0].elapsed < 2*pieceTime {
		t.Errorf("%+v, %v", sums, err)
	}
	if len(c.seen) != 4 || c.seen[0] == c.seen[1] || c.seen[2] == c.seen[3] {
		t.Errorf("turns %v", c.seen)
	}
	bad := errors.New("bad")
	c = &clockwork{speed: []int64{0, 0}}
	if _, err := c.turns(time.Hour).during(t.Context(), func() error { return bad }, func() {}); !errors.Is(err, bad) || !errors.Is(err, errNoTurns) {
		t.Errorf("work that failed at once: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.turns(time.Hour).run(ctx, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("given up: %v", err)
	}
}
