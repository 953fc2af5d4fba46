package lov

import (
	"context"

	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/osc"
)

// This file has the rules of order between a file's prefix and its stripes. The prefix is an object that holds all bytes before view.prefixEnd,
// on another server than the stripes: the DoM component.
//
//   - It is locked last, so that its lock is not pinned while the call waits for an OST's.
//   - It is written back first and truncated last: a client that dies in between leaves a beginning of the file, not a file that begins with zeros.
//   - Its size is known only under its lock, and is the file's only if every stripe is empty.

// prefix is the slot of the view's prefix, or empty.
func (v *view) prefix() []slot { return v.objects[len(v.stripes):] }

// inPrefix is how many of n bytes from off lie in the prefix.
func (v *view) inPrefix(off uint64, n int) int {
	return int(min(uint64(n), v.prefixEnd-min(off, v.prefixEnd)))
}

// split divides the spans into those of stripes and that of the prefix, if the call uses it.
func (p *pins) split() (stripes, prefix []span) {
	n := len(p.list)
	if n > 0 && p.list[n-1].striped == nil {
		n--
	}
	return p.list[:n], p.list[n:]
}

// flushPrefix writes back the prefix.
func (v *view) flushPrefix(ctx context.Context, mode flushMode) error {
	if v.prefixEnd == 0 {
		return nil
	}
	return v.prefix()[0].object.flush(ctx, mode)
}

// orderWrite returns how many of n bytes from off may be written next: those in the prefix, or else all, after it has flushed the prefix. Stripes
// are written back as soon as an RPC is full, so their bytes must not be cached earlier. To hold back the stripes' RPCs instead would make the
// release of an OST's lock depend on the MDT.
func (v *view) orderWrite(ctx context.Context, off uint64, n int, mode flushMode) (int, error) {
	if off < v.prefixEnd {
		return v.inPrefix(off, n), nil
	}
	return n, v.flushPrefix(ctx, mode)
}

// readPrefix reads the part of b that lies in the prefix, and returns the file's size at least; 0 if the call does not use the prefix.
func (p *pins) readPrefix(ctx context.Context, b []byte, off uint64, paged bool) (uint64, error) {
	_, prefix := p.split()
	if len(prefix) == 0 {
		return 0, nil
	}
	return prefix[0].object.read(ctx, &prefix[0], b[:p.v.inPrefix(off, len(b))], off, paged)
}

// glimpseWithPrefix is glimpseNow of a file that has a prefix. If the stripes have data they tell the size, and the prefix is not locked while an
// OST is waited for. If they are empty, a call that changes both may be half done: then they are asked under the lock of the prefix.
func (v *view) glimpseWithPrefix(ctx context.Context) (out Sizes, err error) {
	if len(v.stripes) > 0 {
		if out, err = v.glimpseInside(ctx, nil); err != nil {
			return Sizes{}, err
		}
	}
	p := v.takePins()
	defer p.give()
	p.all(v.prefix())
	sp := &p.list[0]
	held := sp.object.tryLock(ldlm.PR, sp)
	if !held {
		// Paged, because the reply to a short READ may be kept until the kernel has the size, and a Revoke waits for that READ.
		if err := sp.object.lock(ctx, osc.Ask{Mode: ldlm.PR, Paged: true}, sp); err != nil {
			return Sizes{}, err
		}
	}
	if out.Size == 0 {
		out, err = v.glimpseInside(ctx, p.list)
	} else {
		err = out.addSpans(ctx, p.list)
	}
	out.Held = out.Held && held
	return out, err
}
