package suite

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// visit is a client that comes, reports to the MGS, asks the MDT once for each job, and goes.
func visit(t *testing.T, mds *node, number int, jobs []string) {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], uint64(number)+1)
	name := fmt.Sprintf("visitor%d:/mnt", number)
	connect := func(target string) *rpc.Import {
		i, err := rpc.NewImport(rpc.ImportOptions{Transport: rpc.NewTCP(), Addresses: []string{mds.args[slices.Index(mds.args, "--listen")+1]},
			FSName: "strake", Target: target, UUID: id, Peer: name, Kind: rpc.KindClient})
		must(t, err)
		must(t, i.Connect(t.Context()))
		return i
	}
	mgs, mdt := connect("MGS"), connect("strake-MDT0000")
	must(t, mgs.Do(t.Context(), &rpc.Request{Op: wire.OpTell,
		Body: &wirepb.TellRequest{Fsname: []byte("strake"), Id: id[:], Name: []byte(name), Body: []byte("\x00" + `{"client":{"mount":"/mnt"}}`)}}))
	for _, job := range jobs {
		must(t, mdt.Do(t.Context(), &rpc.Request{Op: wire.OpGetattr,
			Body: &wirepb.GetattrRequest{Caller: &wirepb.Caller{Job: []byte(job)}, Seq: uint64(fid.Root.Seq), Oid: fid.Root.OID}}))
	}
	must(t, mdt.Close(t.Context()))
	must(t, mgs.Close(t.Context()))
}

// TestManyJobsAndClients (case 57): 10,000 clients with 100,000 jobs (in a soak run) leave /metrics small, quick and well-formed, and the
// MDS no larger by more than 64 MiB. Every request is counted, for its job or for all others.
func TestManyJobsAndClients(t *testing.T) {
	t.Parallel()
	m := &mounts{cluster: newCluster(t, layoutProcesses, clusterOptions{insecure: true})}
	mds := m.mdsNode(t)
	resident := func() int64 {
		m.mustLctl(t, []string{mds.name}, "set_param", "process.collect=1") // A busy process may have 64 MiB of garbage alone.
		return only(mds).resident(t) >> 20
	}
	odd := []string{"a\nb", `a"b`, "a: b", "größe", "\xff", `"\xff"`, "(other)", `"(other)"`, strings.Repeat("k", 1024)}
	visit(t, mds, 0, odd)
	clients, lines, before := size(50, 10_000), strings.Count(mds.scrape(t), "\n"), resident()
	for c := range clients {
		jobs := make([]string, 10)
		for j := range jobs {
			jobs[j] = fmt.Sprintf("job.%d.%d", c, j)
		}
		visit(t, mds, c+1, jobs)
		if c%200 == 0 {
			mds.dashboard(t, "GET", "/api/v1/health", "", nil)
		}
	}
	began := time.Now()
	text := mds.scrape(t)
	took, after, counted := time.Since(began), resident(), 0
	t.Logf("%d clients: a scrape of %d KiB in %v, lines from %d to %d, the MDS from %d to %d MiB", clients, len(text)>>10, took, lines, strings.Count(text, "\n"), before, after)
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "lustre_job_stats_total") {
			var n float64
			_, err := fmt.Sscan(line[strings.LastIndexByte(line, ' '):], &n)
			must(t, err)
			counted += int(n)
		}
	}
	if want := 10*clients + len(odd); counted != want {
		t.Errorf("%d requests are counted, want %d", counted, want)
	}
	_, err := promlint.New(strings.NewReader(text)).Lint()
	must(t, err)
	if jobs := strings.Count(text, "jobid="); jobs > 201 || strings.Contains(text, "visitor") {
		t.Errorf("%d series of jobs, %d of clients", jobs, strings.Count(text, "visitor"))
	}
	if soak() && (took > time.Second || after-before > 64) {
		t.Error("want a scrape in 1 s, and 64 MiB more at most")
	}
}
