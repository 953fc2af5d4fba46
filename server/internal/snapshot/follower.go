package snapshot

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/peers"
	"github.com/strakefs/strake/store"
)

// keyStamp is the key in a further MDT's book whose value has, as JSON, the stamp of the last list that has changed the book.
const keyStamp = 'f'

// Follower is a further MDT's part in the snapshots. It serves the requests of MDT 0.
type Follower struct {
	*local
	// recalls wakes the recall of outdated, and has the capacity 1. recalling is held during one.
	recalls   chan struct{}
	recalling longlock.Mutex

	stamp stamp // of the newest list; guarded by editing
	// making is request.Making of that list, and part this MDT's part in that attempt until it is stored, or nil. guarded by editing
	making fid.Epoch
	part   *part
	// outdated has the slots whose contents have changed since the last recall. guarded by editing
	outdated map[fid.Slot]bool
}

// NewFollower makes a follower that lives until ctx ends, and offers its requests. Run must follow.
func NewFollower(ctx context.Context, o Options) (*Follower, error) {
	f := &Follower{local: newLocal(ctx, o), recalls: make(chan struct{}, 1), outdated: map[fid.Slot]bool{}}
	_, err := f.catalog.Book.Each(keyStamp, func(_, value []byte) {
		_ = json.Unmarshal(value, &f.stamp) // Without it any list is taken.
	})
	verbFollow.Handle(o.Peers, f.serveFollow)
	verbOnlyOn.Handle(o.Peers, o.Healer.OnlyOn)
	verbSurvey.Handle(o.Peers, func(context.Context, peers.None) (map[string]int64, error) { return f.surveyKeepers() })
	verbPrepare.Handle(o.Peers, f.servePrepare)
	verbBegin.Handle(o.Peers, f.serveBegin)
	verbHold.Handle(o.Peers, f.serveHold)
	verbRelease.Handle(o.Peers, f.serveRelease)
	verbStore.Handle(o.Peers, f.serveStore)
	return f, err
}

// Run works from the end of the MDT's recovery until the follower's context ends.
func (f *Follower) Run() {
	if !f.becomeReady() {
		return
	}
	var sweeping sync.WaitGroup
	defer sweeping.Wait()
	sweeping.Go(func() { f.runSweeps(nil) })
	for {
		select {
		case <-f.recalls:
			f.recallOutdated()
		case <-f.life.Done():
			return
		}
	}
}

// Execute refuses all commands.
func (f *Follower) Execute(context.Context, snapshots.Order) (snapshots.Status, error) {
	return snapshots.Status{}, status.Errorf(status.NotSupport, "%s manages the snapshots: run this on one of its hosts", f.o.Peers.Name(0))
}

func (f *Follower) serveFollow(_ context.Context, q request) (report, error) {
	if err := f.follow(q); err != nil {
		return report{}, err
	}
	if q.Recall && f.isReady() { // Until then no client has been served.
		f.recallOutdated()
	}
	return f.report()
}

// recallOutdated returns when the clients have dropped all that was outdated at its call.
func (f *Follower) recallOutdated() {
	f.recalling.Lock()
	defer f.recalling.Unlock()
	f.editing.Lock()
	var slots []fid.Slot
	for slot := range f.outdated {
		slots = append(slots, slot)
	}
	clear(f.outdated)
	f.editing.Unlock()
	if err := f.recall(f.life, slots...); err != nil {
		f.o.Log.Warn("clients may still show a destroyed snapshot, or miss a new one", "target", f.o.Name, "err", err)
	}
}

// follow makes the catalog agree with a list, unless a newer one has overtaken that.
func (f *Follower) follow(q request) error {
	f.editing.Lock()
	defer f.editing.Unlock()
	if q.Stamp.isBefore(f.stamp) {
		return nil
	}
	f.stamp = q.Stamp
	f.making = q.Making
	if f.part != nil && f.part.epoch != q.Making {
		f.abandonLocked(f.part)
	}
	list := f.catalog.List()
	changes := changesFor(list, &q, f.o.Peers.Self())
	if len(changes) == 0 {
		return nil
	}
	highest := max(list.Highest, q.Making)
	err := f.commit(func(tx *store.Tx) {
		for epoch, s := range changes {
			highest = max(highest, epoch)
			if s == nil {
				f.catalog.Delete(tx, list.Of(epoch))
			} else {
				f.catalog.Put(tx, s)
			}
		}
		f.catalog.Book.PutHighest(tx, highest)
		f.putStampLocked(tx)
	})
	if err != nil {
		return err
	}
	for epoch, s := range changes {
		f.replaceLocked(epoch, s)
	}
	return nil
}

func (f *Follower) putStampLocked(tx *store.Tx) {
	value, _ := json.Marshal(f.stamp) // It has only numbers.
	tx.Put(f.catalog.Book.Table, []byte{keyStamp}, value)
}

// replaceLocked is Catalog.Set with all that follows from it. The change is committed already.
func (f *Follower) replaceLocked(epoch fid.Epoch, s *history.Snapshot) {
	was := f.catalog.List().Of(epoch)
	f.catalog.Set(epoch, s)
	f.outdated[fid.SlotList] = true
	isConfirmation := was != nil && s != nil && s.State == history.Shown
	if was != nil && !isConfirmation {
		f.outdated[was.Slot] = true
		handover.Wake(f.sweeps)
	}
	if s != nil && s.State == history.Lost {
		f.outdated[s.Slot] = true
		f.o.Log.Warn("this MDT does not have the history of a snapshot: its directories and files give EIO there",
			"target", f.o.Name, "name", s.Name)
	}
	handover.Wake(f.recalls)
}

// changesFor returns what a further MDT has to put in the place of its snapshots to agree with a list, by epoch. nil removes one.
func changesFor(list *history.List, q *request, mdt uint32) map[fid.Epoch]*history.Snapshot {
	changes := map[fid.Epoch]*history.Snapshot{}
	for _, own := range list.Known {
		isListed := slices.ContainsFunc(q.Shown, func(s history.Snapshot) bool { return s.Epoch == own.Epoch })
		switch {
		case isListed, own.Epoch == q.Making:
		case !q.KeepOthers || !own.State.HasImages():
			changes[own.Epoch] = nil
		case own.State == history.Shown:
			changes[own.Epoch] = inState(*own, history.Unlisted)
		}
	}
	for _, s := range q.Shown {
		own := list.Of(s.Epoch)
		isKnown := own != nil && own.Is(&s)
		switch {
		case isKnown && own.State == history.Unlisted:
			changes[s.Epoch] = inState(*own, history.Shown)
		case isKnown:
		case s.Further.Has(mdt):
			changes[s.Epoch] = inState(s, history.Lost)
		default:
			changes[s.Epoch] = inState(s, history.Empty)
		}
	}
	return changes
}

func inState(s history.Snapshot, state history.State) *history.Snapshot {
	s.State = state
	return &s
}
