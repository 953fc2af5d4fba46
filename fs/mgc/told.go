package mgc

import (
	"context"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Tell gives the MGS this process's word on how it is. id is 16 bytes of this start of the process, name tells it apart, an empty body says
// good-bye. It returns the name that others know the process by, and how long to wait until the next word.
func (m *MGC) Tell(ctx context.Context, id [16]byte, name string, body []byte) (string, time.Duration, error) {
	r := new(wirepb.TellReply)
	q := &wirepb.TellRequest{Fsname: []byte(m.o.FSName), Id: id[:], Name: []byte(name), Body: body}
	if err := m.o.Import.Do(ctx, &rpc.Request{Op: wire.OpTell, Body: q, Reply: r}); err != nil {
		return "", 0, fmt.Errorf("mgc: tell: %w", err)
	}
	return string(r.Name), time.Duration(r.NextMsec) * time.Millisecond, nil
}

// Connects counts the connections to an MGS. A new one may lead to an MGS that has not heard of this process.
func (m *MGC) Connects() uint64 { return m.o.Import.Connects() }

// Gather asks what processes have said of themselves since an earlier answer, whose Seen is seen; 0 asks for everything. watched says that
// somebody looks at it.
func (m *MGC) Gather(ctx context.Context, seen uint64, watched bool) (*wirepb.GatherReply, error) {
	r := new(wirepb.GatherReply)
	q := &wirepb.GatherRequest{Fsname: []byte(m.o.FSName), Seen: seen, Watched: watched}
	if err := m.o.Import.Do(ctx, &rpc.Request{Op: wire.OpGather, Body: q, Reply: r}); err != nil {
		return nil, fmt.Errorf("mgc: gather: %w", err)
	}
	return r, nil
}

// Ask puts a question to the process known as name and waits for its answer.
func (m *MGC) Ask(ctx context.Context, name string, question []byte) ([]byte, error) {
	r := new(wirepb.AskReply)
	q := &wirepb.AskRequest{Fsname: []byte(m.o.FSName), Name: []byte(name), Body: question}
	if err := m.o.Import.Do(ctx, &rpc.Request{Op: wire.OpAsk, Body: q, Reply: r}); err != nil {
		return nil, fmt.Errorf("mgc: ask %s: %w", name, err)
	}
	return r.Body, nil
}

// Answer answers a question that came with Ask. trusted says that it comes from the process of the MGS. The question is the caller's; the
// answer has less than wire.BodyMax bytes.
type Answer func(ctx context.Context, question []byte, trusted bool) ([]byte, error)

// Callback is the callback of an import of the MGS, for [rpc.ImportOptions]; with a nil Answer it knows no call.
func Callback(answer Answer) func(*env.Env, *rpc.Call) error {
	return func(_ *env.Env, c *rpc.Call) error {
		if c.Header.Op != wire.OpAsked || answer == nil {
			return status.NotSystem
		}
		q := new(wirepb.AskRequest)
		if err := c.Decode(q); err != nil {
			return err
		}
		body, err := answer(c.Context(), q.Body, q.Trusted)
		if err != nil {
			return err
		}
		c.Reply = &wirepb.AskReply{Body: body}
		return nil
	}
}
