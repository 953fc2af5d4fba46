package rpc_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wakeup"
)

// parking is the context of a caller that may park so many times, and waits awake then.
type parking struct {
	context.Context
	times  int
	parked *atomic.Int64
}

func (p *parking) Park() wakeup.Park {
	return func(r wakeup.Reply) bool {
		p.parked.Add(1)
		for p.times--; p.times >= 0 && !r.Here() && !r.Due() && p.Err() == nil; {
			runtime.Gosched()
		}
		return p.times >= 0
	}
}

// Callers that park, that are dismissed before or after their request has left, and that do neither share a connection, which is cut once.
func TestParkedCallersGetTheirReplies(t *testing.T) {
	c := newCluster(t, "tcp")
	c.start()
	network := &cutting{Transport: c.transport}
	i := c.connect(func(o *rpc.ImportOptions) { o.Transport = network })
	var callers sync.WaitGroup
	var parked atomic.Int64
	for caller := range 4 {
		callers.Go(func() {
			for n := range 200 {
				ctx := testContext(t)
				if caller > 0 {
					ctx = &parking{ctx, n % 5, &parked}
				} else if n == 100 {
					network.cut(0)
				}
				if err := echo(ctx, i, fmt.Sprint(caller, n)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	if callers.Wait(); parked.Load() == 0 {
		t.Error("nobody has parked")
	}
}
