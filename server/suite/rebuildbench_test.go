package suite

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// rebuildBench is a cluster with one OST in each of two failure domains. Its files are made with one of their two copies, so that a rebuild
// begins when the second OST is activated.
type rebuildBench struct {
	*cluster
	b *testing.B
}

func (r rebuildBench) activate(on int) {
	r.mustLctl(r.b, []string{"mds"}, "set_param", fmt.Sprint("osp.*OST0001*.active=", on))
}

func (r rebuildBench) status() (s redundancy.Status) {
	must(r.b, json.Unmarshal([]byte(r.mustLctl(r.b, []string{"mds"}, "get_param", "-n", "lod.*.rebuild_status")), &s))
	return s
}

func (r rebuildBench) await(count func(redundancy.Status) uint64) {
	for s, end := r.status(), time.Now().Add(time.Minute); !s.Counted || count(s) > 0; s = r.status() {
		if time.Sleep(50 * time.Millisecond); time.Now().After(end) {
			r.b.Fatalf("the healer does not finish: %+v", s)
		}
	}
}

// stream writes and syncs a file, and returns the rate in MiB/s.
func (r rebuildBench) stream(name string, mebibytes int) float64 {
	block := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(block)
	f, err := os.Create(filepath.Join(r.mnt, name))
	began := time.Now()
	for i := 0; i < mebibytes && err == nil; i++ {
		_, err = f.Write(block)
	}
	must(r.b, errors.Join(err, f.Sync(), f.Close()))
	return float64(mebibytes) / time.Since(began).Seconds()
}

// rebuild returns the seconds that the second copies take of the files that fill makes. during runs at the start.
func (r rebuildBench) rebuild(fill, during func()) float64 {
	r.activate(0)
	fill()
	r.await(func(s redundancy.Status) uint64 { return s.UnsettledFiles })
	began := time.Now()
	r.activate(1)
	during()
	r.await(func(s redundancy.Status) uint64 { return s.DegradedFiles })
	return time.Since(began).Seconds()
}

// BenchmarkRebuild measures the mover with its default parameters, in three rounds, and fails if a median misses its target:
//
//	go test ./server/suite -run '^$' -bench Rebuild -benchtime 1x -v
func BenchmarkRebuild(b *testing.B) {
	const largeMiB, smallFiles = 1024, 3000
	r := rebuildBench{newCluster(b, layoutProcesses, clusterOptions{extra: map[string]string{"oss0": "--failure-domain a", "oss1": "--failure-domain b"}}), b}
	shell(b, r.mnt, "mkdir one two")
	r.lfs(b, "setstripe", "-c1", "-i0", filepath.Join(r.mnt, "one"))
	r.lfs(b, "setstripe", "-N2", "-c1", filepath.Join(r.mnt, "two"))
	var large, small, kept []float64
	for round := range 3 { // Nothing is removed, since the disk would still be discarding it during the next measurement.
		small = append(small, smallFiles/r.rebuild(func() {
			for i := range smallFiles {
				must(b, os.WriteFile(fmt.Sprint(r.mnt, "/two/", round, "-", i), bytes.Repeat([]byte{1}, 16<<10), 0o644))
			}
		}, func() {}))
	}
	for round := range 3 {
		var first, second, beside, yielding float64 // Each measurement follows a pause, which matters on disks that allow bursts.
		time.Sleep(3 * time.Second)
		mover := largeMiB / r.rebuild(func() { first = r.stream(fmt.Sprint("two/a", round), largeMiB) }, func() {})
		time.Sleep(3 * time.Second)
		r.rebuild(func() { second = r.stream(fmt.Sprint("two/b", round), largeMiB) }, func() {
			beside = r.stream(fmt.Sprint("one/", round), largeMiB)
			left := r.status().BytesLeft
			if yielding = float64(largeMiB-left>>20) * beside / largeMiB; left == 0 {
				b.Error("the rebuild has ended before the application")
			}
		})
		b.Logf("alone: client %.0f and %.0f, mover %.0f MiB/s; together: client %.0f, mover %.0f MiB/s", first, second, mover, beside, yielding)
		large, kept = append(large, mover/first), append(kept, beside/second)
	}
	b.Logf("small files per second: %.0f", small)
	b.ReportMetric(medianOf(large), "large-ratio")
	b.ReportMetric(medianOf(small), "small-files/s")
	b.ReportMetric(medianOf(kept), "application-ratio")
	if medianOf(large) < 0.5 || medianOf(small) < 500 || medianOf(kept) < 0.7 {
		b.Errorf("large files %.2f, small files %.0f, application %.2f; want medians of 0.5, 500 and 0.7", large, small, kept)
	}
}
