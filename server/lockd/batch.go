package lockd

import (
	"slices"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file sends the blocking ASTs that have queued up for one client in one call. No AST waits for others to come.

// batchMax bounds the blocking ASTs of one call.
const batchMax = 256

// SetBatching tells whether the client takes blocking ASTs in batches. At first it does not.
func (cl *Client) SetBatching(on bool) { cl.batches.Store(on) }

// takeBlocking takes the blocking ASTs from the front of a client's queue, to go with one that is being sent.
func (t *sender) takeBlocking(cl *Client) (more []job) {
	if !cl.batches.Load() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for q := &cl.queue; !q.empty() && q.jobs[q.head].kind == jobBlocking && len(more) < batchMax-1; {
		more = append(more, q.pop())
	}
	return more
}

// blockingBatch sends the blocking AST first together with more. If the connection is gone it puts more back into the queue, and again
// asks the caller to do the same with first.
func (s *Server) blockingBatch(k *work, cl *Client, first *ldlm.Effect, more []job) (again bool) {
	effects := []*ldlm.Effect{first}
	for i := range more {
		if l, ok := s.ns.Lock(cl.id, more[i].effect.Handle); ok && l.Blocked {
			effects = append(effects, &more[i].effect)
		}
	}
	var m wirepb.BlockingBatch
	var reply wirepb.BlockingBatchReply
	asts := make([]wirepb.BlockingAST, len(effects))
	for i, f := range effects {
		wire.PutBlocking(&asts[i], f)
		m.Asts = append(m.Asts, &asts[i])
	}
	const what = "a batch of blocking ASTs"
	if s.told(k, cl, first, s.call(cl, &rpc.Request{Op: wire.OpBlockingBatch, Body: &m, Reply: &reply}), what) {
		for _, j := range slices.Backward(more) {
			s.send.back(cl, j)
		}
		return true
	}
	for _, f := range effects {
		if slices.Contains(reply.Unknown, uint64(f.Handle)) {
			s.told(k, cl, f, status.BadHandle, what)
		}
	}
	return false
}
