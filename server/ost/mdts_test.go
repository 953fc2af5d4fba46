package ost_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
)

func startOf(group byte) mdtStart { return mdtStart{epoch: 1, uuid: 1 + group, group: uint32(group)} }

func TestMDTReachesOnlyItsOwnGroup(t *testing.T) {
	n := newNode(t, ost.Options{})
	first, further := must(n.connectAs(startOf(0))), must(n.connectAs(startOf(1)))
	must(first.precreate(4))
	must(further.precreate(4))
	for _, c := range []struct {
		op   wire.Op
		body rpc.Message
	}{
		{wire.OpPrecreate, &wirepb.PrecreateRequest{Orphans: true}},
		{wire.OpPrecreate, &wirepb.PrecreateRequest{ListUpto: 4, DestroyEmpty: true}},
		{wire.OpDestroy, &wirepb.DestroyRequest{Ids: []uint64{1}}},
		{wire.OpObjectSetattr, &wirepb.ObjectSetattrRequest{Object: object(1)}},
		{wire.OpPunch, &wirepb.PunchRequest{Object: object(1), End: extent.EOF}},
		{wire.OpRead, &wirepb.ReadRequest{Object: object(1), Length: 1}},
		{wire.OpHeal, &wirepb.HealRequest{Verb: wirepb.HealRequest_HOLD, Object: object(1), Hold: 1, End: extent.EOF}},
		{wire.OpHeal, &wirepb.HealRequest{Verb: wirepb.HealRequest_ACCEPT, Object: object(1)}},
		{wire.OpHeal, &wirepb.HealRequest{Verb: wirepb.HealRequest_DISMISS, Dismissed: []*wirepb.Object{object(1)}}},
		{wire.OpQuotaSlave, &wirepb.QuotaSlaveRequest{First: true, Last: true}},
		{wire.OpSnapshot, &wirepb.SnapshotRequest{}},
	} {
		if _, err := further.do(c.op, c.body, nil, nil); !errors.Is(err, status.Perm) {
			t.Errorf("%v %v: %v", c.op, c.body, err)
		}
	}
	_, err := further.write(1, 0, []byte("x"))
	wantKind(t, err, status.Perm)
	must(further.do(wire.OpDestroy, &wirepb.DestroyRequest{Group: 1, Ids: []uint64{1}}, nil, nil))
	if !must(first.glimpse(1)).Exists {
		t.Error("the object of MDT 0 is gone")
	}
}

// TestGroupsAboveTheLastMDTAreRefused: undo files and aliases have those.
func TestGroupsAboveTheLastMDTAreRefused(t *testing.T) {
	n := newNode(t, ost.Options{})
	must(n.connectAs(startOf(fid.MaxMDTs - 1)))
	for _, group := range []uint32{fid.MaxMDTs, 128, 256} {
		_, _, err := n.ost.Connect(t.Context(), nil, &wirepb.ConnectRequest{Kind: rpc.KindMDT, Group: group, Uuid: make([]byte, 16)})
		wantKind(t, err, status.Protocol)
	}
}

func TestExportKeepsItsGroupOverARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, ost.Options{})
		must(n.connectAs(startOf(0)))
		must(n.connectAs(startOf(1)))
		n.crash()
		n.start()
		must(n.connectAs(mdtStart{epoch: 2, uuid: 9, group: 1}))
		groups := map[byte]uint32{}
		for _, x := range n.ost.Target().Exports() {
			groups[x.UUID[0]] = x.Group
		}
		if _, kept := groups[1]; !kept || len(groups) != 2 || groups[9] != 1 {
			t.Errorf("the groups by uuid are %v, want MDT 0 and the new start of MDT 1", groups)
		}
	})
}

func TestRefusalGoesToTheObjectsMDT(t *testing.T) {
	n := newNode(t, ost.Options{})
	first, further := must(n.connectAs(startOf(0))), must(n.connectAs(startOf(1)))
	must(first.precreate(1))
	first.hold(1, 7)
	first.release(1)
	n.features = wire.FeatureMirror
	wantKind(t, n.connect(rpc.KindClient, 5).writeAs(0, 6), status.Stale)
	for want, mdt := range []*peer{further, first} {
		var state wirepb.HealReply
		must(mdt.do(wire.OpHeal, &wirepb.HealRequest{Verb: wirepb.HealRequest_STATE}, &state, nil))
		if len(state.Refusals) != want {
			t.Errorf("MDT %d gets the refusals %v, want %d", mdt.group, state.Refusals, want)
		}
	}
}

func TestFullOSTAsksAllMDTsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, ost.Options{})
		asked := make(chan byte, 2)
		silence, end := context.WithTimeout(t.Context(), time.Second)
		defer end()
		for group := range byte(2) {
			start := startOf(group)
			start.callback = func(_ *env.Env, c *rpc.Call) error {
				if c.Header.Op == wire.OpReclaim && silence.Err() == nil {
					asked <- group
					<-silence.Done()
				}
				return status.NoSpace
			}
			must(must(n.connectAs(start)).precreate(1))
		}
		_, err := n.connect(rpc.KindClient, 5).do(wire.OpFallocate, &wirepb.FallocateRequest{Object: object(1), Length: 1 << 43}, nil, nil)
		wantKind(t, err, status.NoSpace)
		if len(asked) != 2 {
			t.Errorf("%d MDTs were asked before the first replied, want 2", len(asked))
		}
	})
}

func TestOnlyMDT0ConfirmsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, ost.Options{AwaitMDT: true})
		called := make(chan byte, 16)
		for group := range byte(2) {
			start := startOf(group)
			start.proof = &wirepb.Proof{Mdt: &wirepb.Position{Incarnation: 1, Committed: 1}}
			start.callback = func(*env.Env, *rpc.Call) error {
				called <- group
				return nil
			}
			admission := &wirepb.ProveRequest{Mdt: start.proof.Mdt, Ost: &wirepb.Position{Incarnation: n.ost.Instance()}}
			must(must(n.connectAs(start)).do(wire.OpProve, admission, nil, nil))
		}
		n.connect(rpc.KindClient, 5)
		if group := <-called; group != 0 {
			t.Errorf("the OST has called MDT %d", group)
		}
	})
}
