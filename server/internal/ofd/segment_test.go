package ofd

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

func TestSegmentAndMarkGolden(t *testing.T) {
	var s segment
	s.blocks[1] = entry{sum: 0x01020304}
	if b, zeros := s.encode(env.New()); zeros || hex.EncodeToString(b) != "0100"+"00000000"+"01020304" {
		t.Errorf("%x", b)
	}
	s.blocks[1].state, s.blocks[4].state = bad, noChecksum
	if b, _ := s.encode(env.New()); hex.EncodeToString(b) != "0101"+"0801"+strings.Repeat("00", 62)+"00000000"+"01020304" {
		t.Errorf("%x", b)
	}
	m := mark{hasFloor: true, floor: 1, unflushed: extent.Extent{Start: 2, End: 3}}
	m.addRegion(extent.Extent{Start: 5, End: 6})
	const want = "0201" + "0000000000000001" + "0000000000000002" + "0000000000000003" + "0000000000000000" + "0000000001000000"
	if got := hex.EncodeToString(m.append(nil)); got != want {
		t.Error(got)
	}
}

func FuzzSegment(f *testing.F) {
	f.Add([]byte{1, 0, 1, 2, 3, 4})
	f.Add(append([]byte{1, 1, 0xe4}, make([]byte, 67)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var s, again segment
		if s.parse(b) != nil {
			return
		}
		c, _ := s.encode(env.New())
		if err := again.parse(c); err != nil || again != s {
			t.Fatalf("%x, again %x: %v", b, c, err)
		}
		if n := s.blocks[0].rewritten(make([]byte, BlockBytes)); n >= BlockBytes {
			t.Fatal(n)
		}
	})
}

func FuzzMark(f *testing.F) {
	f.Add([]byte{1}, uint64(5))
	f.Add(append([]byte{2, 1}, bytes.Repeat([]byte{0, 0, 0, 0, 0, 1, 2, 3}, 5)...), uint64(1<<20))
	f.Fuzz(func(t *testing.T, b []byte, size uint64) {
		var m, again mark
		if m.parse(b) != nil {
			return
		}
		if err := again.parse(m.append(nil)); err != nil || again != m {
			t.Fatalf("%+v, again %+v: %v", m, again, err)
		}
		end := uint64(0)
		for _, ext := range m.writePending(size) {
			if ext.Empty() || ext.Start < end || ext != WholeBlocks(ext) {
				t.Fatalf("%+v has write-pending %v", m, m.writePending(size))
			}
			end = ext.End
		}
	})
}

func FuzzCursor(f *testing.F) {
	f.Add(place{id: fid.ObjectID{ID: 3}, off: 1 << 20}.cursor())
	f.Fuzz(func(t *testing.T, b []byte) {
		if p := placeOf(b); p.off > MaxObjectBytes || p.off%BlockBytes != 0 || placeOf(p.cursor()) != p {
			t.Fatalf("%+v", p)
		}
	})
}

// TestChangedSumsAreBounded: scattered writes and large truncates do not keep more than the bound until the commit.
func TestChangedSumsAreBounded(t *testing.T) {
	o, e := bare(t, inMemory(t), 1, Options{}), env.New()
	ob, err := o.Objects.acquire(e, fid.ObjectID{ID: 1}, ioExclusive)
	if err != nil {
		t.Fatal(err)
	}
	defer o.Objects.release(ob, ioExclusive)
	o.Writer.sums.dirty.Store(dirtySegmentsMax - 10) // Other objects have these.
	held, err := o.Writer.begin(t.Context(), env.New(), ob, extent.Extent{End: 1 << 30}, extent.EOF)
	if err != nil {
		t.Fatal(err)
	}
	defer o.Writer.locks.unlock(ob, held)
	for i := range uint64(segmentBatch + 5) {
		req := &Write{Runs: []extent.Extent{{Start: i << 20, End: i<<20 + 1}}, Data: []byte{1}}
		if err := o.Writer.writeRuns(t.Context(), e, ob, req); err != nil || len(ob.pending.dirty) > 10 {
			t.Fatalf("%d segments, %v", len(ob.pending.dirty), err)
		}
	}
	err = o.Writer.zero(t.Context(), e, ob, extent.Extent{End: extent.EOF}, func() error { return nil })
	if err != nil || len(ob.pending.dirty) > 10 {
		t.Fatalf("%d segments, %v", len(ob.pending.dirty), err)
	}
	if _, err := o.Writer.sums.spill(ob); err != nil {
		t.Fatal(err)
	}
	if list, err := o.Writer.sums.recordedOrLostSegments(e, ob, extent.Extent{End: extent.EOF}, 1); err != nil || len(list) > 0 {
		t.Errorf("left: %v, %v", list, err)
	}
}
