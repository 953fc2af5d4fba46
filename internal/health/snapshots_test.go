package health

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/snapshots"
)

func TestSnapshotFindings(t *testing.T) {
	const gib = 1 << 30
	now := time.Now()
	two := []snapshots.Info{{Name: "old"}, {Name: "new"}}
	free := func(percent int64) *snapshots.Space {
		return &snapshots.Space{Target: "OST1", Total: 100 * gib, Free: percent * gib}
	}
	besideFullMDT := func(ost *snapshots.Space) snapshots.Status {
		st := snapshots.Status{Snapshots: two, Bytes: 50 * gib}
		ost.Retained = new(st.Bytes)
		st.AddTarget(&snapshots.Space{Target: "MDT", Total: 100 * gib, Free: gib, Retained: new(int64(0))})
		st.AddTarget(ost)
		return st
	}
	late := []snapshots.Overdue{
		{Class: "hourly", Since: now.Add(-time.Minute), Why: "later"},
		{Class: "daily", Since: now.Add(-10 * time.Minute), Why: "OST2 is down"},
	}
	for _, c := range []struct {
		name   string
		status snapshots.Status
		// want matches a line "kind: sentence remedy" for each finding, and "+kind" for each effect.
		want string
	}{
		{name: "full without snapshots", status: snapshots.Status{Tightest: free(1), Freeing: 50 * gib}},
		{name: "enough room", status: snapshots.Status{Snapshots: two, Bytes: 50 * gib, Tightest: free(16)}},
		{name: "snapshots hold little", status: snapshots.Status{Snapshots: two, Bytes: gib / 2, Tightest: free(1)}},
		{name: "snapshots lie on a disk with room", status: besideFullMDT(free(16))},
		{name: "snapshots lie on the second tightest disk", status: besideFullMDT(free(12)), want: `snapshot-space: .* only 12 % of OST1 is free.*\n`},
		{name: "space is unknown", status: snapshots.Status{Snapshots: two, Bytes: gib}},
		{
			name: "shrinking space", status: snapshots.Status{Snapshots: two, Bytes: 2 * gib, Tightest: free(10)},
			want: `snapshot-space: Snapshots hold 2.0 GiB, and only 10 % of OST1 is free.* lctl snapshot_destroy -n old\n`,
		},
		{
			name: "missed", status: snapshots.Status{Overdue: late},
			want: `snapshot-missed: .*late for 10 min with its hourly and its daily snapshot: OST2 is down.*\n`,
		},
		{
			name: "missed, and the clock went back", status: snapshots.Status{Overdue: []snapshots.Overdue{{Class: "daily", Since: now.Add(time.Hour)}}},
			want: `snapshot-missed: .*late for 0.*\n`,
		},
		{
			name: "missed beside shrinking space", status: snapshots.Status{Snapshots: two, Bytes: 2 * gib, Tightest: free(10), Overdue: late},
			want: `snapshot-space: .*\nsnapshot-missed: .*\n`,
		},
		{
			name: "missed for lack of space", status: snapshots.Status{Snapshots: two, Bytes: 2 * gib, Tightest: free(4), Overdue: late},
			want: `snapshot-space: .*\n\+snapshot-missed\n`,
		},
		{
			name: "old OSTs", status: snapshots.Status{Snapshots: two, Unaware: strings.Fields("a b c d e f"), Overdue: late},
			want: `snapshots-unsupported: .* on a, b, c, d and 2 more.*Upgrade.*\n\+snapshot-missed\n`,
		},
		{name: "damaged", status: snapshots.Status{Damaged: true}, want: `snapshots-damaged: .*strake check --repair.*\n`},
	} {
		u := Upkeep{Snapshots: SnapshotsOf(&c.status)}
		got := ""
		for _, f := range u.findings(now) {
			got += string(f.Kind) + ": " + f.Sentence() + " " + f.Remedy + "\n"
			for _, effect := range f.Effects {
				got += "+" + string(effect.Kind) + "\n"
			}
		}
		if !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
