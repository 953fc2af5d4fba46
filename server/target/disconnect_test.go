package target_test

import (
	"testing"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/target"
)

// The next start would wait for a client that has unmounted, and then report it as lost.
func TestDisconnectIsOnDisk(t *testing.T) {
	f := newFixture(t, target.Options{})
	s, _, err := connect(t, f.target, 1, rpc.KindClient)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.call(wire.OpDisconnect, 1, 0, nil); err != nil {
		t.Fatal(err)
	}
	f.crash()
	if n := f.target.Count(); n != 0 {
		t.Errorf("%d exports after the crash", n)
	}
}
