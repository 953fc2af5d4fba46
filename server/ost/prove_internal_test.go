package ost

import (
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// One client can prove the OST outdated while the replay of another is queued. Recovery would count any status but NotConnected as a
// refused replay, and health would report a lost client.
func TestOutdatedOSTDisconnectsAReplay(t *testing.T) {
	var o OST
	o.standing.outdated.Store(true)
	var call rpc.Call
	call.Header.Op = wire.OpPunch
	if err := (handler{&o}).Serve(env.New(), nil, &call); status.Of(err) != status.Again {
		t.Errorf("a new request: got %v, want %v", err, status.Again)
	}
	call.Header.Flags = wire.FlagReplay
	if err := (handler{&o}).Serve(env.New(), nil, &call); status.Of(err) != status.NotConnected {
		t.Errorf("a replay: got %v, want %v", err, status.NotConnected)
	}
}
