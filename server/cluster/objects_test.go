package cluster_test

import (
	"bytes"
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file is the conformance suite of package lov's objects. Each case runs on a file that lies in one object of each kind.

// objectPiece is the unit in which the cases write: the granule of holes on every kind of object.
const objectPiece = 64 << 10

// objectFile is a file that two clients have open. want is what it should hold.
type objectFile struct {
	t             *testing.T
	writer, other *mount
	near, far     *client.Handle
	want          []byte
	// cool runs after each change, with the file closed. It may be nil.
	cool func(fid.FID)
}

// rest closes the file, cools it, and opens it again.
func (f *objectFile) rest() {
	if f.cool == nil {
		return
	}
	id := f.near.FID()
	must(f.t, errors.Join(f.near.Fsync(bg), f.far.Fsync(bg)))
	f.near.Release()
	f.far.Release()
	f.cool(id)
	f.near, f.far = f.writer.open(id, syscall.O_RDWR), f.other.open(id, syscall.O_RDWR)
}

func (f *objectFile) put(b []byte, off int) {
	f.writer.write(f.near, b, uint64(off))
	f.resize(max(len(f.want), off+len(b)))
	copy(f.want[off:], b)
	f.rest()
}

// resize changes want as a truncate would.
func (f *objectFile) resize(size int) {
	grown := make([]byte, size)
	copy(grown, f.want)
	f.want = grown
}

func (f *objectFile) truncate(size int) {
	setting := client.Setting{Valid: attr.ValidSize, Attr: attr.Attr{Size: uint64(size)}, Handle: f.near}
	must(f.t, f.writer.Setattr(bg, &root, f.near.FID(), &setting, new(attr.Attr)))
	f.resize(size)
	f.rest()
}

// check compares size and bytes on both clients with want.
func (f *objectFile) check() {
	f.t.Helper()
	for m, h := range map[*mount]*client.Handle{f.writer: f.near, f.other: f.far} {
		if size := m.stat(h.FID()).Size; size != uint64(len(f.want)) {
			f.t.Errorf("the size is %d, want %d", size, len(f.want))
		}
		if got := m.read(h, len(f.want)+1); !bytes.Equal(got, f.want) {
			f.t.Errorf("a read gives %d bytes that differ from the %d that were written", len(got), len(f.want))
		}
	}
}

func (f *objectFile) wantSeek(from int, hole bool, want int) {
	f.t.Helper()
	if got, err := f.far.Seek(bg, uint64(from), hole); err != nil || got != uint64(want) {
		f.t.Errorf("a seek from %d, for a hole: %v, ends at %d (%v), want %d", from, hole, got, err, want)
	}
}

func objectCases() map[string]func(f *objectFile) {
	return map[string]func(f *objectFile){
		"overwrite": func(f *objectFile) {
			f.put(healBytes(objectPiece+7), 0)
			f.check()
			f.put(healBytes(100), 4090)
		},
		"hole": func(f *objectFile) {
			f.put(healBytes(objectPiece), 0)
			f.put(healBytes(10), 3*objectPiece)
			f.wantSeek(0, true, objectPiece)
			f.wantSeek(objectPiece, false, 3*objectPiece)
		},
		"truncate": func(f *objectFile) {
			f.put(healBytes(objectPiece), 0)
			f.truncate(10)
			f.check()
			f.truncate(2 * objectPiece)
		},
		"punch": func(f *objectFile) {
			f.put(healBytes(3*objectPiece), 0)
			must(f.t, f.near.Fallocate(bg, &root, lov.PunchHole|lov.KeepSize, 100, 2*objectPiece))
			clear(f.want[100 : 100+2*objectPiece])
		},
		"allocate": func(f *objectFile) {
			f.put(healBytes(10), 0)
			must(f.t, f.near.Fallocate(bg, &root, 0, 0, objectPiece))
			f.resize(objectPiece)
		},
		"append": func(f *objectFile) {
			for i := range 3 {
				h, record := []*client.Handle{f.near, f.far}[i%2], healBytes(3000+i)
				_, err := h.Write(bg, &client.Write{Data: [][]byte{record}, HasFlags: true, Append: true})
				must(f.t, err)
				f.want = append(f.want, record...)
				f.rest()
			}
		},
		"usage": func(f *objectFile) {
			f.put(healBytes(2*objectPiece), 0)
			must(f.t, f.near.Fsync(bg))
			if got := f.other.stat(f.far.FID()).Blocks * 512; got < 2*objectPiece || got >= 3*objectPiece {
				f.t.Errorf("%d bytes take %d", 2*objectPiece, got)
			}
		},
	}
}

func TestObjectsOfEveryKindConform(t *testing.T) {
	s := newHealCluster(t, "a", "b", "c")
	other := s.mount(false)
	stripe := layout.Plain(1, 1<<20)
	mirror := layout.Plain(1, 1<<20)
	mirror.Components[0].Mirrors = layout.NewMirrors(2)
	var dom layout.Layout
	dom.Components = []layout.Component{{ID: 1, Pattern: layout.OnMDT, StripeSize: 1 << 20, StripeOffset: layout.OffsetAny}}
	dom.Components[0].Extent.End = 1 << 20
	coded := codedLayout(1 << 20)
	cooling := map[string]func(fid.FID){"coded": s.code, "decoded": func(f fid.FID) {
		s.code(f)
		s.damage(s.shard(f, 0), 0)
	}}
	for kind, template := range map[string]*layout.Layout{"stripe": &stripe, "mirror": &mirror, "DoM": &dom, "coded": &coded, "decoded": &coded} {
		for name, run := range objectCases() {
			t.Run(kind+"/"+name, func(t *testing.T) {
				f := objectFile{t: t, writer: s.m, other: other, cool: cooling[kind]}
				f.near = s.m.createBy(template.Append(nil), kind+name, syscall.O_RDWR)
				defer func() { f.near.Release() }()
				f.far = other.open(f.near.FID(), syscall.O_RDWR)
				defer func() { f.far.Release() }()
				run(&f)
				f.rest()
				f.check()
			})
		}
	}
}

// TestResyncAwaitsALateClose: the report of a close takes longer than one RESYNC waits, as it does after a truncate on slow disks.
func TestResyncAwaitsALateClose(t *testing.T) {
	s := newHealCluster(t, "a", "b", "c")
	s.mds.FailPoints = failpoint.New()
	s.restartMDS()
	coded := codedLayout(1 << 20)
	h := s.m.createBy(coded.Append(nil), "f", syscall.O_RDWR)
	s.m.write(h, healBytes(objectPiece), 0)
	must(t, h.Fsync(bg))
	if _, problem := s.mirror(h.FID(), wirepb.MirrorRequest_RESYNC); !strings.Contains(problem, "open for writing") {
		t.Errorf("the resync of an open file says %q", problem)
	}
	must(t, s.mds.FailPoints.Arm("delay_request", "2500", "op:report_sizes+times:1"))
	h.Release()
	s.code(h.FID())
}
