package fair

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPacerBoundsRequestsInFlight(t *testing.T) {
	for _, c := range []struct {
		name        string
		flows, want int
	}{
		{name: "one flow", flows: 1, want: 1},
		{name: "many flows", flows: 10, want: pacedSlots},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var p Pacer
				var entered atomic.Int32
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				for i := range 5 * c.flows {
					flow := Flow{User: uint64(i % c.flows)}
					p.Note(flow, true)
					go func() {
						if p.Enter(ctx, p.Lane(flow)) == nil {
							entered.Add(1)
						}
					}()
				}
				synctest.Wait()
				if n := int(entered.Load()); n != c.want {
					t.Errorf("%d requests in flight, want %d", n, c.want)
				}
				if p.Lane(Flow{User: 99}) != nil {
					t.Error("a flow without a limit is paced")
				}
			})
		})
	}
}

func TestPacingEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pacer
		p.Note(Flow{}, true)
		for i := range pacedReplies {
			if !p.Active() {
				t.Fatalf("not paced after %d replies under the limit", i)
			}
			p.Note(Flow{}, false)
		}
		if p.Active() {
			t.Error("paced although under the limit")
		}
		p.Note(Flow{}, true)
		time.Sleep(2 * pacedIdle)
		if p.Lane(Flow{User: 1}) != nil || p.Active() {
			t.Error("an idle flow stays paced")
		}
	})
}
