package client

import (
	"context"
	"fmt"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
)

// copyRequestsMax bounds the requests of each kind about failed copies. An OST that goes down causes one for every file
// that is being written, and the calls that a recall waits for need request slots too.
const copyRequestsMax = 3

// copies implements lov.Copies.
type copies struct {
	c              *Client
	fails, recalls *semaphore.Weighted
}

func newCopies(c *Client) *copies {
	return &copies{c, semaphore.NewWeighted(copyRequestsMax), semaphore.NewWeighted(copyRequestsMax)}
}

// FailCopy implements lov.Copies. It outlasts io_timeout, because the MDT would otherwise take copies for equal that
// are not.
func (p *copies) FailCopy(f fid.FID, object layout.Stripe, gen uint32) (*layout.Layout, error) {
	c := p.c
	if err := p.fails.Acquire(c.ctx, 1); err != nil {
		return nil, err
	}
	defer p.fails.Release(1)
	b, err := c.mdts.Of(f).MDC.FailCopy(c.ctx, f, object, gen)
	for status.Of(err) == status.TimedOut {
		b, err = c.mdts.Of(f).MDC.FailCopy(c.ctx, f, object, gen)
	}
	if err != nil && status.Of(err) != status.Stale { // A file that is gone needs no copy, as the empty layout says.
		return nil, fmt.Errorf("client: giving up a copy of %v: %w", f, err)
	}
	l := new(layout.Layout)
	return l, l.Decode(b)
}

// RecallLayout implements lov.Copies.
func (p *copies) RecallLayout(f fid.FID) error {
	if err := p.recalls.Acquire(p.c.ctx, 1); err != nil {
		return err
	}
	defer p.recalls.Release(1)
	return p.c.mdts.Of(f).MDC.RecallLayout(p.c.ctx, f)
}

// allowMappings prepares the file's pages for an open with O_RDWR: see lov.File.SetMappable.
func (in *inode) allowMappings(ctx context.Context, e *mdc.Entry, isNew bool) error {
	if err := in.lockAnswered(ctx, e); err != nil {
		return err
	}
	defer in.io.unlock()
	if in.file.SetMappable(true) && !isNew {
		handover.WillWait(ctx)
		in.file.DropPages(in.c.ctx)
	}
	return nil
}
