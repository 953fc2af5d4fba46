package peers

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/rules/placement"
)

// ErrAbsent is wrapped by the error of a request to an MDT that is not connected, or has gone away meanwhile. Its kind is status.Again.
var ErrAbsent = status.Errorf(status.Again, "is not connected")

// Verb names a request of type Q to an MDT, whose reply is an R.
type Verb[Q, R any] string

// None is a request or a reply without content.
type None struct{}

// Handle sets what this MDT runs for the verb. Call it before the MDT is served. A handler may block. Its context ends with the
// connection or the Set, but not when a remote caller gives up. Of its error, the kind and the text reach another MDT.
func (v Verb[Q, R]) Handle(s *Set, serve func(context.Context, Q) (R, error)) {
	s.handlers.Store(string(v), handler(func(ctx context.Context, request []byte) ([]byte, error) {
		var q Q
		if err := json.Unmarshal(request, &q); err != nil {
			return nil, status.Errorf(status.Protocol, "%s: %v", v, err)
		}
		reply, err := serve(ctx, q)
		if err != nil {
			return nil, err
		}
		return json.Marshal(reply)
	}))
}

// Call sends a request to an MDT, which may be this one, and waits for the reply. For an MDT that the file system does not have, the
// error is of kind NoDevice.
func (v Verb[Q, R]) Call(ctx context.Context, s *Set, mdt uint32, q Q) (reply R, err error) {
	request, err := json.Marshal(q)
	if err != nil {
		return reply, err
	}
	encoded, err := s.call(ctx, mdt, string(v), request)
	if err == nil {
		err = json.Unmarshal(encoded, &reply)
	}
	return reply, err
}

// Result is what one MDT has replied.
type Result[R any] struct {
	MDT   uint32
	Reply R
	Err   error
}

// CallEach sends a request to several MDTs at once. It returns all results, in the order of the MDTs, and the first error among them.
func (v Verb[Q, R]) CallEach(ctx context.Context, s *Set, mdts placement.MDTs, q Q) (results []Result[R], err error) {
	for mdt := range mdts.All {
		results = append(results, Result[R]{MDT: mdt})
	}
	var calls sync.WaitGroup
	for i := range results {
		r := &results[i]
		calls.Go(func() { r.Reply, r.Err = v.Call(ctx, s, r.MDT, q) })
	}
	calls.Wait()
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return results, err
}

func (s *Set) call(ctx context.Context, mdt uint32, verb string, request []byte) ([]byte, error) {
	if mdt == s.o.Self {
		return s.run(ctx, verb, request)
	}
	if !s.All().Has(mdt) {
		return nil, status.Errorf(status.NoDevice, "the file system has no %s", s.Name(mdt))
	}
	l := s.linkTo(mdt)
	if l == nil || !l.awaitStart(ctx) {
		return nil, cmp.Or(ctx.Err(), s.absent(mdt))
	}
	kind, reply, err := l.exchange(ctx, s.lastCall.Add(1), verb, request)
	switch {
	case err != nil, kind == status.Stopping:
		return nil, cmp.Or(ctx.Err(), s.absent(mdt))
	case kind != status.OK:
		return nil, status.Errorf(kind, "%s", reply)
	}
	return reply, nil
}

func (s *Set) absent(mdt uint32) error { return fmt.Errorf("%s %w", s.Name(mdt), ErrAbsent) }
