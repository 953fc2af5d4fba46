package suite

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"golang.org/x/sys/unix"
)

// These benchmarks fail if a target is missed. Run them on an idle host:
//
//	go test ./server/suite -run '^$' -bench Replica -benchtime 1x -timeout 1h -v

// createWhile creates files on every mount, one thread each, while during runs. It returns their rate per second and the longest call.
func (g *replicaGroup) createWhile(during func()) (rate float64, longest time.Duration) {
	var over atomic.Bool
	defer over.Store(true)
	var count atomic.Int64
	var threads sync.WaitGroup
	errs, slowest := make([]error, len(g.at)), make([]time.Duration, len(g.at))
	began := time.Now()
	for i, at := range g.at {
		dir, err := os.MkdirTemp(at, "")
		must(g.t, err)
		threads.Go(func() {
			for errs[i] == nil && !over.Load() {
				start := time.Now()
				fd, err := unix.Open(dir+"/"+strconv.FormatInt(count.Add(1), 10), unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
				if err == nil {
					err = unix.Close(fd)
				}
				errs[i], slowest[i] = err, max(slowest[i], time.Since(start))
			}
		})
	}
	during()
	over.Store(true)
	within(g.t, tortureStall, "creates", func() error { threads.Wait(); return errors.Join(errs...) })
	return float64(count.Load()) / time.Since(began).Seconds(), slices.Max(slowest)
}

func medianOf(list []float64) float64 { return slices.Sorted(slices.Values(list))[len(list)/2] }

// fsyncMicros is the median time of the fsync of a new small file.
func (g *replicaGroup) fsyncMicros() float64 {
	var times []float64
	for range 300 {
		f, err := os.CreateTemp(g.mnt, "")
		must(g.t, err)
		_, err = f.WriteString("text")
		start := time.Now()
		must(g.t, errors.Join(err, f.Sync()))
		times = append(times, float64(time.Since(start).Microseconds()))
		must(g.t, f.Close())
	}
	return medianOf(times)
}

// BenchmarkReplicaCost compares three replicas with one MDS, in five alternating rounds.
func BenchmarkReplicaCost(b *testing.B) {
	opts := clusterOptions{env: []string{"STRAKE_WAKEUP_LATENCY=on"}}
	groups := []*replicaGroup{newReplicaGroup(b, layoutProcesses, 1, opts), newReplicaGroup(b, layoutProcesses, 3, opts)}
	var creates, fsyncs []float64
	for round := range 5 {
		var rate, micros [2]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			rate[i], _ = groups[i].createWhile(func() { time.Sleep(4 * time.Second) })
			micros[i] = groups[i].fsyncMicros()
			time.Sleep(time.Second) // Background writes of this group must not slow the other.
		}
		b.Logf("one MDS and three replicas: %.0f creates/s, fsync in %.0f µs", rate, micros)
		creates, fsyncs = append(creates, rate[1]/rate[0]), append(fsyncs, micros[1]/micros[0])
	}
	b.ReportMetric(medianOf(creates), "create-ratio")
	b.ReportMetric(medianOf(fsyncs), "fsync-ratio")
	if medianOf(creates) < 0.75 || medianOf(fsyncs) > 2 {
		b.Errorf("creates %.2f, want 0.75 or more; fsync %.2f, want 2 or less", medianOf(creates), medianOf(fsyncs))
	}
}

// BenchmarkReplicaPause measures the longest call of two clients that create files as fast as they can while the leader changes.
func BenchmarkReplicaPause(b *testing.B) {
	needNamespaces(b)
	g := newReplicaGroup(b, layoutNetworks, 3, clusterOptions{clients: 2, separate: true, spares: 2})
	again := func(h *replicaHost) { h.again(b) }
	for _, tc := range []struct {
		name       string
		limit      time.Duration
		begin, end func(*replicaHost)
	}{
		{"transfer", time.Second, func(h *replicaHost) { g.lead(g.others(h)[0]) }, func(*replicaHost) {}},
		{"sigterm", time.Second, func(h *replicaHost) { h.terminate(b) }, again},
		{"kill", 5 * time.Second, func(h *replicaHost) { h.kill(b) }, again},
		{"freeze", 15 * time.Second, func(h *replicaHost) { h.signal(b, syscall.SIGSTOP) }, func(h *replicaHost) { h.signal(b, syscall.SIGCONT) }},
		{"cut", 15 * time.Second, func(h *replicaHost) { g.cutOff(b, h.name) }, func(h *replicaHost) { must(b, g.net.connect(h.index, true)) }},
	} {
		var pauses []time.Duration
		for round := range 3 {
			h := g.whole()
			_, pause := g.createWhile(func() {
				time.Sleep(time.Second + time.Duration(round)*170*time.Millisecond) // at different points between two commits
				tc.begin(h)
				g.leader(h)
			})
			tc.end(h)
			pauses = append(pauses, pause.Round(time.Millisecond))
		}
		b.ReportMetric(slices.Max(pauses).Seconds(), tc.name+"-s")
		if b.Logf("%s: %v", tc.name, pauses); slices.Max(pauses) > tc.limit {
			b.Errorf("%s: want at most %v", tc.name, tc.limit)
		}
	}
}

// fill creates empty files, 1,000 to a directory, with a client's requests but without the kernel.
func (g *replicaGroup) fill(files int) {
	ctx, guard := g.t.Context(), new(auth.Guard)
	_, err := auth.Join(ctx, guard, auth.Options{FSName: "strake", MGS: []string{g.mgs}, Roles: rpc.RoleClient, TokenFile: g.base + "/token",
		Dir: g.t.TempDir(), Timeout: g.limit, Log: slog.New(slog.DiscardHandler)})
	must(g.t, err)
	imp, err := rpc.NewImport(rpc.ImportOptions{Transport: rpc.NewTLS(guard), Addresses: []string{g.mgs}, FSName: "strake", Target: "strake-MDT0000",
		UUID: [16]byte{1}, Kind: rpc.KindClient, Features: wire.FeatureMirror | wire.FeatureData})
	must(g.t, err)
	defer imp.Close(ctx)
	client := mdc.New(mdc.Options{Import: imp})
	defer client.Close(ctx)
	must(g.t, imp.Connect(ctx))
	var next atomic.Int64
	together(g.t, time.Hour, slices.Repeat([]func() error{func() (err error) {
		for n := int(next.Add(1000)); n <= files && err == nil; n = int(next.Add(1000)) {
			var dir, file mdc.Entry
			err = client.Create(ctx, new(mdc.Caller), fid.Root, fmt.Sprint("d", n), &mdc.Creation{Mode: unix.S_IFDIR | 0o755}, &dir)
			for i := 0; i < 1000 && err == nil; i++ {
				err = client.Create(ctx, new(mdc.Caller), dir.Attr.FID, fmt.Sprint("file", i), &mdc.Creation{Mode: unix.S_IFREG | 0o644}, &file)
			}
		}
		return err
	}}, rpc.DefaultInFlightMetadata)...)
	must(g.t, client.Sync(ctx, fid.Root, true))
}

// watchMemory samples the anonymous memory of a node until peakMiB is called.
func watchMemory(t testing.TB, n *node) (peakMiB func() float64) {
	path, result := fmt.Sprintf("/proc/%d/status", n.workerPID()), make(chan float64)
	go func() {
		for peak := 0.0; t.Context().Err() == nil; {
			text, _ := os.ReadFile(path) // The test notices the end of a process elsewhere.
			_, rest, _ := strings.Cut(string(text), "RssAnon:")
			var kib float64
			if _, err := fmt.Sscan(rest, &kib); err == nil {
				peak = max(peak, kib/1024)
			}
			select {
			case result <- peak:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	}()
	return func() float64 { return <-result }
}

// BenchmarkReplicaJoin measures two clients' rate of creates before and while a replica of STRAKE_SUITE_FILES files joins.
func BenchmarkReplicaJoin(b *testing.B) {
	g := newReplicaGroup(b, layoutProcesses, 1, clusterOptions{clients: 2})
	g.limit = 30 * time.Minute
	files, began := envCount(b, "STRAKE_SUITE_FILES", 5_000_000), time.Now()
	g.fill(files)
	b.Logf("%d files made in %v", files, time.Since(began).Round(time.Second))
	alone := watchMemory(b, g.hosts[0].node)
	before, _ := g.createWhile(func() { time.Sleep(5 * time.Second) })
	b.Logf("before: %.0f creates/s, MDS %.0f MiB", before, alone())
	during, longest := g.createWhile(func() {
		h, began := g.newHost(), time.Now()
		g.startJoining(h)
		leader, joiner := watchMemory(b, g.hosts[0].node), watchMemory(b, h.node)
		g.whole()
		b.Logf("joined in %v; peak anonymous memory: leader %.0f MiB, joiner %.0f MiB", time.Since(began).Round(time.Millisecond), leader(), joiner())
	})
	b.ReportMetric(during/before, "create-ratio")
	if b.Logf("meanwhile: %.0f creates/s, longest call %v", during, longest); during < before/2 {
		b.Error("want half of the rate before")
	}
}
