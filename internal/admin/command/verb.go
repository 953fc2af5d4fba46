package command

import (
	"context"
	"encoding/json"

	"github.com/strakefs/strake/fs/status"
)

// Leader carries requests to the process that serves the MDT. server.Node implements it, and describes the methods.
type Leader interface {
	AskLeader(ctx context.Context, verb string, in, out any) error
	HandleAtLeader(verb string, fn func(ctx context.Context, in json.RawMessage) (any, error))
}

// Verb names a request of type Q from any replica to the leader, whose reply is an R. Both travel as JSON.
type Verb[Q, R any] string

// NoReply is the reply of a request that has none. It is always nil.
type NoReply any

// Call sends a request, and blocks until its reply.
func (v Verb[Q, R]) Call(ctx context.Context, l Leader, q Q) (reply R, err error) {
	err = l.AskLeader(ctx, string(v), q, &reply)
	return reply, err
}

// Handle sets what this process runs for the verb while it leads. After status.WrongTarget the request is sent again.
func (v Verb[Q, R]) Handle(l Leader, handler func(context.Context, Q) (R, error)) {
	l.HandleAtLeader(string(v), func(ctx context.Context, in json.RawMessage) (any, error) {
		var q Q
		if err := json.Unmarshal(in, &q); err != nil {
			return nil, status.Errorf(status.Protocol, "%s: %v", v, err)
		}
		return handler(ctx, q)
	})
}
