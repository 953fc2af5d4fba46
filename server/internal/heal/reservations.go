package heal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/quota"
)

// copyReservations holds quota for the mirrors that users have added, until the mover has written them.
type copyReservations struct {
	limits Limits
	// inherited has the scan of inheritReserved for each quota.ID.
	inherited sync.Map

	// mu is taken before the mutexes of the quota master.
	mu    sync.Mutex
	files map[fid.FID][]copyReservation // each is in the heal queue; guarded by mu
	// changed is when an id's reservations last changed. guarded by mu
	changed map[quota.ID]time.Time
}

// copyReservation is bytes that Limits.Move has allowed to an id. mirrorBytes is the size of one copy of the file.
type copyReservation struct {
	id                 quota.ID
	bytes, mirrorBytes int64
}

// request is Limits.Move. A write of the mover that is under way counts twice, at its OST and here, so a refusal
// during the id's copying is checked again.
func (c *copyReservations) request(ctx context.Context, id quota.ID, bytes int64) error {
	const (
		tries = 4
		pause = 250 * time.Millisecond
	)
	for try := 1; ; try++ {
		since := time.Now().Add(-pause)
		err := c.limits.Move(ctx, id, bytes, false)
		c.mu.Lock()
		copying := c.changed[id].After(since)
		c.mu.Unlock()
		if !errors.Is(err, status.Quota) || !copying || try == tries {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// keep takes a reservation over.
func (c *copyReservations) keep(f fid.FID, r copyReservation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.files == nil {
		c.files = map[fid.FID][]copyReservation{}
		c.changed = map[quota.ID]time.Time{}
	}
	c.changed[r.id] = time.Now()
	list := c.files[f]
	if i := slices.IndexFunc(list, func(had copyReservation) bool { return had.id == r.id }); i >= 0 {
		r.bytes += list[i].bytes
		list[i] = r
		return
	}
	c.files[f] = append(list, r)
}

// consume releases what has been written.
func (c *copyReservations) consume(f fid.FID, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, r := range c.files[f] {
		c.lowerLocked(&c.files[f][i], max(r.bytes-bytes, 0))
	}
}

// trim releases what f does not need with an encoded layout, which is empty if the file is gone.
func (c *copyReservations) trim(f fid.FID, encoded []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.files[f]
	if list == nil {
		return
	}
	var l layout.Layout
	var lacking int64
	if l.Decode(encoded) == nil {
		lacking = lackingMirrors(&l)
	}
	for i := range list {
		c.lowerLocked(&list[i], lacking*list[i].mirrorBytes)
	}
	if lacking == 0 {
		delete(c.files, f)
	}
}

func (c *copyReservations) lowerLocked(r *copyReservation, to int64) {
	if to < r.bytes {
		c.limits.Moved(r.id, r.bytes-to)
		c.changed[r.id] = time.Now()
		r.bytes = to
	}
}

// lackingMirrors is the most copies that a stripe lacks. Those in sync count, and those in the other states given.
func lackingMirrors(l *layout.Layout, others ...layout.CopyState) (most int64) {
	for i := range l.Components {
		c := &l.Components[i]
		for s := 0; !c.Coded() && s < len(c.Stripes); s++ {
			lacking := int64(len(c.Mirrors))
			for _, o := range c.CopiesOf(layout.StripeIndex(s)) {
				if o.State == layout.InSync || slices.Contains(others, o.State) {
					lacking--
				}
			}
			most = max(most, lacking)
		}
	}
	return most
}
