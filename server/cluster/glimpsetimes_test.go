package cluster_test

import (
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/osc"
)

// TestRestartOfAnOSTMovesNoTime: the first glimpse afterwards asks under the lock that is held. Without its ctime, stat would show the
// MDT's older mtime of a file that has a writer, or had one when its snapshot was made.
func TestRestartOfAnOSTMovesNoTime(t *testing.T) {
	d, clients := lockedClients(t, 1, osc.Options{})
	writer := clients[0].open(t, 1, 1, layout.MinStripeSize)
	reader := clients[0].open(t, 1, 1, layout.MinStripeSize)
	write(t, writer, []byte("data"), 0, false)
	must(t, writer.Sync(bg))
	before, err := reader.Glimpse(bg)
	must(t, err)
	d.oss.restart()
	_, err = reader.ReadAt(bg, make([]byte, 4), 0) // It waits for the new connection.
	must(t, err)
	after, err := reader.Glimpse(bg)
	must(t, err)
	if after.Mtime != before.Mtime || after.Ctime != before.Ctime {
		t.Errorf("mtime and ctime were %v and %v, and are %v and %v", before.Mtime, before.Ctime, after.Mtime, after.Ctime)
	}
}
