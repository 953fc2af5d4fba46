package cluster_test

import (
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

// BenchmarkCachedStat is what the kernel's requests about a file cost the client while locks cover it.
func BenchmarkCachedStat(b *testing.B) {
	m := newCluster(b, clusterOptions{}).mount(false)
	h := m.create("f", syscall.O_WRONLY)
	h.Release()
	must(b, m.mdc.DrainReports(bg))
	var a attr.Attr
	for name, call := range map[string]func() error{
		"Getattr": func() error { return m.Getattr(bg, &root, h.FID(), &a) },
		"Lookup":  func() error { return m.Lookup(bg, &root, fid.Root, "f", &a) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := call(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
