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
	reader, writer := s.join(osc.Options{}), s.join(osc.Options{})
	reader.set.SetReadAhead(lov.ReadAhead{Max: 4 << 20, PerFile: 2 << 20}) // Far less than is read.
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
	if requests > records/8 || ahead < total*9/10 {
		t.Error("want many records in each request, ahead of their reader")
	}
}

func TestRecordsThatWereReadAheadFollowChanges(t *testing.T) {
	const record, stride, records = 1000, 9000, 300
	for _, keep := range []bool{false, true} {
		s := newSite(t, siteOptions{osts: 2})
		reader := s.join(osc.Options{})
		reader.set.SetReadAhead(lov.ReadAhead{Max: 8 << 20, PerFile: 1 << 20})
		files := []*lov.File{reader.open(7, 2), s.join(osc.Options{}).open(7, 2)}
		want := bytes.Repeat([]byte{1}, records*stride)
		mustWrite(t, files[1], want, 0, false)
		how := lov.How{Reader: new(lov.Reader), Keep: keep}
		for i := range records {
			offset := uint64(i * stride)
			if turn := i / 30; i%30 == 29 { // Either client writes the next record, through its cache or past it.
				want[offset] = 2
				mustWrite(t, files[turn%2], []byte{2}, offset, turn%4 < 2)
			}
			got := make([]byte, record)
			if _, err := files[0].Read(bg, got, offset, &how); err != nil || !bytes.Equal(got, want[offset:][:record]) {
				t.Fatalf("record %d differs: %v", i, err)
			}
		}
		if reader.oscs[0].AheadHits() == 0 {
			t.Error("nothing was read ahead")
		}
	}
}

// A handle past the kernel's pages reads exact bytes, and keeps their whole pages.
func TestKeptRecordsComeInBatches(t *testing.T) {
	const record, stride, records = 47008, 4 * 47008, 200
	for _, stripes := range []int{1, 2} { // A record that spans objects is kept by another path.
		s := newSite(t, siteOptions{osts: 2})
		reader := s.join(osc.Options{})
		reader.set.SetReadAhead(lov.ReadAhead{Max: 16 << 20, PerFile: 2 << 20})
		f, how := reader.open(7, stripes), lov.How{Reader: new(lov.Reader), Keep: true}
		mustWrite(t, f, make([]byte, records*stride), 0, true) // That leaves the locks.
		for offset := uint64(0); offset < records*stride; offset += stride {
			if n, err := f.Read(bg, make([]byte, record), offset, &how); n != record {
				t.Fatalf("%d bytes at %d: %v", n, offset, err)
			}
		}
		if requests := s.osts[0].count(wire.OpRead) + s.osts[1].count(wire.OpRead); requests > records/4 {
			t.Errorf("%d stripes: %d records took %d requests", stripes, records, requests)
		}
	}
}
