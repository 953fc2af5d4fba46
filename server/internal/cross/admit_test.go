package cross_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/strakefs/strake/fs/status"
)

// crowd starts many operations that share no key, so that only their participants make them take turns.
func (c *cluster) crowd(ctx context.Context, all *errgroup.Group, at places) {
	first := c.mdts[0].Load()
	for range 300 {
		op := first.operation("op", at)
		op.Keys = nil
		all.Go(func() error { return first.coordinator.Do(ctx, op) })
	}
}

func TestBusyParticipantRefusesNothing(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		var all errgroup.Group
		c.crowd(t.Context(), &all, places{1: 0})
		c.crowd(t.Context(), &all, places{2: 0})
		c.must(all.Wait())
		settle()
		c.checkRecovered()
	})
}

func TestOperationOfTwoBusyParticipantsGetsItsTurn(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		first := c.mdts[0].Load()
		ctx, stop := context.WithCancel(t.Context())
		var all errgroup.Group
		for i := range uint32(200) {
			op := first.operation("op", places{1 + i%2: 0})
			op.Keys = nil
			op.Decide = func(map[uint32][]byte) ([]byte, error) { return nil, status.Exist }
			all.Go(func() error {
				for ctx.Err() == nil {
					if err := first.coordinator.Do(ctx, op); errors.Is(err, status.Again) {
						return err
					}
				}
				return nil
			})
		}
		time.Sleep(time.Second)
		limited, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		err := c.do(limited, "both", places{1: 1, 2: 1})
		stop()
		c.must(errors.Join(err, all.Wait()))
		settle()
	})
}

func TestOperationsThatWaitForAStuckParticipantDelayNoOthers(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *cluster) {
		var all errgroup.Group
		c.must(c.mdts[2].Load().use(0, func(string) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			c.crowd(ctx, &all, places{2: 0})
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			c.must(c.do(t.Context(), "other", places{0: 0, 1: 0}))
			if took := time.Since(began); took > time.Second {
				t.Errorf("an operation of other MDTs has taken %v", took)
			}
			if err := all.Wait(); !errors.Is(err, status.Again) {
				t.Errorf("the first error of the waiting operations: %v, want %v", err, status.Again)
			}
		}))
		settle()
		c.checkRecovered()
	})
}
