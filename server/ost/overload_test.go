package ost_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// hookedDevice calls a function before each write to an object.
type hookedDevice struct {
	store.Device
	before func()
}

type hookedObjects struct {
	store.Objects
	before func()
}

type hookedObject struct {
	store.Object
	before func()
}

func (d hookedDevice) Objects() store.Objects { return hookedObjects{d.Device.Objects(), d.before} }

func (s hookedObjects) Open(id fid.ObjectID) (store.Object, error) {
	ob, err := s.Objects.Open(id)
	if err != nil {
		return nil, err
	}
	return hookedObject{ob, s.before}, nil
}

func (o hookedObject) WriteAt(b []byte, off int64) error {
	o.before()
	return o.Object.WriteAt(b, off)
}

// oss is a server of several OSTs over TCP.
type oss struct {
	t       *testing.T
	stats   *stats.Registry
	address string
}

func ostName(index int) string { return fmt.Sprintf("strake-OST%04x", index) }

// newOSS starts OSTs that call before ahead of each write to their disks.
func newOSS(t *testing.T, osts int, before func(index int)) *oss {
	s := &oss{t: t, stats: stats.NewRegistry()}
	limit, targets := ost.NewDiskLimit(), map[string]rpc.Target{}
	limit.Register(s.stats)
	for index := range osts {
		device := must(memdev.Open(memdev.NewDisk(), memdev.Options{Specs: ost.Specs(), CommitInterval: -1}))
		o := must(ost.New(t.Context(), ost.Options{
			Name: ostName(index), FSName: "strake", Device: hookedDevice{device, func() { before(index) }},
			Stats: s.stats, DiskLimit: limit, ReplayWindow: -1,
		}))
		targets[o.Name()] = o
		t.Cleanup(func() {
			s.ok(o.Close(context.Background()))
			s.ok(device.Close())
		})
	}
	server := rpc.NewServer(rpc.ServerOptions{Stats: s.stats, Find: func(name string) (rpc.Target, error) { return targets[name], nil }})
	l := must(rpc.NewTCP().Listen("127.0.0.1:0"))
	s.address = l.Addr().String()
	go server.Serve(l) //nolint:errcheck // It ends with Close.
	t.Cleanup(func() { s.ok(server.Close(context.Background())) })
	// All clients are one node here.
	s.set("rpc.server.max_node_connections", 1<<20)
	s.set("rpc.server.max_node_memory_mb", 1<<20)
	s.set("obdfilter.*.max_node_exports", 1<<10)
	return s
}

func (s *oss) ok(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Error(err)
	}
}

func (s *oss) set(path string, value int) {
	s.ok(s.stats.Walk(path, func(e stats.Entry) error { return e.Set(strconv.Itoa(value)) }))
}

// sum adds up the numbers that a pattern matches.
func (s *oss) sum(pattern string) (sum int) {
	matches := 0
	s.ok(s.stats.Walk(pattern, func(e stats.Entry) error {
		n, err := strconv.Atoi(e.Text())
		sum += n
		matches++
		return err
	}))
	if matches == 0 {
		s.t.Fatalf("no parameter matches %s", pattern)
	}
	return sum
}

func (s *oss) connect(index int, kind uint32, client int) *peer {
	i := must(rpc.NewImport(rpc.ImportOptions{
		Transport: rpc.NewTCP(), Addresses: []string{s.address}, FSName: "strake", Target: ostName(index),
		UUID: [16]byte{byte(kind), byte(client), byte(client >> 8)}, Peer: "test", Kind: kind, Bulk: kind == rpc.KindClient,
	}))
	s.t.Cleanup(func() { _ = i.Close(context.Background()) })
	s.ok(i.Connect(s.t.Context()))
	return &peer{i: i}
}

func heapInUse() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapInuse + m.StackInuse)
}

// The disks of all OSTs but the last stall in a system call.
func TestManyWritersAtStalledDisks(t *testing.T) {
	const stalled, depth, writeBytes = 4, 4, 256 << 10
	writers, memoryMiB, diskCalls, stall := 48, 32, 16, time.Duration(0)
	if os.Getenv("STRAKE_SOAK") != "" {
		writers, memoryMiB, diskCalls, stall = 1000, 256, 384, 70*time.Second // longer than the timeouts for frames and eviction
	}
	var gate [2]int
	if err := syscall.Pipe(gate[:]); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(gate[0]) })
	resume := sync.OnceFunc(func() { _ = syscall.Close(gate[1]) })
	defer resume()
	var atDisk atomic.Int64
	s := newOSS(t, stalled+1, func(index int) {
		if index < stalled {
			atDisk.Add(1)
			_, _ = syscall.Read(gate[0], make([]byte, 1))
		}
	})
	s.set("rpc.server.max_memory_mb", memoryMiB)
	s.set("oss.max_disk_calls", diskCalls)
	for index := range stalled + 1 {
		must(s.connect(index, rpc.KindMDT, 0).precreate(uint64(writers)))
	}
	var peers []*peer
	for k := range writers {
		peers = append(peers, s.connect(k%stalled, rpc.KindClient, k))
	}
	sound, data := s.connect(stalled, rpc.KindClient, 0), noise(1, writeBytes)
	heap, threads := heapInUse(), pprof.Lookup("threadcreate").Count()
	var writes sync.WaitGroup
	for k, p := range peers {
		for part := range uint64(depth) {
			writes.Go(func() {
				_, err := p.write(uint64(k+1), part*writeBytes, data)
				s.ok(err)
			})
		}
	}
	eventually(t, "the limits are reached", func() bool {
		return int(atDisk.Load()) >= diskCalls*3/4 && s.sum("rpc.server.server_memory_waits") >= writers/4 && s.sum("obdfilter.*.disk_waits") > 0
	})
	time.Sleep(stall)
	must(sound.write(1, 0, data))

	calls, charged := int(atDisk.Load()), s.sum("rpc.server.memory_bytes")
	heap, threads = heapInUse()-heap, pprof.Lookup("threadcreate").Count()-threads
	t.Logf("%d writers: %d disk calls, %d more threads, %d MiB charged, %d MiB more memory", writers, calls, threads, charged>>20, heap>>20)
	// Each OST may pass the limits by one request. The heap has the clients' part too, and the unused ends of huge pages.
	if calls > diskCalls+stalled || threads > diskCalls+64+runtime.GOMAXPROCS(0) || charged > (memoryMiB+stalled)<<20 || heap > memoryMiB<<20*5/4 {
		t.Errorf("the limits are %d disk calls and %d MiB", diskCalls, memoryMiB)
	}
	resume()
	writes.Wait()
	if resent := s.sum("rpc.server.req_resent"); resent != 0 {
		t.Errorf("%d requests were sent again", resent)
	}
	eventually(t, "all memory is given back", func() bool { return s.sum("rpc.server.memory_bytes") == 0 })
	for k, p := range peers {
		if r := must(p.glimpse(uint64(k + 1))); r.Size != depth*writeBytes {
			t.Errorf("object %d has %d bytes", k+1, r.Size)
		}
	}
}
