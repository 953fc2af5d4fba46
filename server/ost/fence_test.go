package ost_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
)

// mdtStart is what one start of an MDT says in CONNECT.
type mdtStart struct {
	epoch      uint64
	uuid       byte
	group      uint32
	replicated bool
	proof      *wirepb.Proof
	callback   func(*env.Env, *rpc.Call) error
}

// connectAs connects an MDT that ignores a refusal in the reply, and sends its requests all the same.
func (n *node) connectAs(s mdtStart) (*peer, error) {
	p := &peer{n: n, group: s.group, i: must(rpc.NewImport(rpc.ImportOptions{
		Transport: n.pipe, Addresses: []string{"oss"}, FSName: "strake", Target: name, UUID: [16]byte{s.uuid}, Kind: rpc.KindMDT, Callback: s.callback,
		PrepareConnect: func(r *wirepb.ConnectRequest) {
			r.Proof = s.proof
			if r.Epoch, r.Group = s.epoch, s.group; s.replicated {
				r.Features = uint64(wire.FeatureFence)
			}
		},
	}))}
	n.peers = append(n.peers, p)
	return p, p.i.Connect(n.t.Context())
}

func TestFenceAdmits(t *testing.T) {
	holder := mdtStart{epoch: 5, uuid: 1}
	for _, c := range []struct {
		name               string
		first, second      mdtStart
		beside, afterCrash bool
	}{
		{"a higher epoch", holder, mdtStart{epoch: 6, uuid: 2}, true, true},
		{"a lower epoch", holder, mdtStart{epoch: 4, uuid: 2}, false, false},
		{"an equal epoch of another uuid", holder, mdtStart{epoch: 5, uuid: 2}, false, false},
		{"the same start", holder, holder, true, true},
		{"another group", holder, mdtStart{epoch: 1, uuid: 2, group: 1}, true, true},
		{"no epochs at all", mdtStart{uuid: 1}, mdtStart{uuid: 2}, true, true},
		{"an upgrade", mdtStart{uuid: 2}, holder, true, true},
		{"a downgrade", holder, mdtStart{uuid: 2}, false, true},
		{"no epoch after a replica", mdtStart{epoch: 5, uuid: 1, replicated: true}, mdtStart{uuid: 2}, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			for crash, want := range map[bool]bool{false: c.beside, true: c.afterCrash} {
				synctest.Test(t, func(t *testing.T) {
					n := newNode(t, ost.Options{})
					must(n.connectAs(c.first))
					if crash {
						n.crash()
						n.start()
					}
					p, err := n.connectAs(c.second)
					if err == nil {
						_, err = p.precreate(1)
					}
					if want && err != nil || !want && !errors.Is(err, status.Refused) {
						t.Errorf("crash %t: %v, want admitted: %t", crash, err, want)
					}
				})
			}
		})
	}
}

func TestDeposedMDTChangesNothing(t *testing.T) {
	n := newNode(t, ost.Options{})
	old := must(n.connectAs(mdtStart{epoch: 1, uuid: 1}))
	successor := must(n.connectAs(mdtStart{epoch: 2, uuid: 2}))
	must(successor.precreate(4))
	for op, body := range map[wire.Op]rpc.Message{
		wire.OpPrecreate:     &wirepb.PrecreateRequest{Orphans: true},
		wire.OpDestroy:       &wirepb.DestroyRequest{Ids: []uint64{1}},
		wire.OpObjectSetattr: &wirepb.ObjectSetattrRequest{Object: object(1)},
		wire.OpQuotaSlave:    &wirepb.QuotaSlaveRequest{First: true, Last: true},
	} {
		if _, err := old.do(op, body, nil, nil); !errors.Is(err, status.Refused) {
			t.Errorf("%v: %v", op, err)
		}
	}
	if _, err := successor.glimpse(1); err != nil || n.ost.Target().Count() != 1 {
		t.Fatalf("the successor's object: %v; %d exports", err, n.ost.Target().Count())
	}
}

// slowRemoval is a device that removes no object before proceed is closed.
type slowRemoval struct {
	store.Device
	proceed chan struct{}
	removed atomic.Int64
}

type slowObjects struct {
	store.Objects
	d *slowRemoval
}

func (d *slowRemoval) Objects() store.Objects { return slowObjects{d.Device.Objects(), d} }

func (o slowObjects) Remove(id fid.ObjectID) error {
	o.d.removed.Add(1)
	<-o.d.proceed
	return o.Objects.Remove(id)
}

func TestSuccessorWaitsForARunningOrphanCleanup(t *testing.T) {
	n, slow := newNode(t, ost.Options{}), &slowRemoval{proceed: make(chan struct{})}
	n.stop()
	n.wrap = func(d store.Device) store.Device { slow.Device = d; return slow }
	n.start()
	old := must(n.connectAs(mdtStart{epoch: 1, uuid: 1}))
	must(old.precreate(4))
	cleanup, atConnect := make(chan error, 1), make(chan int64, 1)
	go func() {
		_, err := old.do(wire.OpPrecreate, &wirepb.PrecreateRequest{Orphans: true}, nil, nil)
		cleanup <- err
	}()
	eventually(t, "the cleanup runs", func() bool { return slow.removed.Load() == 1 })
	go func() {
		must(n.connectAs(mdtStart{epoch: 2, uuid: 2}))
		atConnect <- slow.removed.Load()
	}()
	eventually(t, "the old MDT is cut off", func() bool { return old.i.State() != rpc.StateFull || len(atConnect) > 0 })
	close(slow.proceed)
	if got := <-atConnect; got != 4 {
		t.Errorf("the successor was admitted when the cleanup was at object %d of 4", got)
	}
	wantKind(t, <-cleanup, status.Refused)
}

func FuzzDecodeFence(f *testing.F) {
	f.Add([]byte("fence\x00\x00\x00\x00"), append([]byte{1}, make([]byte, 25)...))
	f.Fuzz(func(t *testing.T, k, v []byte) {
		if fence, ok := ost.DecodeFence(k, v); ok && string(fence.UUID[:]) != string(v[10:]) {
			t.Fatalf("%x decodes as %+v", v, fence)
		}
	})
}
