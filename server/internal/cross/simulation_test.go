package cross_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/internal/cross"
	"github.com/strakefs/strake/store"
)

var seeds = flag.Uint64("seeds", 40, "how many seeds TestOperationsAreAtomicUnderFaults runs")

// attempt is a cross operation as its caller has seen it.
type attempt struct {
	name                    string
	at                      places
	published, acknowledged bool
}

// TestOperationsAreAtomicUnderFaults runs cross and local operations while requests are lost and MDTs crash. A seed does
// not fix the order of goroutines.
func TestOperationsAreAtomicUnderFaults(t *testing.T) {
	acknowledged := uint64(0)
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCluster(t, seed, func(_ *testing.T, c *cluster) {
				attempts := c.runWithFaults()
				for _, a := range attempts {
					c.checkAtomic(a)
					if a.acknowledged {
						acknowledged++
					}
				}
				c.checkRecovered()
			})
		})
	}
	if acknowledged == 0 {
		t.Error("no operation has succeeded")
	}
	t.Logf("%d operations have succeeded", acknowledged)
}

func (c *cluster) runWithFaults() []attempt {
	const callers, each = 3, 20
	c.lossPercent.Store(int32(c.draw(12)))
	attempts := make([]attempt, callers*each)
	var clients sync.WaitGroup
	for caller := range callers {
		clients.Go(func() {
			for i := caller; i < len(attempts); i += callers {
				c.pause(60 * time.Millisecond)
				attempts[i] = c.attempt(fmt.Sprint("op", i))
			}
		})
		clients.Go(func() {
			for range 2 * each {
				c.changeLocally()
			}
		})
	}
	for range c.draw(16) {
		c.pause(200 * time.Millisecond)
		victim := uint32(c.draw(mdtCount))
		c.crash(victim)
		c.pause(10 * time.Millisecond)
		c.start(victim)
	}
	clients.Wait()
	c.lossPercent.Store(0)
	settle()
	return attempts
}

func (c *cluster) attempt(name string) attempt {
	a := attempt{name: name, at: places{}}
	for participants := 2 + c.draw(mdtCount-1); len(a.at) < participants; {
		a.at[uint32(c.draw(mdtCount))] = byte(c.draw(recordCount))
	}
	first := c.mdts[0].Load()
	op := first.operation(name, a.at)
	op.Publish = func(rider cross.Rider) (store.Transno, error) {
		a.published = true
		return first.publish(rider)
	}
	ctx, cancel := context.WithTimeout(first.life, time.Duration(c.draw(400))*time.Millisecond)
	defer cancel()
	a.acknowledged = first.coordinator.Do(ctx, op) == nil
	if a.acknowledged {
		c.want(name, a.at, 1) // At once: a read waits for the decision.
	}
	return a
}

// changeLocally waits for no commit, and sometimes keeps its lock for longer than the coordinator's first patience.
func (c *cluster) changeLocally() {
	c.pause(40 * time.Millisecond)
	m, record := c.mdts[c.draw(mdtCount)].Load(), byte(c.draw(recordCount))
	_ = m.use(record, func(value string) { // A crash may cost the change.
		if c.draw(4) == 0 {
			c.pause(120 * time.Millisecond)
		}
		_, _ = m.publish(func(tx *store.Tx) { tx.Put(tableRecords, []byte{record}, []byte(value+" local")) })
	})
}

func (c *cluster) checkAtomic(a attempt) {
	counts := c.counts(a.name, a.at)
	isWhole := slices.Equal(counts, slices.Repeat([]int{1}, len(a.at)))
	isAbsent := slices.Equal(counts, make([]int, len(a.at)))
	isRight := (isWhole && a.published) || (isAbsent && !a.acknowledged)
	if !isRight {
		c.t.Fatalf("%+v is in its records %v times", a, counts)
	}
}

// checkRecovered checks that operations work again, and that no decision is left.
func (c *cluster) checkRecovered() {
	for record := range byte(recordCount) {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		c.must(c.do(ctx, "last", places{0: record, 1: record, 2: record}))
		cancel()
	}
	settle()
	c.must(c.mdts[0].Load().Scan(env.New(), tableCross, []byte("d"), []byte("e"), func(key, _ []byte) bool {
		c.t.Errorf("the decision %x is left", key)
		return true
	}))
	if c.diverged.Load() {
		c.t.Error("a participant has diverged")
	}
}
