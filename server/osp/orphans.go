package osp

import (
	"context"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// orphansAwaited is how many orphans an OST examines while the first create of a start waits. A busy MDT leaves up to
// 30,000, each a file to unlink.
const orphansAwaited = 512

// ErrCannotList is the error of an OST that is too old to tell which orphans have data.
var ErrCannotList = errors.New("osp: the OST is too old to list its orphans")

// survey keeps what the OST has above the last used id, unless that is quickly found empty. New files take objects
// behind it.
func (o *OSP) survey(ctx context.Context) error {
	o.mu.Lock()
	used := o.top
	o.mu.Unlock()
	s := o.set
	last, err := o.precreate(ctx, &wirepb.PrecreateRequest{Group: s.o.Group})
	if err != nil {
		return fmt.Errorf("which objects there are above %d: %w", used, err)
	}
	r, keep := Kept{o.index, used + 1, last}, last > used
	if keep && !s.keeps() && last-used <= orphansAwaited {
		empty, _ := o.sweep(ctx, r) // After an error the range is kept, and sweepLoop tries again.
		keep = !empty
	}
	if keep {
		if err := s.remember(r); err != nil {
			return fmt.Errorf("objects that are kept: %w", err)
		}
		// If a crash lost the record, the replay of a later create would pass over a range that may be too long to keep.
		if err := s.o.Device.WaitCommitted(ctx, s.o.Device.Last()); err != nil {
			return err
		}
	}
	if keep && s.keeps() {
		s.o.Log.Warn("objects that no file is known for are kept: the metadata target was restored from a backup",
			"ost", o.name, "first", r.First, "last", r.Last)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last = max(last, used)
	o.cursor = o.last + 1
	o.given = o.last
	return nil
}

// Surveyed reports whether the OST's orphans are destroyed or among the kept ranges.
func (o *OSP) Surveyed() bool { return o.cleaned.Load() }

// Draining reports whether the configuration closes the OST for new objects.
func (o *OSP) Draining() bool { return o.deactivated.Load() }

// Deactivated reports whether an administrator has deactivated the OST.
func (o *OSP) Deactivated() bool { return o.off.Load() }

// sweep destroys the empty objects of a range, and reports whether there are no others.
func (o *OSP) sweep(ctx context.Context, r Kept) (empty bool, err error) {
	empty = true
	send := func(request *rpc.Request) error { return o.do(ctx, request) }
	err = o.set.ListObjects(r, true, send, func(*wirepb.ListedObject) { empty = false })
	return empty && err == nil, err
}

// sweepLoop sweeps each kept range of the OST once, and forgets those without data. After a restore it leaves all.
func (o *OSP) sweepLoop() {
	if !o.pause(retryEvery / 2) { // The first creates would compete with the unlinks for the disk.
		return
	}
	for _, r := range o.set.KeptRanges() {
		for r.OST == o.index && !o.set.keeps() {
			empty, err := o.sweep(o.ctx, r)
			if empty {
				err = o.set.Forget(r)
			}
			if err == nil {
				break
			}
			o.set.o.Log.Debug("looking for empty orphans", "ost", o.name, "err", err)
			if !o.pause(10 * retryEvery) {
				return
			}
		}
	}
}

// ListObjects calls fn for each object of a range that has data or a placement. send takes a request to the range's OST.
func (s *Set) ListObjects(r Kept, destroyEmpty bool, send func(*rpc.Request) error, fn func(*wirepb.ListedObject)) error {
	for after := r.First - 1; after < r.Last; {
		var reply wirepb.PrecreateReply
		request := &wirepb.PrecreateRequest{Group: s.o.Group, Used: after, ListUpto: r.Last, DestroyEmpty: destroyEmpty}
		if err := send(&rpc.Request{Op: wire.OpPrecreate, Body: request, Reply: &reply}); err != nil {
			return err
		}
		if reply.ListedUpto <= after {
			return ErrCannotList
		}
		for _, listed := range reply.Listed {
			if id := listed.GetObject().GetId(); id <= after || id > r.Last || listed.Object.Group != s.o.Group {
				return status.Errorf(status.Protocol, "%s lists object %d, which was not asked for", TargetName(s.o.FSName, r.OST), id)
			}
			fn(listed)
		}
		after = reply.ListedUpto
	}
	return nil
}

// AwaitsDestroy reports whether the destroy log may have an object.
func (s *Set) AwaitsDestroy(object layout.Stripe) bool {
	_, err := s.o.Device.Get(env.New(), s.o.Tables.Destroy, putLogKey(make([]byte, logKeySize), object.OST, object.Object))
	return !errors.Is(err, store.ErrNotFound)
}
