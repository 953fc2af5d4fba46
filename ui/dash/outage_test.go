package dash

import (
	"context"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/redundancy"
)

// leaderWithCopies is a link to a leader that has this status of the copies now.
type leaderWithCopies struct {
	Link
	status redundancy.Status
}

func (l leaderWithCopies) Ask(context.Context, string, []byte) ([]byte, error) {
	return pack(health.Report{Redundancy: &health.Redundancy{Copies: *health.CopiesOf(&l.status, nil)}})
}

func TestOutageAfterTheLeadersLastReport(t *testing.T) {
	for lostFiles, wantExit := range map[uint64]int{0: 1, 1: 2} {
		before := redundancy.Status{Counted: true, DefaultCopies: 2, FailureDomains: 3}
		after := before
		after.DegradedFiles = 7
		after.LostFiles = lostFiles
		after.Away = []redundancy.AwayOST{{Target: "OST0"}}
		leader := &neighbour{node: "a", report: report{Home: true, Copies: health.CopiesOf(&before, nil)}}
		f, _ := feedOf(t, []Target{{Name: "OST0", Kind: "OST", State: StateUnreachable, Address: "b:1"}}, leader)
		leader.said = leader.said.Add(-9 * time.Second)
		f.cluster.link = leaderWithCopies{status: after}
		f.cluster.asked = time.Now()
		if got := f.health(time.Now()); got.Exit != 2 {
			t.Errorf("by the old report alone: status %d, want 2", got.Exit)
		}
		f.askLeaderAboutOutage(t.Context())
		if got := f.health(time.Now()); got.Exit != wantExit {
			t.Errorf("with %d lost files: status %d, want %d: %v", lostFiles, got.Exit, wantExit, got.Health.Findings)
		}
	}
}
