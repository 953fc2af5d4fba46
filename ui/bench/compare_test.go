package bench

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestCompareVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		ratio  interval
		rounds int
		want   rowVerdict
	}{
		"a loss of 3 %":          {interval{0.97, 0.95, 0.99}, 12, rowSlower},
		"too few rounds":         {interval{0.5, 0.4, 0.6}, 11, rowUncertain},
		"a loss within noise":    {interval{0.97, 0.94, 1}, 40, rowUncertain},
		"a certain loss of 1 %":  {interval{0.99, 0.985, 0.995}, 40, rowLevel},
		"a gain":                 {interval{1.03, 1.01, 1.05}, 40, rowFaster},
		"a gain within noise":    {interval{1.03, 0.99, 1.07}, 40, rowLevel},
		"a loss may be the case": {interval{1.03, 0.96, 1.1}, 40, rowUncertain},
	} {
		if got := verdictOfRow(c.ratio, c.rounds); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestCompareRowFigures(t *testing.T) {
	const ms = time.Millisecond
	ours := sliceCost{Rate: Rate{Count: 100, Elapsed: 25 * ms}, syncTime: 25 * ms, clientCPU: 1 * ms, serverCPU: 2 * ms}
	other := sliceCost{Rate: Rate{Count: 100, Elapsed: 20 * ms}, syncTime: 5 * ms, clientCPU: 3 * ms, serverCPU: 4 * ms, otherCPU: 9 * ms}
	row := &compareRow{Row: "create-1"}
	for range compareRounds {
		row.add([2][]sliceCost{{ours, ours}, {other, other}})
	}
	const want = "create-1 4000 / 5000 10.0 / 30.0 20.0 / 40.0 12 20.0 % 0.500 (0.500 to 0.500) 0.800 (0.800 to 0.800) SLOWER"
	if text := (compareReport{Rows: []*compareRow{row}}).String(); !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
		t.Errorf("want %s in\n%s", want, text)
	}
}

func TestCompareSharesTheTime(t *testing.T) {
	r := compareRun{items: manyTasks, only: []string{"stat-1", "share-*"}, deadline: time.Now().Add(time.Hour)}
	if err := r.chooseRows(); err != nil || len(r.sequences) != 4 || len(r.sequences[0].steps) != 3 {
		t.Fatalf("%v, %v", r.sequences, err)
	}
	for i, s := range r.sequences {
		s.spent = time.Duration(i+1) * time.Second
	}
	r.sequences[0].rows["stat-1"].calls.Settled = true
	if r.next() != r.sequences[1] {
		t.Error("the next is not the unsettled sequence that has had the least time")
	}
	r.deadline = time.Time{}
	if r.next() != nil {
		t.Error("rounds go on after the deadline")
	}
	r.sequences[3].spent = 0
	if r.next() != r.sequences[3] {
		t.Error("a sequence gets no round at all")
	}
}

func TestCompareRefuses(t *testing.T) {
	for line, want := range map[string]string{"": "BINARY", "DIR/absent": "no such file", "DIR/f0": "permission denied", "--same --only ls,x": "no row"} {
		if err := runLine(t.Context(), io.Discard, "compare "+line, usersFolder(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", line, err)
		}
	}
}

// TestCompareMeasuresEveryRow runs one round. The other build is a script that notes its roles and runs this program.
func TestCompareMeasuresEveryRow(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	t.Setenv("STRAKE_WAKEUP_LATENCY", "off") // Busy-waiting would take CPU time from other tests.
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	other := filepath.Join(t.TempDir(), "strake")
	if err := os.WriteFile(other, []byte("#!/bin/sh\necho \"$@\" >>\"$0.calls\"\nexec '"+self+"' \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := runLine(t.Context(), &out, "compare --json --check --dir DIR --items 16 --minutes 0 "+other, usersFolder(t)); err != nil {
		t.Fatal(err)
	}
	var r compareReport
	if err := json.Unmarshal(out.Bytes(), &r); err != nil || len(r.Rows) != 24 || !r.Machine.TLS {
		t.Fatalf("%v: %s", err, &out)
	}
	for _, row := range r.Rows {
		figures := slices.Concat(row.Rates[:], row.ClientCPU[:], row.ServerCPU[:], []float64{row.Ratio.Estimate, row.Synced.Estimate})
		if row.Rounds != 1 || row.Verdict != rowUncertain || slices.Min(figures) <= 0 {
			t.Errorf("%+v", row)
		}
	}
	calls, err := os.ReadFile(other + ".calls")
	count := func(role string) int { return bytes.Count(calls, []byte(role+" --")) }
	if pairs := count("--role=mds"); err != nil || pairs == 0 || count("--role=client") != 2*pairs {
		t.Errorf("%v; the other build ran as:\n%s", err, calls)
	}
}
