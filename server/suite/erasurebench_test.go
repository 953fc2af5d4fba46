package suite

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
)

// codingBench compares a 4+2 file of 1 GiB with a plain one of four stripes, on six servers. Each ratio is the median of five rounds in turn.
type codingBench struct {
	*codedCluster
	b            *testing.B
	plain, coded string
	rates        map[string][]float64 // MiB/s
}

const (
	codingBenchMiB    = 1024
	codingBenchRounds = 5
)

func newCodingBench(b *testing.B) *codingBench {
	c := newCodedCluster(b, clusterOptions{servers: 6})
	c.set(b, "client1", "osc.*.near_reads=0")
	return &codingBench{
		codedCluster: c, b: b, rates: map[string][]float64{},
		plain: c.directory("plain", layout.Plain(4, layout.StripeSizeDefault)) + "/f", coded: c.directory("coded", layout.DefaultCoded(fourPlusTwo)) + "/f",
	}
}

// measure waits until the disk is idle, and times work.
func (k *codingBench) measure(what string, work func()) {
	k.await("settling", func() bool { return k.status().UnsettledFiles == 0 })
	syscall.Sync()
	began := time.Now()
	work()
	k.rates[what] = append(k.rates[what], codingBenchMiB/time.Since(began).Seconds())
}

func (k *codingBench) report(what, to string) {
	var ratios []float64
	for round, rate := range k.rates[what] {
		ratios = append(ratios, rate/k.rates[to][round])
	}
	slices.Sort(ratios)
	k.b.Logf("MiB/s: %s %.0f, %s %.0f", what, k.rates[what], to, k.rates[to])
	k.b.ReportMetric(ratios[codingBenchRounds/2], what+"/"+to)
}

func (k *codingBench) stream(name string) {
	f, err := os.Create(k.at[0] + name)
	must(k.b, err)
	piece := randomBytes(k.rng, 1<<20)
	for range codingBenchMiB {
		_, err := f.Write(piece)
		must(k.b, err)
	}
	must(k.b, errors.Join(f.Sync(), f.Close()))
}

// read measures a sequential read on the second mount, whose kernel has none of the file.
func (k *codingBench) read(what, name string) {
	shell(k.b, k.at[1], fmt.Sprintf("dd if=.%s iflag=nocache count=0 status=none", name))
	k.measure(what, func() { shell(k.b, k.at[1], fmt.Sprintf("dd if=.%s of=/dev/null bs=1M status=none", name)) })
}

// peakMiB is the most memory that any server has had resident.
func (k *codingBench) peakMiB() (peak int) {
	for _, n := range k.nodes {
		if n.mnt != "" {
			continue
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.pid.Load()))
		must(k.b, err)
		kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
		must(k.b, err)
		peak = max(peak, kib>>10)
	}
	return peak
}

func BenchmarkErasureCoding(b *testing.B) {
	k := newCodingBench(b)
	for round := range codingBenchRounds {
		k.measure("write", func() { k.stream(k.plain) })
		k.stream(k.coded)
		if round == 0 {
			b.ReportMetric(float64(k.peakMiB()), "MiB-before-coding")
		}
		k.measure("coding", func() {
			k.set(b, "mds", "lod.*.ec_delay=0")
			k.awaitStates(k.coded, "-mc-")
		})
		k.set(b, "mds", "lod.*.ec_delay=86400")
		if round == 0 {
			b.ReportMetric(float64(k.peakMiB()), "MiB-after-coding")
			b.ReportMetric(k.storedBytes()/(codingBenchMiB<<20), "stored/size")
		}
		k.measure("thaw", func() { must(b, k.overwrite(0, k.coded, make([]byte, 32<<20), 20<<20)) })
		must(b, errors.Join(os.Remove(k.at[0]+k.plain), os.Remove(k.at[0]+k.coded)))
	}
	k.report("coding", "write")
	k.report("thaw", "write")
}

func (k *codingBench) storedBytes() (stored float64) {
	for object := range new(k.layout(k.coded)).Objects {
		info, err := os.Stat(k.fileOf(object.Stripe))
		must(k.b, err)
		stored += float64(info.Sys().(*syscall.Stat_t).Blocks * 512)
	}
	return stored
}

func BenchmarkErasureReads(b *testing.B) {
	k := newCodingBench(b)
	k.stream(k.plain)
	k.stream(k.coded)
	k.code(k.coded)
	shards := k.shards(k.coded)
	for range codingBenchRounds {
		for _, name := range []string{k.plain, k.coded} { // The servers' caches fill, also after a restart.
			k.read("warming", name)
		}
		k.read("plain", k.plain)
		k.read("healthy", k.coded)
		k.whileStopped([]layout.OSTIndex{shards[0].OST, shards[1].OST}, func() { k.read("degraded", k.coded) })
	}
	k.report("healthy", "plain")
	k.report("degraded", "plain")
}
