package health

import (
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

func TestFailedBackupOfAFollowerIsAWarning(t *testing.T) {
	found := checkFollowerBackups([]FollowerBackups{{Replica: "sound"}, {Replica: "mds2", Backups: Backups{Dir: "/b", Problem: "no such directory"}}}, time.Now())
	if len(found) != 1 || found[0].Severity != admin.Warning || !strings.Contains(found[0].Sentence(), "mds2 could not make its backup: no such directory") {
		t.Errorf("%+v", found)
	}
}

func TestBackupsAreJudgedByTheNewest(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMilli() }
	for name, c := range map[string]struct {
		newestMs, scheduledMs int64
		late                  bool
	}{
		"being written":     {ago(day + time.Hour), ago(9 * day), false},
		"late":              {ago(day + 3*time.Hour), ago(9 * day), true},
		"late over a start": {ago(3 * day), ago(5 * time.Minute), true},
		"just started":      {ago(3 * day), ago(time.Second), false},
		"never made":        {0, ago(3 * time.Hour), true},
	} {
		b := Backups{Dir: "/b", EverySec: int64(day.Seconds()), NewestMs: c.newestMs, ScheduledMs: c.scheduledMs}
		if got := b.failure(now); (got != "") != c.late {
			t.Errorf("%s: %q", name, got)
		}
	}
}
