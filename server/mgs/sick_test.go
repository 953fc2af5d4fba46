package mgs

import (
	"testing"
	"time"
)

func TestWhichSickOSTsAreAway(t *testing.T) {
	for _, c := range []struct {
		name, state          string
		peers                peers
		before, first, later bool
	}{
		{name: "hung", state: "hung", peers: peers{sound: 1, sick: 2}, first: true, later: true},
		{name: "no room to commit", state: "stalled", peers: peers{sound: 1, sick: 1}, first: true, later: true},
		{name: "all hang", state: "hung", peers: peers{sick: 3}, before: true},
		{name: "one is slow", state: "slow", peers: peers{sound: 1, sick: 1}, later: true},
		{name: "slow after a hang", state: "slow", peers: peers{sound: 2, sick: 1}, before: true, first: true, later: true},
		{name: "most are slow", state: "slow", peers: peers{sound: 1, sick: 2}},
		{name: "all are slow", state: "slow", peers: peers{sick: 3}, before: true},
		{name: "its whole pool is slow", state: "slow", peers: peers{sound: 4, sick: 2, poolSick: true}},
		{name: "sound again", state: "serving", peers: peers{sound: 3}, before: true},
	} {
		s := sickness{away: c.before}
		now := time.Now()
		s.step(c.state, c.peers, now)
		first := s.away
		s.step(c.state, c.peers, now.Add(slowGrace))
		if first != c.first || s.away != c.later {
			t.Errorf("%s: away is %v at first and %v later", c.name, first, s.away)
		}
	}
}
