package lockcache_test

import (
	"testing"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// After a reconnect a grant can arrive twice at once. A refusal of the second would make the server give away a lock that is in use.
func TestRepeatedGrantIsNotRefusedWhileTheFirstIsEntered(t *testing.T) {
	f := newFixture(t, nil)
	replies := make(chan error, 2)
	f.imp.on(wire.OpEnqueue, func(r *rpc.Request) error {
		m := r.Body.(*wirepb.EnqueueRequest)
		grant := &wirepb.CompletionAST{Own: m.Own, Lock: 0x88, ResSeq: m.ResSeq, ResOid: m.ResOid, ResType: m.ResType, Mode: m.Mode, Bits: m.Bits}
		resume := f.PauseGrants()
		defer resume()
		for range 2 {
			go func() {
				_, err := f.call(wire.OpCompletionAST, grant)
				replies <- err
			}()
		}
		if err := <-replies; err != nil {
			t.Errorf("the repeated grant: %v", err)
		}
		r.Reply.(*wirepb.EnqueueReply).Waiting = true
		return nil
	})
	g := f.acquire(read(inode(5), ldlm.Update))
	if err := <-replies; err != nil {
		t.Errorf("the first grant: %v", err)
	}
	if sent := f.imp.sent(); len(sent) != 1 {
		t.Errorf("sent while the lock is in use: %q", sent)
	}
	f.Unpin(g.Handle)
	f.imp.await(t, "cancel [88]", 1)
}
