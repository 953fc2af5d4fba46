package health

import (
	"testing"
	"time"
)

func TestClientIsBlamedOnlyForItsOwnTrouble(t *testing.T) {
	const now, long, brief = 1_000_000, 60_000, 2_000
	for _, c := range []struct {
		name             string
		state            string
		lostMs, servedMs int64
		blamed           bool
	}{
		{name: "cut off from a target that serves", state: "DISCONN", lostMs: long, servedMs: long, blamed: true},
		{name: "too old to say for how long", state: "DISCONN", servedMs: long, blamed: true},
		{name: "in a failover", state: "CONNECTING", lostMs: brief, servedMs: long},
		{name: "the target has just returned", state: "DISCONN", lostMs: long, servedMs: brief},
		{name: "waiting for another client's replay", state: "REPLAY", lostMs: long, servedMs: long},
	} {
		var client Client
		client.Broken = []Import{{Target: "strake-OST0000", State: c.state, LostMs: c.lostMs}}
		targets := []Target{{Name: "strake-OST0000", State: StateActive, SinceMs: now - c.servedMs}}
		cluster := Cluster{Now: time.UnixMilli(now), Targets: targets}
		found := cluster.clientsAtFault([]Client{client})
		if blamed := len(found) > 0; blamed != c.blamed {
			t.Errorf("%s: got %v, want blamed: %v", c.name, found, c.blamed)
		}
	}
}
