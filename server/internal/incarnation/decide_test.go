package incarnation

import (
	"testing"

	"github.com/strakefs/strake/fs/wire/wirepb"
)

func TestContains(t *testing.T) {
	h := History{Ends: map[uint64]uint64{7: 150, 8: 900}, Floor: 100}
	for _, c := range []struct {
		name string
		seen Position
		want bool
	}{
		{"nothing seen", Position{}, true},
		{"the end of an incarnation", Position{7, 150}, true},
		{"a snapshot of a running target, however far it has come since", Position{7, 151}, false},
		{"a snapshot from before a start", Position{9, 200}, false},
		{"below the floor", Position{9, 99}, true},
	} {
		if got := h.Contains(c.seen); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestDecide(t *testing.T) {
	at := Position{Incarnation: 5, Committed: 50}
	group := MDT{Position: at, Replicated: true}
	reached := &wirepb.Proof{Reached: []*wirepb.Position{at.Wire()}}
	missed := &wirepb.Proof{Missed: Position{5, 40}.Wire()}
	for _, c := range []struct {
		name    string
		meeting Meeting
		want    Decision
	}{
		{"a new OST",
			Meeting{Proof: &wirepb.Proof{}},
			Decision{Verdict: wirepb.ConnectReply_CURRENT, Descends: true}},
		{"a failover",
			Meeting{Proof: reached, Replicated: true, Last: group},
			Decision{Verdict: wirepb.ConnectReply_CURRENT, Descends: true}},
		{"an OST from a snapshot",
			Meeting{Proof: reached, OSTBehind: true, Last: group},
			Decision{Verdict: wirepb.ConnectReply_OST_OUTDATED, Descends: true}},
		{"an OST that was away for several failovers",
			Meeting{Proof: &wirepb.Proof{}, Last: group},
			Decision{Verdict: wirepb.ConnectReply_CHALLENGE}},
		{"an MDT from before it had replicas",
			Meeting{Proof: missed, Last: group},
			Decision{Verdict: wirepb.ConnectReply_MDT_OUTDATED}},
		{"a restored MDT",
			Meeting{Proof: &wirepb.Proof{Restore: 1, TakesOver: true}, Last: group},
			Decision{Verdict: wirepb.ConnectReply_CURRENT}},
		{"the old group after a restore",
			Meeting{Proof: missed, Replicated: true, Last: MDT{Position: at, Restore: 1}},
			Decision{Verdict: wirepb.ConnectReply_MDT_OUTDATED}},
		{"the group after a snapshot of its first host has reached the OST",
			Meeting{Proof: missed, Replicated: true, Last: MDT{Position: at}},
			Decision{Verdict: wirepb.ConnectReply_OST_OUTDATED, IgnoreEpoch: true}},
		{"the group meets the OST of a combined host from before the upgrade",
			Meeting{Proof: reached, Replicated: true, OSTBehind: true},
			Decision{Verdict: wirepb.ConnectReply_OST_OUTDATED, Descends: true, IgnoreEpoch: true}},
		{"an OST from a snapshot between a backup and its restore",
			Meeting{Proof: missed, OSTBehind: true, Last: group},
			Decision{Verdict: wirepb.ConnectReply_OST_OUTDATED}},
	} {
		if got := Decide(c.meeting); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(positionPrefix+"12345678"), []byte("12345678"))
	f.Add([]byte(floorKey), []byte("1234"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if _, ok := Decode(key, value); ok && len(value) != 8 {
			t.Errorf("a value of %d bytes was accepted", len(value))
		}
	})
}
