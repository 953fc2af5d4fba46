package mgs

import (
	"context"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// isHealthRequest reports whether a call is a question to no process. That asks for the file system's health, which every node may know.
func isHealthRequest(c *rpc.Call) bool {
	var q wirepb.AskRequest
	return c.Header.Op == wire.OpAsk && c.Decode(&q) == nil && len(q.Name) == 0
}

// serveHealth answers such a call.
func (m *MGS) serveHealth(c *rpc.Call) error {
	if m.o.Verdict == nil {
		return status.NotSystem
	}
	ctx, cancel := context.WithTimeout(c.Context(), askTime)
	go func() { // The connection bounds how many calls are held, and Verdict shares its work among them.
		defer cancel()
		body, err := m.o.Verdict(ctx)
		if err == nil {
			c.Reply = &wirepb.AskReply{Body: body}
		}
		c.Finish(err)
	}()
	return rpc.ErrHeld
}
