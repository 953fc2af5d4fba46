package rpc_test

import (
	"testing"
	"time"

	"github.com/strakefs/strake/fs/wire"
)

func TestServerThatHasMissedTimeCutsTheConnection(t *testing.T) {
	eachTransport(t, func(t *testing.T, c *cluster) {
		c.start()
		r := c.raw()
		r.connect()
		ping := func(xid wire.XID, idle time.Duration) error {
			r.send(frame(wire.Header{Op: wire.OpPing, XID: xid, Generation: 1, LastCommitted: wire.Transno(idle.Milliseconds())}, nil))
			_, _, err := r.receive()
			return err
		}
		const idle = 200 * time.Millisecond
		time.Sleep(idle)
		for xid := range wire.XID(2) {
			if err := ping(2+xid, idle); err != nil {
				t.Fatalf("after idle time that the server has seen: %v", err)
			}
		}
		if err := ping(4, time.Hour); err == nil || isTimeout(err) {
			t.Errorf("after idle time that the server has missed: %v", err)
		}
	})
}
