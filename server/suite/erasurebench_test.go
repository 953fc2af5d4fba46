package suite

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
)

// BenchmarkErasureCoding compares a 4+2 file of 1 GiB with a plain one of four stripes, on six servers. Each figure is the median of five rounds
// in turn. Reads are sequential and pass the kernel's cache of the mount.
func BenchmarkErasureCoding(b *testing.B) {
	const mib, rounds = 1024, 5
	c := newCodedCluster(b, clusterOptions{servers: 6})
	c.set(b, "client1", "osc.*.near_reads=0")
	plain, coded := c.directory("plain", layout.Plain(4, layout.StripeSizeDefault))+"/f", c.directory("coded", layout.DefaultCoded(fourPlusTwo))+"/f"
	seconds := map[string][]float64{}
	measure := func(what string, work func()) {
		began := time.Now()
		work()
		seconds[what] = append(seconds[what], time.Since(began).Seconds())
	}
	write := func(name string) {
		shell(b, c.at[0], fmt.Sprintf("rm -f .%s; yes | dd of=.%[1]s bs=1M count=%d iflag=fullblock conv=fsync status=none", name, mib))
	}
	read := func(name string) func() {
		shell(b, c.at[1], fmt.Sprintf("dd if=.%s iflag=nocache count=0 status=none", name))
		return func() { shell(b, c.at[1], fmt.Sprintf("dd if=.%s of=/dev/null bs=1M status=none", name)) }
	}
	c.set(b, "mds", "lod.*.ec_delay=86400")
	for range rounds {
		measure("write", func() { write(plain) })
		write(coded)
		c.await("settling", func() bool { return c.status().UnsettledFiles == 0 })
		measure("coding", func() {
			c.set(b, "mds", "lod.*.ec_delay=0")
			c.awaitStates(coded, "-mc-")
		})
		c.set(b, "mds", "lod.*.ec_delay=86400")
		measure("plain read", read(plain))
		measure("healthy read", read(coded))
		shards := c.shards(coded)
		c.whileStopped([]layout.OSTIndex{shards[0].OST, shards[1].OST}, func() { measure("degraded read", read(coded)) })
	}
	median := func(what string) float64 { return slices.Sorted(slices.Values(seconds[what]))[rounds/2] }
	b.ReportMetric(median("write")/median("coding"), "coding/write")
	b.ReportMetric(median("plain read")/median("healthy read"), "healthy/plain")
	b.ReportMetric(median("plain read")/median("degraded read"), "degraded/plain")

	var stored int64
	for object := range new(c.layout(coded)).Objects {
		info, err := os.Stat(c.fileOf(object.Stripe))
		must(b, err)
		stored += info.Sys().(*syscall.Stat_t).Blocks * 512
	}
	b.ReportMetric(float64(stored)/(mib<<20), "stored/size")
}
