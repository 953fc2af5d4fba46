package mdop

import (
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

func TestProducerIsRecognized(t *testing.T) {
	almost := slices.Repeat([]time.Duration{producerGap}, producerWaits-1)
	for name, x := range map[string]struct {
		gaps   []time.Duration // before each wait
		credit int32
	}{
		"too few waits":         {almost, 0},
		"enough in a row":       {slices.Concat(almost, almost[:1]), producerCredit},
		"a pause":               {slices.Concat(almost, []time.Duration{producerGap + 1}), 0},
		"enough after a pause":  {slices.Concat(almost, []time.Duration{time.Hour}, almost), producerCredit},
		"credit is not hoarded": {slices.Repeat(almost, 10), producerCredit},
	} {
		var p producer
		now := time.Unix(1, 0)
		for _, gap := range x.gaps {
			now = now.Add(gap)
			p.waitedFor(now)
		}
		if credit := p.credit.Load(); credit != x.credit {
			t.Errorf("%s: credit %d, want %d", name, credit, x.credit)
		}
	}
}

// hastenCounter is a device that commits nothing, and counts how often it is asked to.
type hastenCounter struct {
	store.Device
	last  store.Transno
	count int
}

func (d *hastenCounter) Committed() store.Transno { return 0 }
func (d *hastenCounter) Last() store.Transno      { return d.last }
func (d *hastenCounter) Hasten(store.Transno)     { d.count++ }

// TestProducerCredit: commits are started ahead only while somebody uses them.
func TestProducerCredit(t *testing.T) {
	const id, otherID = 1, 2
	dev := &hastenCounter{}
	s := &Sharing{dev: dev, Stats: SharingStats{Foreseen: stats.NewRegistry().Counter("mdt.foreseen", "Commits.")}}
	finish := func(what string, client uint64, files, commits int) {
		t.Helper()
		dev.count = 0
		for range files {
			dev.last++
			s.Finished(client, dev.last)
		}
		if dev.count != commits {
			t.Errorf("%s: %d commits for %d files, want %d", what, dev.count, files, commits)
		}
	}
	s.producerOf(id).credit.Store(producerCredit)
	finish("no producer", otherID, 1, 0)
	for range 2 * producerCredit {
		finish("consumed", id, 1, 1)
		s.consumed(record.Stamp{Client: id, Transno: dev.last}, false)
	}
	finish("in vain", id, 2*producerCredit, producerCredit)
}
