package ost_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/failpoint"
	"github.com/strakefs/strake/fs/rpc"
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
