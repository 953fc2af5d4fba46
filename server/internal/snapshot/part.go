package snapshot

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/peers"
	"github.com/strakefs/strake/server/internal/rebuild"
	"github.com/strakefs/strake/server/internal/undo"
	"github.com/strakefs/strake/store"
)

// partTime is how long a further MDT waits for the last step of an attempt. After that MDT 0 must have gone away.
const partTime = commitWait + time.Minute

// part is a further MDT's part in one attempt. Its fields are guarded by the follower's editing.
type part struct {
	epoch fid.Epoch
	// ctx ends when the part is stored or abandoned.
	ctx    context.Context
	end    context.CancelFunc
	expiry *time.Timer
	// resume lets the healer mark files as in sync again. It may be called more than once.
	resume func()
	// release ends the hold, and reports whether that has lasted until now. It is nil before the cut.
	release func() bool
	// written are the files that had writers at the cut.
	written []fid.FID
}

var (
	errNoPart     = status.Errorf(status.Again, "it has restarted during the attempt, or has given it up")
	errHoldLapsed = status.Errorf(status.Again, "it could not hold its changes until all targets were ready")
)

func (f *Follower) servePrepare(ctx context.Context, q request) (used numbersInUse, err error) {
	if err := f.follow(q); err != nil {
		return used, err
	}
	switch {
	case !f.isReady(): // The replays that are still to come belong into the snapshot.
		return used, status.Errorf(status.Again, "it is in recovery")
	case f.catalog.List().Damaged:
		return used, status.Errorf(status.ReadOnly, "the list of snapshots on %s is damaged: run strake check --repair on the stopped MDT", f.o.Name)
	}
	if err := f.admitSnapshot(ctx); err != nil {
		return used, err
	}
	if err := f.o.MDT.FlushClients(ctx); err != nil {
		return used, err
	}
	list := f.catalog.List()
	used.Highest = list.Highest
	_, used.Taken = f.o.MDT.Open()
	for _, s := range list.Known {
		used.Taken[s.Slot] = true
	}
	return used, nil
}

func (f *Follower) serveBegin(_ context.Context, q request) (none peers.None, err error) {
	if err := f.follow(q); err != nil {
		return none, err
	}
	if !f.isReady() {
		return none, errNoPart
	}
	written, _ := f.o.MDT.Open()
	if err := f.catalog.Touch(written, f.publish); err != nil {
		return none, err
	}
	f.editing.Lock()
	defer f.editing.Unlock()
	if f.making != q.Making || q.Making <= f.catalog.List().Highest || f.part != nil {
		return none, errNoPart
	}
	if err := f.commit(func(tx *store.Tx) { f.catalog.Book.PutHighest(tx, q.Making) }); err != nil {
		return none, err
	}
	p := &part{epoch: q.Making, resume: sync.OnceFunc(f.o.Healer.PauseSettling())}
	p.ctx, p.end = context.WithCancel(f.life)
	p.expiry = time.AfterFunc(partTime, p.end)
	context.AfterFunc(p.ctx, func() { f.abandon(p) })
	f.part = p
	f.catalog.TakeSwapped()
	return none, nil
}

func (f *Follower) abandon(p *part) {
	f.editing.Lock()
	defer f.editing.Unlock()
	f.abandonLocked(p)
}

// abandonLocked forgets a part, unless it has ended already.
func (f *Follower) abandonLocked(p *part) {
	if f.part != p {
		return
	}
	f.endLocked(p)
	f.catalog.Set(p.epoch, nil)
	handover.Wake(f.sweeps)
}

func (f *Follower) endLocked(p *part) {
	f.part = nil
	p.end()
	p.expiry.Stop()
	p.resume()
	if p.release != nil {
		p.release()
	}
}

// step runs fn with editing held, if this MDT has a part in the attempt of an epoch.
func (f *Follower) step(epoch fid.Epoch, fn func(*part) error) error {
	f.editing.Lock()
	defer f.editing.Unlock()
	if f.part == nil || f.part.epoch != epoch {
		return errNoPart
	}
	return fn(f.part)
}

func (f *Follower) serveHold(_ context.Context, s *history.Snapshot) (peers.None, error) {
	return peers.None{}, f.step(s.Epoch, func(p *part) error {
		if p.release != nil {
			return errNoPart
		}
		unlock := f.catalog.Hold(inState(*s, history.Pending))
		lapse := time.AfterFunc(undo.HoldTime, unlock)
		p.release = sync.OnceValue(func() bool {
			lasted := lapse.Stop()
			if lasted {
				unlock()
			}
			return lasted
		})
		p.written, _ = f.o.MDT.Open() // While the OSTs hold, so that no writer has finished since their cut.
		return nil
	})
}

func (f *Follower) serveRelease(_ context.Context, epoch fid.Epoch) (peers.None, error) {
	return peers.None{}, f.step(epoch, func(p *part) error {
		if p.release == nil || !p.release() {
			f.abandonLocked(p) // A hold that is still on its way must not begin.
			return errHoldLapsed
		}
		return nil
	})
}

func (f *Follower) serveStore(ctx context.Context, s *history.Snapshot) (unsureObjects, error) {
	var taken part
	err := f.step(s.Epoch, func(p *part) error {
		if p.release == nil || !p.release() {
			return errHoldLapsed
		}
		p.expiry.Stop() // Aligning may take long, and ends with the connection.
		taken = *p
		return nil
	})
	if err != nil {
		return nil, err
	}
	defer taken.end()
	defer context.AfterFunc(ctx, taken.end)()
	cut := &rebuild.Cut{Epoch: s.Epoch, Missed: s.Missed}
	if err := f.alignPart(&taken, cut); err != nil {
		return nil, err
	}
	stored := inState(*s, history.Unlisted) // With the absent OSTs, by which the healer finds witnesses.
	return cut.Unsure(), f.step(s.Epoch, func(p *part) error {
		err := f.commit(func(tx *store.Tx) {
			f.catalog.Put(tx, stored)
			f.putStampLocked(tx)
		})
		if err == nil {
			f.endLocked(p)
			f.catalog.Set(s.Epoch, stored)
		}
		return err
	})
}

func (f *Follower) alignPart(p *part, cut *rebuild.Cut) error {
	if err := f.catalog.Touch(p.written, f.publish); err != nil {
		return err
	}
	files, err := f.o.Healer.Unaligned(p.ctx, cut, p.written)
	if err != nil {
		return err
	}
	p.resume()
	return f.align(p.ctx, cut, files)
}
