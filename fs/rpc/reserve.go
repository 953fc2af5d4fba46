package rpc

import (
	"context"

	"github.com/strakefs/strake/fs/wire"
)

type reserveKey struct{}

// WithReserve returns a context whose requests use the reserve, at the client and at the server. It is for the work by which a
// client serves a recall: all ordinary slots may be taken by requests that wait for that recall.
// RetryLimit does not apply to them: it ends the calls of applications, and no recall may fail by it.
func WithReserve(ctx context.Context) context.Context {
	return context.WithValue(ctx, reserveKey{}, true)
}

// slotsFor returns the slots of a request. A server without wire.FeatureReserve counts by the operation alone, and would cut
// off a client that sent it more than its ordinary slots allow.
func (i *Import) slotsFor(ctx context.Context, r *Request) *slots {
	modifies := r.Op.Modifies()
	if r.UnderLock && ofOST(r.Op) {
		return i.mods // No request to an OST has a reply slot, so these are free, and every server admits them.
	}
	marked := i.marksReserve.Load() && (r.UnderLock || ctx.Value(reserveKey{}) != nil)
	reserve := r.Op.Prior() || (r.Reserve && !modifies) || marked
	switch {
	case reserve && modifies:
		return i.priorMods
	case reserve:
		return i.priorRead
	case modifies:
		return i.mods
	}
	return i.reads
}

// ofOST reports whether only OSTs serve an operation.
func ofOST(op wire.Op) bool { return op>>8 == wire.OpRead>>8 }

// reserveFlag returns wire.FlagReserve for a flight of the reserve that the server cannot tell by its operation.
func (i *Import) reserveFlag(f *flight) wire.FrameFlags {
	knownAsPrior := f.op.Prior() && f.op != wire.OpRegisterOpens // That one may be resent to a server of 0.3.0.
	if (f.pool == i.priorMods || f.pool == i.priorRead) && !knownAsPrior && i.marksReserve.Load() {
		return wire.FlagReserve
	}
	return 0
}

// usesReserve reports whether a request counts against the server's reserve.
func usesReserve(h *wire.Header) bool { return h.Op.Prior() || h.Flags&wire.FlagReserve != 0 }
