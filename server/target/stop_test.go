package target_test

import (
	"testing"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/target"
)

// A client resends after Stopping. Any other error reaches the application.
func TestRequestWhoseWaitTheStopEndsIsResent(t *testing.T) {
	f := newFixture(t, target.Options{})
	s, _, err := connect(t, f.target, 1, rpc.KindClient)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.call(wire.OpStatfs, 1, 0, nil); status.Of(err) != status.Stopping {
		t.Errorf("the reply is %v", err)
	}
}
