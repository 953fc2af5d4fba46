package rebuild

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/space"
	"github.com/strakefs/strake/server/osp"
)

// This file places new copies so that they leave each OST its headroom: see space.Account.TakesCopies.

// spaceLag is how long a finished copy may be missing from the space that its OST has reported.
const spaceLag = 2 * time.Second

// incoming counts the bytes of the copies that are on their way to each OST.
type incoming struct {
	mu    sync.Mutex
	bytes map[layout.OSTIndex]uint64 // guarded by mu
}

// admit counts a new copy, unless it would take of the OST's headroom.
func (in *incoming) admit(ost layout.OSTIndex, a space.Account, bytes uint64) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !a.TakesCopies(in.bytes[ost] + bytes) {
		return false
	}
	if in.bytes == nil {
		in.bytes = make(map[layout.OSTIndex]uint64)
	}
	in.bytes[ost] += bytes
	return true
}

func (in *incoming) at(ost layout.OSTIndex) uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bytes[ost]
}

// release follows admit when the transfers have ended.
func (in *incoming) release(transfers []transfer) {
	time.AfterFunc(spaceLag, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		for _, t := range transfers {
			if len(t.places) > 0 {
				in.bytes[t.target.OST] -= t.bytes
			}
		}
	})
}

// placer reserves the objects of new copies and shards.
type placer struct {
	objects  *osp.Set
	osts     *ostTable
	incoming incoming
}

// reserveLessBusy lets the allocator choose twice, and keeps the object on the OST with fewer incoming bytes. One
// random choice leaves some OSTs with far more to fetch than others, and a rebuild lasts until those are done.
func (pl *placer) reserveLessBusy(ctx context.Context, wish osp.CopyWish) (*osp.Allocation, error) {
	first, err := pl.objects.Reserve(ctx, wish)
	if err != nil {
		return nil, err
	}
	if len(wish.Only) == 1 || pl.incoming.at(first.Stripes()[0].OST) == 0 {
		return first, nil
	}
	second, err := pl.objects.Reserve(ctx, wish)
	if err != nil {
		return first, nil // One object is enough.
	}
	if pl.incoming.at(second.Stripes()[0].OST) < pl.incoming.at(first.Stripes()[0].OST) {
		first, second = second, first
	}
	second.Cancel()
	return first, nil
}

// reserveInHeadroom is reserveWithRoom for an object that may take of the headroom.
func (pl *placer) reserveInHeadroom(ctx context.Context, places []layout.OSTIndex, bytes uint64) (*osp.Allocation, error) {
	a, err := pl.reserveLessBusy(ctx, osp.CopyWish{Only: places, Bytes: bytes})
	if err == nil {
		pl.incoming.admit(a.Stripes()[0].OST, space.Account{}, bytes) // Without a size it admits anything.
	}
	return a, err
}

// reserveWithRoom reserves an object on one of places that admits a copy of so many bytes.
func (pl *placer) reserveWithRoom(ctx context.Context, places []layout.OSTIndex, bytes uint64) (*osp.Allocation, error) {
	wish := osp.CopyWish{Only: places, Bytes: bytes}
	for {
		a, err := pl.reserveLessBusy(ctx, wish)
		if err != nil {
			return nil, err
		}
		ost := a.Stripes()[0].OST
		if pl.incoming.admit(ost, pl.osts.link(ost).Account(), bytes) {
			return a, nil
		}
		a.Cancel()
		wish.Avoid = append(wish.Avoid, ost)
	}
}

// reserve gives the transfers that need one an object. It returns those that can begin, and the error of another one.
func (pl *placer) reserve(
	ctx context.Context, l *layout.Layout, transfers []transfer,
) (ready []transfer, reserved []*osp.Allocation, failure error) {
	for _, t := range transfers {
		if len(t.places) > 0 {
			used := map[layout.OSTIndex]int{}
			for c := range l.ByID(t.component).Objects {
				used[c.OST]++
			}
			for _, other := range ready {
				used[other.target.OST]++
			}
			least := used[slices.MinFunc(t.places, func(a, b layout.OSTIndex) int { return used[a] - used[b] })]
			spread := slices.DeleteFunc(slices.Clone(t.places), func(ost layout.OSTIndex) bool { return used[ost] > least })
			a, err := pl.reserveWithRoom(ctx, spread, t.bytes)
			if errors.Is(err, osp.ErrNoDomain) {
				a, err = pl.reserveWithRoom(ctx, t.places, t.bytes)
			}
			if err != nil {
				failure = err
				continue
			}
			t.target.Stripe = a.Stripes()[0]
			reserved = append(reserved, a)
		}
		ready = append(ready, t)
	}
	return ready, reserved, failure
}
