package ost

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/target"
)

// One client can prove the OST outdated while the replay of another is queued. Recovery would count any status but NotConnected as a
// refused replay, and health would report a lost client.
func TestOutdatedOSTDisconnectsAReplay(t *testing.T) {
	o := OST{confirmations: newConfirmations(t.Context())}
	export := &target.Export{State: new(peer)}
	o.standing.outdated.Store(true)
	var call rpc.Call
	call.Header.Op = wire.OpPunch
	if err := (handler{&o}).Serve(env.New(), export, &call); status.Of(err) != status.Again {
		t.Errorf("a new request: got %v, want %v", err, status.Again)
	}
	call.Header.Flags = wire.FlagReplay
	if err := (handler{&o}).Serve(env.New(), export, &call); status.Of(err) != status.NotConnected {
		t.Errorf("a replay: got %v, want %v", err, status.NotConnected)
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
