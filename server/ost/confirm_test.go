package ost_test

import (
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
)

// This MDT never polls, and never replies to the report.
func TestMDTWitnessesAnFsyncWithoutDelayingIt(t *testing.T) {
	f := newFaulty(t, ost.Options{})
	var reported atomic.Bool
	var stated atomic.Uint64
	mdt := must(rpc.NewImport(rpc.ImportOptions{
		Transport: f.pipe, Addresses: []string{"oss"}, FSName: "strake", Target: name, UUID: [16]byte{9}, Kind: rpc.KindMDT,
		PrepareConnect: func(r *wirepb.ConnectRequest) {
			r.Epoch = 5
			r.Proof = &wirepb.Proof{Mdt: &wirepb.Position{Incarnation: 1, Committed: 1}, Restore: 1, TakesOver: true}
			stated.Store(r.LastTransno)
		},
		Callback: func(_ *env.Env, c *rpc.Call) error {
			if c.Header.Transno == 0 {
				return nil
			}
			reported.Store(true)
			<-c.Context().Done()
			return nil
		},
	}))
	f.peers = append(f.peers, &peer{n: f.node, i: mdt})
	f.ok(mdt.Connect(t.Context()))
	written := must(f.c.write(1, 0, noise(1, block)))
	f.ok(f.c.sync(1))
	eventually(t, "the report", reported.Load)
	mdt.Reconnect()
	eventually(t, "the write's transno in the MDT's CONNECT", func() bool { return stated.Load() >= uint64(written) })
}
