package lov_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/wakeup"
)

// parkCounter is the context of a request that can park.
type parkCounter struct {
	context.Context
	count atomic.Int32
}

func (p *parkCounter) Park() wakeup.Park {
	return func(wakeup.Reply) bool {
		p.count.Add(1)
		return false
	}
}

// Several stripes are read by several goroutines, which must not switch their caller's coroutine.
func TestOnlyAReadOfOneStripeParks(t *testing.T) {
	f := newWorld(t, worldOptions{osts: 2, grant: 1 << 30}).open(t, 2, stripe)
	mustWrite(t, f, make([]byte, 2*stripe), 0, true)
	for off, want := range map[uint64]int32{0: 1, stripe - 1: 0} {
		ctx := &parkCounter{Context: bg}
		n, err := f.Read(ctx, make([]byte, 2), off, &lov.How{Direct: true})
		if got := ctx.count.Load(); n != 2 || err != nil || got != want {
			t.Errorf("read at %d: %d bytes, %v; parked %d times, want %d", off, n, err, got, want)
		}
	}
}
