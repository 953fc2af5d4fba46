package osc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A call that needs all OSTs of a silent server must not wait for one verdict after the other.
func TestOSTsOfOneServerAreExaminedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var neighbours []*OSC
		for _, frozen := range []bool{true, false} {
			ost := new(freezing)
			ost.frozen.Store(frozen)
			neighbours = append(neighbours, New(Options{Import: ost}))
		}
		ost := new(freezing)
		ost.frozen.Store(true)
		first := New(Options{Import: ost, Neighbours: func() []*OSC { return neighbours }})
		wait := first.await(context.Background(), nil, ToRead, nil)
		time.Sleep(slowAfter + downAfterSilence + 4*probeEvery)
		if silent, sound := neighbours[0].Health(), neighbours[1].Health(); silent != Down || sound != Healthy {
			t.Errorf("the silent neighbour has health %d and the sound one %d, want %d and %d", silent, sound, Down, Healthy)
		}
		first.monitor.noteNoShare(time.Now().Add(-downAfterNoShare))
		time.Sleep(3 * probeEvery)
		if got := neighbours[1].Health(); got != Down {
			t.Errorf("the neighbour of an OST without quota has health %d, want %d", got, Down)
		}
		wait.End()
		for _, c := range append(neighbours, first) {
			if err := c.Close(context.Background()); err != nil {
				t.Error(err)
			}
		}
	})
}
