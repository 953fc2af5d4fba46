package ost_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/lockd"
	"github.com/strakefs/strake/server/ost"
)

// A stalled disk takes a bounded number of threads, however many requests wait for it.
func TestCallsAtTheDiskAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const each, most = 200, 256
		points := failpoint.New()
		n := newNode(t, ost.Options{FailPoints: points})
		must(n.connect(rpc.KindMDT, 1).precreate(2 * each))
		peers := []*peer{n.connect(rpc.KindClient, 2), n.connect(rpc.KindClient, 3)}
		for id := range uint64(2 * each) {
			must(peers[0].write(id+1, 0, []byte("x")))
		}
		n.ok(points.Arm("delay_io", "3000", "always"))
		var readers sync.WaitGroup
		for k, p := range peers {
			p.i.SetInFlight(each, each)
			for id := range each {
				readers.Go(func() { p.wantBytes(uint64(k*each+id+1), 0, []byte("x")) })
			}
		}
		time.Sleep(2 * time.Second) // fake time
		if got := points.Count(0); got != most {
			t.Errorf("%d reads are at the disk, want %d", got, most)
		}
		readers.Wait()
	})
}

// readAs reads from the start of an object for a user.
func (p *peer) readAs(user uint32, id uint64, into []byte) error {
	m := &wirepb.ReadRequest{Object: object(id), Length: uint32(len(into))}
	m.Object.User = user
	return p.run(&rpc.Request{Op: wire.OpRead, Body: m, Into: into})
}

// Each stream is a mount that keeps its default of bytes in flight.
func TestUsersShareASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		points := failpoint.New()
		n, _, first := pair(t, ost.Options{FailPoints: points})
		must(first.write(1, 0, []byte("x")))
		n.ok(points.Arm("delay_io", "100", "always"))
		end := time.Now().Add(5 * time.Second) // fake time
		var served [2]atomic.Int64
		var readers sync.WaitGroup
		for stream := range 9 {
			p, user := n.connect(rpc.KindClient, byte(10+stream)), min(stream, 1)
			for range rpc.DefaultInFlightBytes / wire.BulkMax {
				readers.Go(func() {
					into := make([]byte, wire.BulkMax)
					for p.readAs(uint32(1+user), 1, into) == nil && time.Now().Before(end) {
						served[user].Add(1)
					}
				})
			}
		}
		readers.Wait()
		one, eight := served[0].Load(), served[1].Load()
		t.Logf("one stream: %d reads; eight streams: %d", one, eight)
		if eight == 0 || one*100 < (one+eight)*40 {
			t.Error("the user with one stream got less than 40 %")
		}
	})
}

// The holder's write-back is behind a request of its own for another object, which waits for its turn at the disk.
func TestQueuedClientKeepsARecalledLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lockTimeout = 2 * time.Second
		points, limit, reg := failpoint.New(), ost.NewDiskLimit(), stats.NewRegistry()
		limit.Register(reg)
		n, _, other := pair(t, ost.Options{FailPoints: points, DiskLimit: limit, Locks: lockd.Options{Limits: ldlm.Limits{LockTimeout: lockTimeout}}})
		n.ok(reg.Walk("oss.max_disk_calls", func(e stats.Entry) error { return e.Set("1") }))
		holder := n.mount(10)
		holder.i.SetInFlight(1, 1)
		g, _ := holder.acquire(1, ldlm.PW, extent.EOF)
		holder.keep(1, []byte("dirty"))
		holder.cache.Unpin(g.Handle)
		must(other.write(3, 0, []byte("x")))

		n.ok(points.Arm("delay_io", "10000", "once"))
		var writers sync.WaitGroup
		writers.Go(func() { must(other.write(2, 0, []byte("x"))) })
		synctest.Wait()
		writers.Go(func() { must(holder.write(3, 0, []byte("x"))) })
		synctest.Wait()
		other.wantBytes(1, 0, []byte("dirty"))
		writers.Wait()
	})
}
