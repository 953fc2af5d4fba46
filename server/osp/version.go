package osp

import (
	"context"
	"sync/atomic"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"golang.org/x/sync/errgroup"
)

// versionsAtOnce bounds the objects of one file that are asked at once.
const versionsAtOnce = 64

// Version implements Pool.
func (s *Set) Version(ctx context.Context, l *layout.Layout) (uint64, error) {
	var g errgroup.Group
	g.SetLimit(versionsAtOnce)
	var sum atomic.Uint64
	each(l, func(st layout.Stripe) {
		g.Go(func() error {
			v, err := s.objectVersion(ctx, st)
			sum.Add(v)
			return err
		})
	})
	err := g.Wait()
	return sum.Load(), err
}

func (s *Set) objectVersion(ctx context.Context, st layout.Stripe) (uint64, error) {
	o := s.find(st.OST)
	if o == nil {
		return 0, status.Errorf(status.IO, "there is no OST with index %d", st.OST)
	}
	r := &wirepb.ObjectReply{}
	q := &wirepb.GlimpseRequest{Object: &wirepb.Object{Group: st.Object.Group, Id: st.Object.ID}, Version: true}
	err := o.remote.Do(ctx, &rpc.Request{Op: wire.OpGlimpse, Body: q, Reply: r})
	return r.DataVersion, err
}
