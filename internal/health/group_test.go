package health

import (
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/membership"
)

func TestGroupFindings(t *testing.T) {
	now := time.Now()
	leaderless := func(since time.Duration) func(*membership.Status) {
		return func(s *membership.Status) {
			s.Serving, s.Replicas[0].Role, s.LastLeader = false, membership.Follower, now.Add(-since)
		}
	}
	for name, c := range map[string]struct {
		change   func(*membership.Status)
		severity admin.Severity
		want     string // in the first finding; empty for none
	}{
		"healthy":        {change: func(*membership.Status) {}},
		"alone and full": {change: func(s *membership.Status) { s.Replicas, s.Replicas[0].Full = s.Replicas[:1], true }},
		"two":            {func(s *membership.Status) { s.Replicas[2].Voter = false }, admin.Warning, "survives nothing"},
		"down":           {func(s *membership.Status) { s.Replicas[1].Role = membership.Down }, admin.Warning, "Replica b is down"},
		"full":           {func(s *membership.Status) { s.Replicas[1].Full = true }, admin.Warning, "full disk"},
		"lagging":        {func(s *membership.Status) { s.Replicas[1].Lag = lagLimit }, admin.Warning, "lags by"},
		"electing":       {leaderless(time.Second), admin.Transient, "changing its leader"},
		"stuck":          {leaderless(time.Minute), admin.Critical, "no leader for 1m0s"},
		"rebuilding": {func(s *membership.Status) {
			s.Replicas[1].Rebuild, s.Replicas[1].CopiedBytes, s.Replicas[1].CopyBytes = "damage", 1, 4
		}, admin.Warning, "(25 % copied): damage"},
		"a learner makes no majority": {func(s *membership.Status) {
			s.Replicas[1].Role, s.Replicas[2].Voter = membership.Down, false
		}, admin.Critical, "no majority: 1 of 2 voters up, 2 needed; missing: b (b:1)"},
	} {
		t.Run(name, func(t *testing.T) {
			s := membership.Status{Self: "a", Serving: true, Replicas: []membership.Replica{
				{Node: "a", Role: membership.Leader, Voter: true}, {Node: "b", Address: "b:1", Role: membership.Follower, Voter: true}, {Node: "c", Role: membership.Follower, Voter: true},
			}}
			c.change(&s)
			f := CheckGroup(&s, now)
			if (len(f) == 0) != (c.want == "") || len(f) > 0 && (f[0].Severity != c.severity || !strings.Contains(f[0].Subject+" "+f[0].Title, c.want)) {
				t.Errorf("got %+v, want %q with severity %s", f, c.want, c.severity)
			}
		})
	}
}
