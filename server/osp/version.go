package osp

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/attr"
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
	for i := range l.Components {
		if c := &l.Components[i]; c.Coded() {
			sum.Add(uint64(len(c.Stripes)) * c.CodedVersion())
			continue
		}
		for _, st := range l.Components[i].Stripes { // Each copy counts its own versions: those of the primaries are the file's.
			g.Go(func() error {
				v, err := s.objectVersion(ctx, st)
				sum.Add(v)
				return err
			})
		}
	}
	err := g.Wait()
	return sum.Load(), err
}

// Blocks asks the OSTs for the space of one copy of a file, in units of 512 bytes, with what clients have written to
// it. It leaves out the objects whose OST does not reply.
func (s *Set) Blocks(ctx context.Context, l *layout.Layout) uint64 {
	var g errgroup.Group
	g.SetLimit(versionsAtOnce)
	var sum atomic.Uint64
	for i := range l.Components {
		for _, st := range l.Components[i].Stripes {
			if o := s.find(st.OST); o != nil && o.up.Load() {
				g.Go(func() error {
					r, err := o.glimpse(ctx, st)
					sum.Add(r.Blocks)
					return err
				})
			}
		}
	}
	_ = g.Wait()
	return sum.Load()
}

func (s *Set) objectVersion(ctx context.Context, st layout.Stripe) (uint64, error) {
	o := s.find(st.OST)
	if o == nil {
		return 0, status.Errorf(status.IO, "there is no OST with index %d", st.OST)
	}
	r, err := o.glimpse(ctx, st)
	return r.DataVersion, err
}

func (o *OSP) glimpse(ctx context.Context, st layout.Stripe) (*wirepb.ObjectReply, error) {
	r := &wirepb.ObjectReply{}
	q := &wirepb.GlimpseRequest{Object: &wirepb.Object{Group: st.Object.Group, Id: st.Object.ID}, Version: true}
	return r, o.do(ctx, &rpc.Request{Op: wire.OpGlimpse, Body: q, Reply: r})
}

// ObjectState returns the Version and the Mtime of LastChange.
func (s *Set) ObjectState(ctx context.Context, st layout.Stripe) (version uint64, mtime attr.Time, err error) {
	last, err := s.LastChange(ctx, st)
	return last.Version, last.Mtime, err
}

// LastChange describes the last change of an object's data.
type LastChange struct {
	// Version is the data version. Written is that of the last change by a client, and lower if the healer has changed the object since.
	Version, Written uint64
	Mtime            attr.Time
}

// LastChange includes what clients have written to the object, and is zero if that does not exist. It fails at once with kind
// NotConnected while the OST is down.
func (s *Set) LastChange(ctx context.Context, st layout.Stripe) (LastChange, error) {
	o := s.find(st.OST)
	if o == nil || !o.up.Load() {
		return LastChange{}, status.Errorf(status.NotConnected, "%s is not connected", TargetName(s.o.FSName, st.OST))
	}
	r, err := o.glimpse(ctx, st)
	if status.Of(err) == status.NotExist {
		return LastChange{}, nil
	}
	mtime := attr.Time{Sec: r.MtimeSec, Nsec: r.MtimeNsec}
	return LastChange{Version: r.DataVersion, Written: r.DataVersion - r.HealedSince, Mtime: mtime}, err
}

// Marks makes the OSTs commit, and returns for each one that has done so before ctx ends a number that is at least the data version of
// all its objects so far, and below that of every later change.
func (s *Set) Marks(ctx context.Context) map[layout.OSTIndex]uint64 {
	all := s.list()
	numbers := make([]uint64, len(all))
	var asking sync.WaitGroup
	for i, o := range all {
		asking.Go(func() {
			if o.up.Load() && o.do(ctx, &rpc.Request{Op: wire.OpObjectSync, Body: &wirepb.ObjectSyncRequest{All: true}}) == nil {
				numbers[i] = max(uint64(o.remote.LastCommitted()), 1)
			}
		})
	}
	asking.Wait()
	marks := map[layout.OSTIndex]uint64{}
	for i, o := range all {
		if numbers[i] != 0 {
			marks[o.index] = numbers[i]
		}
	}
	return marks
}
