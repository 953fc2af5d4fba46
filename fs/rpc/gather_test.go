package rpc_test

import (
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
)

// Of three requests that arrive together one does not end before the others are answered.
func TestAWaitingRequestKeepsNoReplyOfItsRowBack(t *testing.T) {
	for _, how := range []string{"stalls", "says that it waits", "is held"} {
		t.Run(how, func(t *testing.T) {
			for waiting := wire.XID(2); waiting <= 4; waiting++ {
				c, goOn := newCluster(t, "tcp"), make(chan struct{})
				release := sync.OnceFunc(func() { close(goOn) })
				defer release()
				c.target.serve = func(e *env.Env, call *rpc.Call) error {
					switch {
					case call.Header.XID != waiting:
						return nil
					case how == "is held":
						go func() { <-goOn; call.Finish(nil) }()
						return rpc.ErrHeld
					case how == "says that it waits":
						e.WillWait()
					}
					<-goOn
					return nil
				}
				c.start()
				r := c.raw()
				r.connect()
				var row []byte
				for xid := wire.XID(2); xid <= 4; xid++ {
					row = append(row, frame(wire.Header{Op: wire.OpGetattr, XID: xid, Generation: 1}, nil)...)
				}
				r.send(row)
				for i := range 3 {
					if i == 2 {
						release()
					}
					if h, _, err := r.receive(); err != nil || h.Status != 0 || (h.XID == waiting) != (i == 2) {
						t.Fatalf("reply %d while request %d waits: %v, %v", i, waiting, h, err)
					}
				}
			}
		})
	}
}
