package lov_test

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/wire"
)

// TestUnalignedStridesAreReadOnce reads every fourth record as the kernel does for IO500's ior-hard: in whole pages.
func TestUnalignedStridesAreReadOnce(t *testing.T) {
	const record, stride, records, page = 47008, 4 * 47008, 200, 4096
	if os.Getpagesize() != page {
		t.Skip("with larger pages these records are a stream")
	}
	s := newSite(t, siteOptions{osts: 1})
	reader, writer := s.join(osc.Options{AheadWait: 1}), s.join(osc.Options{})
	reader.set.SetReadAhead(lov.ReadAhead{Max: 2 << 20, PerFile: 1 << 20}) // Far less than is read.
	want := make([]byte, records*stride)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // It never fails.
	mustWrite(t, writer.open(7, 1), want, 0, false)

	f, how := reader.open(7, 1), lov.How{Reader: new(lov.Reader)}
	var total uint64
	for offset := uint64(0); offset < records*stride; offset += stride {
		start, end := offset/page*page, (offset+record+page-1)/page*page
		got := make([]byte, end-start)
		if _, err := f.ReadPages(bg, got, start, how); err != nil || !bytes.Equal(got, want[start:end]) {
			t.Fatalf("the bytes at %d differ: %v", start, err)
		}
		total += end - start
	}
	requests, ahead := s.osts[0].count(wire.OpRead), reader.oscs[0].AheadHits()
	t.Logf("%d records took %d requests, and %d of %d bytes were read ahead", records, requests, ahead, total)
	if requests > records*11/10 || ahead < total*9/10 {
		t.Error("want about one request for each record, ahead of its reader")
	}
}
