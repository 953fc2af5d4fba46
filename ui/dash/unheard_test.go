package dash

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// TestClientThatLeftBeforeTheLeadMovedIsNotBlamed: the new MGS knows nothing of a good-bye that went to the old one.
func TestClientThatLeftBeforeTheLeadMovedIsNotBlamed(t *testing.T) {
	c := newCluster(nil)
	began := time.Now()
	client := report{Roles: []string{"client"}}
	c.all["old"] = &neighbour{said: began, report: report{Home: true}}
	c.all["left"] = &neighbour{said: began, report: client}
	c.all["killed"] = &neighbour{said: began, gone: true, report: client}
	c.forgetSilentLocked(began)

	moved := began.Add(time.Second)
	delete(c.all, "old")
	c.all["new"] = &neighbour{said: moved, report: report{Home: true}}
	c.forgetSilentLocked(moved)
	if c.all["left"] == nil {
		t.Error("a client is forgotten before it could report to the new MGS")
	}

	c.all["cut off"] = &neighbour{said: moved.Add(time.Second), heard: moved.Add(time.Second), report: client}
	c.all["early"] = &neighbour{said: began, heard: moved.Add(time.Second), report: client} // It told the new MGS before the move was noticed.
	c.forgetSilentLocked(moved.Add(2 * maxSilence))
	want := []string{"cut off", "early", "killed", "new"}
	if got := slices.Sorted(maps.Keys(c.all)); !slices.Equal(got, want) {
		t.Errorf("the processes are %v, want %v", got, want)
	}
}
