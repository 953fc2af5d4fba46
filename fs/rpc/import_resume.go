package rpc

import (
	"context"
	"errors"
)

// Resume goes on with a request under another context, and returns as Import.Do does. The target carries the request out once.
type Resume func(ctx context.Context) error

// DoResumable is Do for a request whose outcome is needed even if its caller gives up. If ctx ends first, resume is not nil and must be
// called at once, from any goroutine: r stays in use until then, and a recovery may be waiting for it.
// Precondition: r has no bulk.
func (i *Import) DoResumable(ctx context.Context, r *Request) (resume Resume, err error) {
	r.resumable = true
	err = i.Do(ctx, r)
	r.resumable = false
	if x := r.suspended; x != nil {
		r.suspended = nil
		return x.run, err
	}
	if isEndOf(ctx, err) { // It was still waiting for a slot.
		return func(ctx context.Context) error { return i.Do(ctx, r) }, err
	}
	return nil, err
}

// isEndOf reports whether an error is that of a context which has ended.
func isEndOf(ctx context.Context, err error) bool {
	return err != nil && errors.Is(err, ctx.Err())
}

// sendOnce is send, unless the reply to the request is still awaited.
func (x *exchange) sendOnce(ctx context.Context) (_ *links, err error) {
	if x.on == nil {
		x.on, err = x.send(ctx)
	}
	return x.on, err
}
