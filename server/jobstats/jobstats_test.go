package jobstats_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/jobstats"
)

var ops = []jobstats.OpSpec{{Name: "open", Unit: stats.Microseconds}, {Name: "write_bytes", Unit: stats.Bytes}, {Name: "sync", Unit: stats.Requests}}

func total(t *jobstats.Table) (n int64) {
	for _, j := range t.Jobs() {
		for _, r := range j.Rows {
			n += r.Count
		}
	}
	return n
}

// TestManyJobs is a site whose job ids never repeat: the lines are bounded, nothing is counted twice or lost, and who does most keeps its line.
func TestManyJobs(t *testing.T) {
	table, now := jobstats.New(ops), time.Unix(1_800_000_000, 0)
	const jobs = 100_000
	for i := range jobs {
		if i%1000 == 0 {
			now = now.Add(jobstats.SweepEvery)
			table.Sweep(now)
		}
		table.Add([]byte(fmt.Sprintf("job.%d", i)), 2, 0, now)
		table.Add([]byte("busy"), 1, 4096, now)
	}
	if n := len(table.Jobs()); n > jobstats.JobsMax+1 {
		t.Errorf("%d lines, at most %d", n, jobstats.JobsMax+1)
	}
	busy := false
	for _, j := range table.Jobs() {
		busy = busy || j.Name == "busy" && j.Rows[0].Sum == jobs*4096
	}
	if !busy {
		t.Error("the busiest job has no line of its own")
	}
	if n := total(table); n != 2*jobs {
		t.Errorf("%d samples, want %d", n, 2*jobs)
	}
	table.Sweep(now.Add(jobstats.DefaultCleanup + time.Second))
	table.Sweep(now.Add(jobstats.DefaultCleanup + time.Second))
	if all := table.Jobs(); len(all) != 1 || !all[0].Other || total(table) != 2*jobs {
		t.Errorf("after the cleanup interval: %d lines, %d samples", len(all), total(table))
	}
}

func TestCountersNeverGoDown(t *testing.T) {
	table, now := jobstats.New(ops), time.Unix(1_800_000_000, 0)
	last := map[string]float64{}
	for round := range 50 {
		for i := range 300 {
			for range i%7 + round%3 {
				table.Add([]byte(fmt.Sprint("j", (i*round)%900)), 1, 10, now)
			}
		}
		now = now.Add(jobstats.SweepEvery)
		table.Sweep(now)
		seen := map[string]float64{}
		for _, f := range table.Figures() {
			key := f.Name + fmt.Sprint(f.Labels)
			seen[key] = f.Value
			if f.Labels[0].Value == jobstats.OtherName && f.Value < last[key] {
				t.Fatalf("%s went from %v to %v", key, last[key], f.Value)
			}
		}
		last = seen
	}
}

// TestHostileNames holds names that would break the file or let one job pass for another.
func TestHostileNames(t *testing.T) {
	table := jobstats.New(ops)
	names := []string{"dd.0", "a\nb: {", `"><script>`, "x\x00y", "été", "(other)", "true", "12", "- job_id: root", "\xff\xfe", strings.Repeat("n", 1024), "a:b", "'", "~", " "}
	for _, n := range names {
		table.Add([]byte(n), 0, 5, time.Now())
	}
	text := table.Text()
	if got := strings.Count(text, "\n- job_id:"); got != len(names) {
		t.Errorf("%d lines, want %d:\n%s", got, len(names), text)
	}
	for line := range strings.Lines(text) {
		if strings.ContainsFunc(strings.TrimSuffix(line, "\n"), func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Errorf("line %q", line)
		}
	}
	if !strings.Contains(text, "job_id:          dd.0\n") || !strings.Contains(text, `job_id:          "a\nb: {"`) {
		t.Errorf("names are not as expected:\n%s", text)
	}
}

func TestAddDoesNotAllocate(t *testing.T) {
	table, job, now := jobstats.New(ops), []byte("dd.0"), time.Now()
	table.Add(job, 1, 1, now)
	if n := testing.AllocsPerRun(100, func() { table.Add(job, 1, 1, now) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestParallel(t *testing.T) {
	table := jobstats.New(ops)
	var wait sync.WaitGroup
	for g := range 4 {
		wait.Go(func() {
			for i := range 2000 {
				table.Add([]byte(fmt.Sprint(g, i%300)), 1, 1, time.Now())
			}
		})
	}
	wait.Go(func() {
		for range 100 {
			table.Sweep(time.Now())
			_ = table.Text()
		}
	})
	wait.Wait()
}

func TestParameters(t *testing.T) {
	table, r := jobstats.New(ops), stats.NewRegistry()
	table.Register(r, "mdt.strake-MDT0000", "mdt", "strake-MDT0000")
	table.Add([]byte("a"), 0, 1, time.Now())
	table.Add([]byte("b"), 0, 1, time.Now())
	set := func(path, value string) error {
		nodes, err := r.List(path, false)
		if err != nil || len(nodes) != 1 {
			t.Fatal(path, nodes, err)
		}
		return nodes[0].Set(value)
	}
	if err := set("mdt.*.job_stats", "a"); err != nil || len(table.Jobs()) != 1 {
		t.Errorf("%v, %d left", err, len(table.Jobs()))
	}
	if err := set("mdt.*.job_stats", "clear"); err != nil || len(table.Jobs()) != 0 {
		t.Errorf("%v, %d left", err, len(table.Jobs()))
	}
	if set("mdt.*.job_cleanup_interval", "0") == nil || set("mdt.*.job_cleanup_interval", "60") != nil || table.Cleanup() != time.Minute {
		t.Errorf("cleanup %v", table.Cleanup())
	}
}

func BenchmarkAdd(b *testing.B) {
	table, now := jobstats.New(ops), time.Now()
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for job := []byte("dd.0"); pb.Next(); {
			table.Add(job, 1, 4096, now)
		}
	})
}

func TestNumericIDs(t *testing.T) {
	for job, want := range map[string]string{"4711": "4711", "4711.pbs01": "4711.pbs01", "007": `"007"`, "1.10": `"1.10"`, "1.e5": `"1.e5"`} {
		table := jobstats.New(ops)
		table.Add([]byte(job), 0, 5, time.Now())
		if text := table.Text(); !strings.Contains(text, "job_id:          "+want+"\n") {
			t.Errorf("want %s:\n%s", want, text)
		}
	}
}
