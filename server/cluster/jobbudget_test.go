//go:build !race

package cluster_test

import (
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/stats"
)

const mib = 1 << 20

// jobBudget is the most that one pattern of parallel jobs may cost. Its job runs in a process of its own, and marks what is counted.
type jobBudget struct {
	name string
	// rpcs are requests to the servers and lock callbacks, and fetched the bytes that the OSTs send.
	rpcs, fetched int
	// only names the one kind of request that counts, if the others depend on timers.
	only string
	job  func(*job)
	// params are set on both mounts. writeBack mounts with that option, and slowWrites delays each write at the OSTs.
	params                []string
	writeBack, slowWrites bool
}

func jobBudgets() []jobBudget {
	shortLocks := []string{"ldlm.namespaces.*-[om][sd]c.lru_max_age=1500", "ldlm.namespaces.*-[om][sd]c.pool.recalc_period=1"}
	return []jobBudget{
		{name: "reader right after a close", rpcs: 64, fetched: 8 * mib, job: (*job).readAfterClose},
		{name: "second pass beside an idle writer", rpcs: 8, job: (*job).readBesideIdleWriter},
		{name: "second pass after an unused writable handle", only: "read", job: (*job).readAfterUnusedHandle},
		{name: "second pass past the page cache", rpcs: 16, job: (*job).readThroughWritableHandle},
		{name: "small reads of mirrors past the page cache", only: "read", rpcs: 4, fetched: 4 * 4096, job: (*job).readFieldsOfMirrors},
		{name: "records in strides", only: "read", rpcs: 30, fetched: 200 * (47008 + 3*os.Getpagesize()), job: (*job).readRecords},
		{name: "mapped samples", rpcs: 40, fetched: 8 * mib, job: (*job).sampleMapping},
		{name: "mapped samples without read-ahead", rpcs: 40, fetched: 16 * os.Getpagesize(), job: (*job).sampleMapping,
			params: []string{"llite.*.max_read_ahead_per_file_mb=0"}},
		{name: "writable mappings", rpcs: 100, fetched: 16 * mib, job: (*job).sampleWritableMappings},
		{name: "writable mapping after the other writer", only: "read", job: (*job).sampleAfterWriterLeft},
		{name: "busy pages", rpcs: 4, job: (*job).keepPagesBusy, params: shortLocks},
		// The host may drop the pages of a file or two.
		{name: "own small files, listed and read", only: "open", rpcs: 2, job: (*job).readOwnSmallFiles},
		{name: "queue between hosts", only: "lookup", rpcs: 100 + 40, job: (*job).passFilesOn},
		{name: "cold listing of own files", only: "readdir", job: (*job).readOwnSmallFiles},
		{name: "missing names", rpcs: 2, job: (*job).probeMissingNames},
		{name: "busy parent", rpcs: 200, job: (*job).statBelowBusyParent},
		{name: "shared log", rpcs: 4*100 + 40, job: (*job).appendToSharedLog},
		{name: "shared log, opened for each line", only: "ldlm_enqueue", rpcs: 8 * 100, job: (*job).reopenSharedLog},
		{name: "only user asks for the size", only: "getattr", rpcs: 10, job: (*job).statAfterEachWrite},
		// On a busy host one of its four large files may stay open so long that it is released.
		{name: "write-back: own files", rpcs: 40, fetched: 2 * mib, job: (*job).readOwnFiles, writeBack: true},
		{name: "write-back: a name beside large files", only: "write", job: (*job).createBesideLargeFiles, writeBack: true, slowWrites: true},
		{name: "write-back: creates after a visit", only: "lookup", rpcs: 14, job: (*job).createAfterVisit, writeBack: true},
		{name: "creates in another host's directory", only: "lookup", rpcs: 14, job: (*job).createInForeignDirectory},
	}
}

// jobVariable makes a test process run a job. It has the job's name and the two mount points, one a line.
const jobVariable = "STRAKE_TEST_JOB"

// TestServeJob is the process of runJob.
func TestServeJob(t *testing.T) {
	words := strings.Split(os.Getenv(jobVariable), "\n")
	if len(words) != 3 {
		t.Skip("serves other tests")
	}
	budgets := jobBudgets()
	at := slices.IndexFunc(budgets, func(b jobBudget) bool { return b.name == words[0] })
	budgets[at].job(&job{t: t, here: words[1], there: words[2], marks: os.NewFile(3, "marks")})
}

func TestBudgetsOfJobs(t *testing.T) {
	for _, b := range jobBudgets() {
		t.Run(b.name, func(t *testing.T) {
			m, dirs := newJobMeter(t, b)
			if lacking := m.lacking(budgetFeatures()); len(lacking) > 0 {
				t.Skip("the mount lacks", lacking)
			}
			var marks []tally
			runJob(t, b.name, dirs, func() {
				counts := m.requests()
				counts[item{"fetched", "bytes"}] = int(m.sum(m.servers, "obdfilter.*.read_bytes"))
				marks = append(marks, counts)
			})
			counts := marks[1].minus(marks[0])
			if b.only != "" {
				maps.DeleteFunc(counts, func(i item, _ int) bool { return i.column == "rpcs" && i.name != b.only })
			}
			checkAtMost(t, counts, "rpcs", b.rpcs)
			checkAtMost(t, counts, "fetched", b.fetched)
		})
	}
}

func checkAtMost(t *testing.T, counts tally, column string, most int) {
	t.Helper()
	got, parts := counts.column(column)
	if got > most {
		t.Errorf("%s: %d is over the budget of %d", column, got, most)
	}
	t.Logf("%s: %d (%s)", column, got, parts)
}

func newJobMeter(t *testing.T, b jobBudget) (m *mountMeter, dirs []string) {
	const osts = 4
	c := newCluster(t, clusterOptions{noOSS: true})
	oss := c.addOSS("", osts)
	oss.Stats = stats.NewRegistry()
	oss.FailPoints = failpoint.New()
	oss.start()
	c.awaitRegistered(osts)
	if b.slowWrites {
		must(t, oss.FailPoints.Arm("delay_io", "300", "op:write"))
	}
	m = &mountMeter{t: t, servers: []*stats.Registry{c.stats, oss.Stats}}
	for range 2 {
		reg := stats.NewRegistry()
		mount := c.kernelMountAs(fs.Options{Stats: reg, WriteBack: b.writeBack})
		t.Cleanup(func() { must(t, unmount(t, mount)) })
		for _, setting := range append([]string{"osc.*.near_reads=0"}, b.params...) {
			pattern, value, _ := strings.Cut(setting, "=")
			for _, e := range m.entries([]*stats.Registry{reg}, pattern) {
				must(t, e.Set(value))
			}
		}
		m.clients = append(m.clients, reg)
		dirs = append(dirs, mount.Dir())
	}
	return m, dirs
}

// runJob runs a job to its end, and calls mark at the beginning and at the end of what it counts.
func runJob(t *testing.T, name string, dirs []string, mark func()) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestServeJob$")
	cmd.Env = append(os.Environ(), jobVariable+"="+name+"\n"+strings.Join(dirs, "\n"), "GODEBUG=asyncpreemptoff=1")
	goOn, err := cmd.StdinPipe()
	must(t, err)
	marks, childEnd, err := os.Pipe()
	must(t, err)
	var output strings.Builder
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &output, &output, []*os.File{childEnd}
	must(t, cmd.Start())
	must(t, childEnd.Close())
	b := make([]byte, 1)
	for i := 0; i < 2 && err == nil; i++ {
		if _, err = io.ReadFull(marks, b); err == nil {
			mark()
			_, err = goOn.Write(b)
		}
	}
	if err := errors.Join(err, cmd.Wait(), marks.Close()); err != nil {
		t.Fatalf("%v\n%s", err, &output)
	}
}
