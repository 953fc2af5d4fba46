package ost

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/incarnation"
	"github.com/strakefs/strake/server/target"
)

// One client can prove the OST outdated while the request of another is queued. Recovery would count any status but NotConnected as a
// refused replay, and health would report a lost client. An application would get EAGAIN.
func TestOutdatedOSTDisconnectsClients(t *testing.T) {
	var o OST
	o.standing.outdated.Store(true)
	var call rpc.Call
	call.Header.Op = wire.OpPunch
	if err := (handler{&o}).Serve(env.New(), &target.Export{Kind: rpc.KindMDT}, &call); status.Of(err) != status.Again {
		t.Errorf("the MDT's request: got %v, want %v", err, status.Again)
	}
	if err := (handler{&o}).Serve(env.New(), &target.Export{Kind: rpc.KindClient}, &call); status.Of(err) != status.NotConnected {
		t.Errorf("a client's request: got %v, want %v", err, status.NotConnected)
	}
}

func TestReplyOfTheMDTConfirmsOnlyEarlierConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, replies := newConfirmations(t.Context()), make(chan error)
		go c.run(func(context.Context) error { return <-replies })
		reply := func(err error, want uint64) {
			t.Helper()
			replies <- err
			synctest.Wait()
			if got := c.confirmed.Load(); got != want {
				t.Fatalf("after the reply %v ticket %d is confirmed, want %d", err, got, want)
			}
		}
		first := c.draw()
		synctest.Wait()
		second := c.draw()
		reply(nil, first)
		reply(status.NotConnected, first)
		reply(nil, second)
		c.stop()
		if err := c.await(t.Context(), second+1); err != status.Stopping {
			t.Errorf("a wait on an OST that stops: %v", err)
		}
	})
}

func TestWritesAfterARollbackWithMemoryDoNotHideIt(t *testing.T) {
	s := standing{self: 7, history: incarnation.History{Ends: map[uint64]uint64{7: 300}}}
	s.noteStated(100)
	for seen, want := range map[uint64]wirepb.ConnectReply_Verdict{100: wirepb.ConnectReply_CURRENT, 200: wirepb.ConnectReply_OST_OUTDATED} {
		proof := &wirepb.Proof{Ost: &wirepb.Position{Incarnation: 7, Committed: seen}}
		if got := s.checkProof(firstGroup, proof, false, false).Verdict; got != want {
			t.Errorf("the MDT has seen transno %d: got %v, want %v", seen, got, want)
		}
	}
}
