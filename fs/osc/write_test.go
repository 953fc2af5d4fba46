package osc

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

func TestScatteredBytesLeaveTogether(t *testing.T) {
	for _, c := range []struct {
		name           string
		features       wire.Features
		runs, requests int
	}{
		{"few", wire.FeatureRuns, 10, 1},
		{"more than a write may have", wire.FeatureRuns, wire.RunsMax + 1, 2},
		{"to an older OST", 0, 10, 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, o, h := newObject(t, Options{})
			o.osc.Connected(&wirepb.ConnectReply{Grant: 1 << 30, Features: uint64(c.features)})
			want := make([]byte, 3*c.runs)
			for at := 2; at < len(want); at += 3 {
				want[at] = byte(at) | 1
				put(t, o, uint64(at), want[at:at+1])
			}
			if err := o.Flush(bg, all); err != nil || len(h.errs) > 0 {
				t.Fatal(err, h.errs)
			}
			if same := slices.Equal(f.data, want); !same || len(f.sent()) != c.requests || o.Dirty() != 0 {
				t.Errorf("%d requests, %d bytes dirty, the same bytes: %v", len(f.sent()), o.Dirty(), same)
			}
		})
	}
}

func TestBlockThatIsFilledOutOfOrder(t *testing.T) {
	for piece, leaves := range map[int]bool{smallBytes: false, largeBytes: true} {
		_, o, _ := newObject(t, Options{MaxAge: time.Hour})
		for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(DefaultRPCBytes / piece) {
			put(t, o, uint64(i*piece), make([]byte, piece))
		}
		if used := o.osc.cache.Used(); used > DefaultRPCBytes+largeBytes {
			t.Errorf("pieces of %d bytes take %d", piece, used)
		}
		if err := o.Settle(bg, all); err != nil || (o.Dirty() == 0) != leaves {
			t.Errorf("pieces of %d bytes: %d stay dirty, %v", piece, o.Dirty(), err)
		}
	}
}

func TestNoWriteSpansTheGapBetweenTwoLocks(t *testing.T) {
	_, o, _ := newObject(t, Options{})
	o.osc.scatter.Store(true)
	if n, size := o.osc.together([]*page{{start: 0, end: 2, lock: 1}, {start: 4, end: 7, lock: 1}, {start: 9, end: 10, lock: 2}}); n != 2 || size != 5 {
		t.Errorf("%d pages of %d bytes", n, size)
	}
}

func TestReplayKeepsTheGaps(t *testing.T) {
	_, o, _ := newObject(t, Options{})
	buf := make([]byte, smallBytes)
	var q rpc.Replay
	n := o.osc.fillReplay(&q, &kept{obj: o, op: wire.OpWrite, pages: []*page{{start: 1, end: 2, buf: buf}, {start: 2, end: 4, buf: buf}, {start: 8, end: 9, buf: buf}}})
	var m wirepb.WriteRequest
	if err := m.UnmarshalVT(q.Msg.Request); err != nil {
		t.Fatal(err)
	}
	if runs, err := wire.ParseRuns(nil, m.Offset, m.Runs, n); err != nil || !slices.Equal(runs, []extent.Extent{{Start: 1, End: 4}, {Start: 8, End: 9}}) {
		t.Error(runs, err)
	}
}

// TestInterleavedRecordsFitTheirBuffers: tasks that write one file in turn drift apart, and their blocks must stay until the last has passed.
func TestInterleavedRecordsFitTheirBuffers(t *testing.T) {
	const record, tasks, rounds = 47008, 4, 20
	_, o, _ := newObject(t, Options{MaxAge: time.Hour})
	for task := range tasks {
		for i := range rounds {
			put(t, o, uint64((i*tasks+task)*record), make([]byte, record))
		}
		if used := o.osc.cache.Used(); used > o.Dirty()*3/2 {
			t.Errorf("after task %d, %d bytes take %d", task, o.Dirty(), used)
		}
	}
}

// TestSumFollowsItsPage: the fake import refuses a request whose sum is not that of its bytes.
func TestSumFollowsItsPage(t *testing.T) {
	other := bytes.Repeat([]byte{2}, largeBytes)
	cut := func(o *Object) { o.Cut(largeBytes - 9) }
	for name, change := range map[string]func(*Object){
		"as it is":        func(*Object) {},
		"a byte anew":     func(o *Object) { put(t, o, 7, other[:1]) },
		"all anew":        func(o *Object) { put(t, o, 0, other) },
		"cut":             cut,
		"cut, then grown": func(o *Object) { cut(o); put(t, o, largeBytes-9, other[:9]) },
	} {
		f, o, h := newObject(t, Options{MaxAge: time.Hour})
		put(t, o, 0, bytes.Repeat([]byte{1}, 2*largeBytes))
		change(o)
		if err := o.Flush(bg, all); err != nil || len(h.errs) > 0 || len(f.sent()) == 0 {
			t.Errorf("%s: %v, %v, %d requests", name, err, h.errs, len(f.sent()))
		}
	}
}

func TestSmallerLimitsSendSooner(t *testing.T) {
	for name, lower := range map[string]func(*OSC){
		"max_pages_per_rpc": func(c *OSC) { c.maxRPC.Store(1 << 20) },
		"max_dirty_mb":      func(c *OSC) { c.maxDirty.Store(4 << 20) },
	} {
		_, o, _ := newObject(t, Options{MaxAge: time.Hour})
		lower(o.osc)
		put(t, o, 0, make([]byte, 1<<20))
		if err := o.Settle(bg, all); err != nil || o.Dirty() != 0 {
			t.Errorf("%s: %d bytes stay dirty, %v", name, o.Dirty(), err)
		}
	}
}

// TestFailedWriteThroughMayHaveGrownTheObject: an eviction fails a request in flight, whatever the OST has made of it.
func TestFailedWriteThroughMayHaveGrownTheObject(t *testing.T) {
	for kind, unsure := range map[status.Kind]bool{status.IO: true, status.NoSpace: true, status.Quota: false} {
		f, o, h := newObject(t, Options{})
		f.err = kind
		if _, err := o.WriteThrough(bg, make([]byte, smallBytes), 0, Source{}); err == nil || h.unsure.Load() != unsure || len(h.errs) > 0 {
			t.Errorf("%v: %v; unsure %v, delayed errors %v", kind, err, h.unsure.Load(), h.errs)
		}
	}
}
