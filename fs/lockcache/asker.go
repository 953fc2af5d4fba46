package lockcache

import (
	"context"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/internal/base/fair"
)

// Caller is a system call that can find out its user and job. A context offers it under fair.Key.
type Caller interface {
	Asker() ldlm.Asker
}

// askerOf is r.By, or else the caller of ctx, as for a stat of a file that is not open. A glimpse never waits, and is too frequent to look that up.
func askerOf(ctx context.Context, r *Request) ldlm.Asker {
	if r.By.User != 0 || r.Flags&ldlm.Glimpse != 0 {
		return r.By
	}
	if c, ok := ctx.Value(fair.Key{}).(Caller); ok {
		return c.Asker()
	}
	return r.By
}
