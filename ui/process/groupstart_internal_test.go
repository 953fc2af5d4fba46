package process

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/server"
)

func TestChangeOfTheGroupWaitsForTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := group{&Process{hasNode: make(chan struct{})}}
		if err := g.Change(t.Context(), "unknown", ""); !errors.Is(err, command.ErrStarting) {
			t.Errorf("on a node that never starts: %v", err)
		}
		result := make(chan error, 1)
		go func() { result <- g.Change(t.Context(), "unknown", "") }()
		synctest.Wait()
		g.p.node.Store(&server.Node{})
		close(g.p.hasNode)
		if err := <-result; status.Of(err) != status.Invalid {
			t.Errorf("on a node that starts meanwhile: %v, want the refusal of the verb", err)
		}
	})
}
