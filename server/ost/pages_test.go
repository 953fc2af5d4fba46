package ost_test

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
)

// socket is TCP under the harness's address.
type socket struct {
	rpc.Transport
	at string
}

func (s *socket) Listen(string) (net.Listener, error) {
	l, err := s.Transport.Listen("127.0.0.1:0")
	if err == nil {
		s.at = l.Addr().String()
	}
	return l, err
}

func (s *socket) Dial(ctx context.Context, _ string) (net.Conn, error) {
	return s.Transport.Dial(ctx, s.at)
}

// readUnder reads under a lock.
func (m *mount) readUnder(lock ldlm.Handle, id, off uint64, into []byte) (int, error) {
	r := rpc.Request{Op: wire.OpRead, Body: &wirepb.ReadRequest{Object: object(id), Offset: off, Length: uint32(len(into)), Lock: uint64(lock)}, Into: into}
	err := m.i.Do(context.Background(), &r)
	return r.N, err
}

// TestReadsLeaveThePageCacheWithoutACopy: those of whole blocks do, and all reads are right, whatever was
// written, cut or destroyed before.
func TestReadsLeaveThePageCacheWithoutACopy(t *testing.T) {
	reg := stats.NewRegistry()
	n := boltNode(t, &socket{Transport: rpc.NewTCP()}, ost.Options{Stats: reg})
	must(n.connect(rpc.KindMDT, 1).precreate(4))
	m := n.mount(10)
	_, lock := m.acquire(1, ldlm.PW, 1<<30)
	uncopied := reg.Counter("obdfilter."+name+".read_bytes_uncopied", "")
	want := make([]byte, 3<<20)
	for i := range want {
		want[i] = byte(i * 7 >> 8)
	}
	put := func(off, end int) {
		t.Helper()
		r := &wirepb.WriteRequest{Object: object(1), Lock: uint64(lock), Offset: uint64(off), Uid: 1}
		if _, err := m.do(wire.OpWrite, r, nil, want[off:end]); err != nil {
			t.Fatal(err)
		}
	}
	got := make([]byte, 1<<20)
	for _, step := range []struct {
		name   string
		change func()
		off    int
		sent   bool
	}{
		{"one write", func() { put(0, 2<<20); put(2<<20, 3<<20) }, 0, true},
		{"parts of two writes", func() {}, 3 << 19, true},
		{"not whole blocks", func() {}, 4095, false},
		{"from the second block", func() {}, 4096, true},
		{"a byte changed", func() { want[70_000]++; put(70_000, 70_001) }, 0, true},
		{"beside it", func() {}, 1 << 20, true},
		{"a block written anew", func() { want[65_536]++; put(65_536, 131_072) }, 0, true},
		{"cut and written again", func() {
			if err := m.truncate(1, 1<<20); err != nil {
				t.Fatal(err)
			}
			put(1<<20, 3<<20)
		}, 0, true},
		{"what was written after it", func() {}, 2 << 20, true},
	} {
		step.change()
		before := uncopied.Load()
		k, err := m.readUnder(lock, 1, uint64(step.off), got)
		if err != nil || k != len(got) || !bytes.Equal(got, want[step.off:][:len(got)]) {
			t.Fatalf("%s: %d bytes, %v, or others than written", step.name, k, err)
		}
		if sent := uncopied.Load() > before; sent != step.sent {
			t.Errorf("%s: without a copy %v, want %v", step.name, sent, step.sent)
		}
	}
	if got := must(m.read(1, 0, 1<<20)); !bytes.Equal(got, want[:1<<20]) {
		t.Error("a read without a lock gives other bytes")
	}
}

// TestBytesChangeOnTheirWay: a client that writes what it is reading, which no lock keeps it from, gets bytes that match a sum, again and
// again: the old ones or the new ones, never an error.
func TestBytesChangeOnTheirWay(t *testing.T) {
	writes := 200
	if testing.Short() {
		writes = 60
	}
	reg := stats.NewRegistry()
	n := boltNode(t, &socket{Transport: rpc.NewTCP()}, ost.Options{Stats: reg})
	must(n.connect(rpc.KindMDT, 1).precreate(4))
	m := n.mount(10)
	_, lock := m.acquire(1, ldlm.PW, 1<<30)
	const size = 1 << 20
	if err := m.writeUnder(lock, 1, make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	var done atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		defer done.Store(true)
		for i := range writes {
			if err := m.writeUnder(lock, 1, bytes.Repeat([]byte{byte(i)}, size)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	got := make([]byte, size)
	for !done.Load() {
		if k, err := m.readUnder(lock, 1, 0, got); err != nil || k != size {
			t.Fatalf("%d bytes, %v", k, err)
		}
	}
	wg.Wait()
	if k, err := m.readUnder(lock, 1, 0, got); err != nil || k != size || !bytes.Equal(got, bytes.Repeat([]byte{byte(writes - 1)}, size)) {
		t.Errorf("at the end: %d bytes, %v, or others than the last write's", k, err)
	}
}
