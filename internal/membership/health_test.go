package membership

import (
	"strings"
	"testing"
	"time"
)

func TestFindings(t *testing.T) {
	now := time.Now()
	leaderless := func(since time.Duration) func(*Status) {
		return func(s *Status) { s.Serving, s.Replicas[0].Role, s.LastLeader = false, Follower, now.Add(-since) }
	}
	for name, c := range map[string]struct {
		change   func(*Status)
		severity Severity
		want     string // in the first finding; empty for none
	}{
		"healthy":        {change: func(*Status) {}},
		"alone and full": {change: func(s *Status) { s.Replicas, s.Replicas[0].Full = s.Replicas[:1], true }},
		"two":            {func(s *Status) { s.Replicas[2].Voter = false }, Warning, "survives nothing"},
		"down":           {func(s *Status) { s.Replicas[1].Role = Down }, Warning, "Replica b is down"},
		"full":           {func(s *Status) { s.Replicas[1].Full = true }, Warning, "full disk"},
		"lagging":        {func(s *Status) { s.Replicas[1].Lag = LagLimit }, Warning, "lags by"},
		"electing":       {leaderless(time.Second), Transient, "changing its leader"},
		"stuck":          {leaderless(time.Minute), Critical, "no leader for 1m0s"},
		"rebuilding": {func(s *Status) {
			s.Replicas[1].Rebuild, s.Replicas[1].CopiedBytes, s.Replicas[1].CopyBytes = "damage", 1, 4
		}, Warning, "(25 % copied): damage"},
		"a learner makes no majority": {func(s *Status) {
			s.Replicas[1].Role, s.Replicas[2].Voter = Down, false
		}, Critical, "no majority: 1 of 2 voters up, 2 needed; missing: b (b:1)"},
	} {
		t.Run(name, func(t *testing.T) {
			s := Status{Self: "a", Serving: true, Replicas: []Replica{
				{Node: "a", Role: Leader, Voter: true}, {Node: "b", Address: "b:1", Role: Follower, Voter: true}, {Node: "c", Role: Follower, Voter: true},
			}}
			c.change(&s)
			f := s.Findings(now)
			if (len(f) == 0) != (c.want == "") || len(f) > 0 && (f[0].Severity != c.severity || !strings.Contains(f[0].Subject+" "+f[0].Title, c.want)) {
				t.Errorf("got %+v, want %q with severity %d", f, c.want, c.severity)
			}
		})
	}
}
