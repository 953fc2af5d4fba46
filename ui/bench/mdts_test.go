package bench

import (
	"bytes"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

func mdtsCommand(args ...string) (string, error) {
	var out bytes.Buffer
	cmd := newMDTs()
	cmd.SetOut(&out)
	cmd.SilenceErrors = true
	cmd.SilenceUsage = true
	cmd.SetArgs(args)
	err := cmd.Execute()
	return out.String(), err
}

func TestMDTsCountsOnlyConfinedRounds(t *testing.T) {
	sound := func(rate float64) confinedSlice { return confinedSlice{Rate: rate, Throttled: 0.95, Idle: 0.3} }
	for name, c := range map[string]struct {
		slices []confinedSlice
		missed string
	}{
		"met":           {[]confinedSlice{sound(350), sound(360), sound(900)}, ""},
		"slow":          {[]confinedSlice{sound(330), sound(330), sound(900)}, "3.30 times"},
		"not throttled": {[]confinedSlice{sound(400), {Rate: 400, Throttled: 0.8, Idle: 0.3}, {Rate: 400, Throttled: 0.8, Idle: 0.3}}, "only 1 rounds"},
		"busy host":     {[]confinedSlice{sound(400), {Rate: 400, Throttled: 1, Idle: 0.2}, {Rate: 400, Throttled: 1, Idle: 0.2}}, "only 1 rounds"},
	} {
		r := mdtsReport{Confined: rated([]*confinedArm{
			{MDTs: 1, Slices: []confinedSlice{sound(100), sound(100), sound(100)}},
			{MDTs: 4, Least: leastSpeedUp, Slices: c.slices},
		})}
		if missed := strings.Join(r.missed(), "; "); !strings.Contains(missed, c.missed) || (missed == "") != (c.missed == "") {
			t.Errorf("%s: %q, want %q", name, missed, c.missed)
		}
	}
}

func TestMDTsFlags(t *testing.T) {
	for flag, value := range map[string]string{"--parts": "speed", "--quota": "5ms", "--rounds": "0", "--files": "1"} {
		if _, err := mdtsCommand("--parts", "count", flag, value); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s %s: %v", flag, value, err)
		}
	}
}

// TestMDTsSpreadTheWork asserts counts only, since rates depend on the host.
func TestMDTsSpreadTheWork(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	out, err := mdtsCommand("--json", "--dir", t.TempDir(), "--files", "20480", "--rounds", "1", "--slice", "100ms", "--disk", "272m")
	var r mdtsReport
	if err != nil || json.Unmarshal([]byte(out), &r) != nil {
		t.Fatalf("%v: %s", err, out)
	}
	forFiles := func(w mdtWork) float64 { return w.Requests - w.Periodic } // On a slow host the pings to the MGS would decide.
	for _, row := range r.Counts {
		if _, busiest := row.share(forFiles); row.Where != allOnMDTOne && busiest > mostShare {
			t.Errorf("%+v", row)
		}
		if row.PerFile[0].Periodic >= 0.5 { // A request to MDT 0 for each file of another MDT must not pass as periodic.
			t.Errorf("the requests between servers grow with the files: %+v", row)
		}
	}
	hasNoRate := func(a *confinedArm) bool { return a.Slices[0].Rate == 0 }
	if len(r.Counts) != 8 || len(r.Confined) != 9 || slices.ContainsFunc(r.Confined, hasNoRate) || r.capacityRatio(r.Capacity[1]) < 2 {
		t.Error(out)
	}
}
