package undo

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/ofd"
)

const (
	// reservationPatience is how long after its last progress a reservation keeps readers waiting. Its change may never come.
	reservationPatience = 30 * time.Second
	// reservationsMax bounds the reservations. A change without one saves the images for all snapshots when it comes.
	reservationsMax = 1 << 16
)

// reservation is a truncate or a punch that a client has announced.
type reservation struct {
	ext extent.Extent
	// began is as in zeroing.
	began fid.Epoch
	// staleAt is guarded by reservations.mu.
	staleAt time.Time
	ended   chan struct{}
}

// reservations has the latest reservation of each object. It is safe for concurrent use, and the zero value is ready.
type reservations struct {
	mu       sync.Mutex
	byObject map[fid.ObjectID]*reservation // guarded by mu
}

func (rs *reservations) begin(id fid.ObjectID, ext extent.Extent, began fid.Epoch) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byObject == nil {
		rs.byObject = map[fid.ObjectID]*reservation{}
	}
	rs.endLocked(id)
	now := time.Now()
	if len(rs.byObject) >= reservationsMax {
		maps.DeleteFunc(rs.byObject, func(_ fid.ObjectID, r *reservation) bool { return now.After(r.staleAt) })
	}
	if len(rs.byObject) < reservationsMax {
		rs.byObject[id] = &reservation{ext: ext, began: began, staleAt: now.Add(reservationPatience), ended: make(chan struct{})}
	}
}

func (rs *reservations) endLocked(id fid.ObjectID) {
	if r := rs.byObject[id]; r != nil {
		close(r.ended)
		delete(rs.byObject, id)
	}
}

// renew notes the progress of a reservation, and returns its epoch if it still exists.
func (rs *reservations) renew(id fid.ObjectID, ext extent.Extent) (began fid.Epoch, ok bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.byObject[id]
	if r == nil || r.ext != ext {
		return 0, false
	}
	r.staleAt = time.Now().Add(reservationPatience)
	return r.began, true
}

// take ends a reservation for its change, and returns its epoch if it still existed.
func (rs *reservations) take(id fid.ObjectID, ext extent.Extent) (began fid.Epoch, ok bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.byObject[id]
	if r == nil || r.ext != ext {
		return 0, false
	}
	rs.endLocked(id)
	return r.began, true
}

// obstacle returns the reservation whose change would alter the version that an alias names, and how long to wait for it. It ends
// one that is stale, since the caller is about to read the version.
func (rs *reservations) obstacle(alias fid.ObjectID) (*reservation, time.Duration) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	id := alias.At(0)
	r := rs.byObject[id]
	if r == nil || alias.Epoch() <= r.began {
		return nil, 0
	}
	left := time.Until(r.staleAt)
	if left <= 0 {
		rs.endLocked(id)
		return nil, 0
	}
	return r, left
}

// AwaitVersion waits until the version that an alias names is decided. It must precede Open, and returns at once for a live object.
func (s *Store) AwaitVersion(ctx context.Context, e *env.Env, alias fid.ObjectID) error {
	if alias.Epoch() == 0 {
		return nil
	}
	if err := s.awaitEpoch(ctx, e, alias.Epoch()); err != nil {
		return err
	}
	for {
		r, patience := s.reservations.obstacle(alias)
		if r == nil {
			return nil
		}
		e.WillWait()
		select {
		case <-r.ended:
		case <-time.After(patience):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Reserve announces a change that makes ext zeros or cuts it off, and that will have ofd.Change.Reserved. The snapshots that are cut
// from now on will have the change, so that none of them makes it need more room.
func (s *Store) Reserve(id fid.ObjectID, ext extent.Extent) {
	s.reservations.begin(id, ext, s.state.Load().highest)
}

// Cancel ends a reservation whose change will not come.
func (s *Store) Cancel(id fid.ObjectID, ext extent.Extent) { s.reservations.take(id, ext) }

// Withdraw is Cancel for whatever bytes of the object are reserved.
func (s *Store) Withdraw(id fid.ObjectID) {
	s.reservations.mu.Lock()
	defer s.reservations.mu.Unlock()
	s.reservations.endLocked(id)
}

// SaveAhead saves the images for a change that was reserved, so that the change needs no room. It alters no version.
func (s *Store) SaveAhead(ctx context.Context, e *env.Env, id fid.ObjectID, ext extent.Extent) error {
	ob, err := s.ofd.Objects.Acquire(e, id)
	if ob == nil {
		return err
	}
	defer s.ofd.Objects.Release(ob)
	z := zeroing{s: s, e: e, ob: ob, ext: ext, onStep: func() { s.reservations.renew(id, ext) }}
	z.began, z.hasBegun = s.reservations.renew(id, ext)
	if err := z.saveAll(ctx); err != nil {
		return err
	}
	s.barrier.leave()
	return s.awaitImages(e, id) // A crash would lose uncommitted images, and other writers could then take the room.
}

// BytesToSave returns how much room the images take that the present snapshots need before ext becomes zeros.
func (s *Store) BytesToSave(e *env.Env, id fid.ObjectID, ext extent.Extent) (total uint64, err error) {
	if !s.HasSnapshots() {
		return 0, nil
	}
	ob, err := s.ofd.Objects.Acquire(e, id)
	if ob == nil {
		return 0, err
	}
	defer s.ofd.Objects.Release(ob)
	p, err := s.open(e, ob)
	if err != nil {
		return 0, err
	}
	defer p.close()
	reaches := p.reaches(p.state.epochs)
	z := zeroing{s: s, e: e, ob: ob}
	for rest := ext; !rest.Empty(); {
		step, err := z.nextStep(&rest)
		if err != nil {
			return 0, err
		}
		for _, w := range wantedBlocks([]extent.Extent{step}, reaches) {
			blocks, err := p.countUnsavedData(w, reaches)
			if err != nil {
				return 0, err
			}
			total += blocks * blockBytes
		}
	}
	return total, nil
}

func (p *past) countUnsavedData(w wanted, reaches []reach) (count uint64, err error) {
	needed, _, err := p.unsaved(w, reaches)
	if err != nil || needed == (Blocks{}) {
		return 0, err
	}
	host, err := p.s.ofd.Reader.MapBlocks(p.e, p.ob, ofd.BlockQuery{Extent: segmentExtent(w.index), Size: p.ob.Size()})
	for i, kind := range host.Kinds {
		if needed.Has(i) && kind != ofd.BlockHole {
			count++
		}
	}
	return count, err
}
