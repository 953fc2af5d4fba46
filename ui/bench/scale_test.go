package bench

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// reportOf runs a subcommand with --json.
func reportOf[R any](t *testing.T, args string) (r R) {
	t.Helper()
	var out bytes.Buffer
	cmd := NewCommand()
	cmd.SetOut(&out)
	cmd.SetArgs(append(strings.Fields(args), "--json", "--dir", t.TempDir()))
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	return r
}

// promptExits spares the race detector's second of sleep at the end of each process.
func promptExits(t *testing.T) { t.Setenv("GORACE", "atexit_sleep_ms=0") }

func TestScaleInSmall(t *testing.T) {
	promptExits(t)
	r := reportOf[scaleReport](t, "scale --clients 7,1 --oss 3 --time 20ms --files 300")
	if len(r.Levels) != 2 || r.Levels[1].Clients != 7 || r.Units.Locks != 300 || r.Units.InodeDatabaseBytes < 128 {
		t.Fatal(r)
	}
	for _, l := range r.Levels {
		for _, f := range l.Operations {
			if f.Count < l.Clients || f.P50 <= 0 || f.P50 > f.P99 || f.Operation == "unlink" && f.Count != l.Operations[0].Count {
				t.Errorf("%d clients: %+v", l.Clients, f)
			}
		}
	}
}

func TestFirstWallFollowsTheFigures(t *testing.T) {
	for inodeBytes, want := range map[float64]string{10: "targets in the MGS's configuration, reached at 655 %", 5000: "database, reached at 5 %"} {
		r := scaleReport{Levels: []scaleLevel{{Clients: 10, Operations: []scaleFigures{{PerSecond: 1e9 / 7200}}}},
			Units: unitCosts{InodeDatabaseBytes: inodeBytes, DatabaseMaxBytes: 250e9}}
		if r.extrapolate(1<<30, 4096); !strings.Contains(r.String(), want) || !strings.Contains(r.String(), "2.0 hours") {
			t.Errorf("no %q in\n%v", want, r)
		}
	}
}

func TestGrowthInSmall(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Getuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	promptExits(t)
	r := reportOf[growthReport](t, "growth --files 300 --few 10 --folder 100 --walk 200 --slices 1 --slice 10ms")
	if len(r.Rows) != 4 || r.FolderFiles <= 100 || r.MDS[1].Files != 300 || r.MDS[1].DatabaseBytes <= r.MDS[0].DatabaseBytes {
		t.Fatal(r)
	}
	for _, row := range r.Rows {
		if ratio := median(row.Rates[1]) / median(row.Rates[0]); row.Ratio.Estimate != ratio || row.Holds != (ratio >= row.Bar && row.Ratio.Low >= row.Bar-0.02) {
			t.Errorf("%+v", row)
		}
	}
}

func TestGrowthListsCold(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Getuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	promptExits(t)
	r := reportOf[listReport](t, "growth --list 100")
	few, many := r.Listings[0], r.Listings[1]
	if few.Files != 10 || many.Files != 100 || r.Ratio != many.rate()/few.rate() || r.Holds != (r.Ratio >= 0.7) {
		t.Error(r)
	}
	for _, c := range []listingCost{many.Client, many.MDS} {
		if c.CPU <= 0 || c.PeakBytes <= 0 || c.HeapBytes <= 0 || c.LimitMiB <= 0 {
			t.Errorf("%+v", c)
		}
	}
}
