package undo

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/history"
)

// HoldTime is how long a cut may keep changes waiting.
const HoldTime = 800 * time.Millisecond

// Part is an OST's part in a snapshot.
type Part byte

// The parts.
const (
	// Confirmed: the OST has made the cut. An Announcement says so of every cut that the OST has heard of.
	Confirmed Part = iota
	// Missed: it was absent.
	Missed
	// lost: an Announcement has a Confirmed cut that the OST does not remember, or a Missed one below an epoch that it knows.
	lost
	// Earlier: the snapshot is older than the OST. The OST stores that as Confirmed.
	Earlier
)

// Cut is a snapshot as one OST knows it. Its record in the book has the key "c" and the epoch. The value is the part
// (1 byte), the transno (8), and the keys of unsure objects (8 each).
type Cut struct {
	Epoch fid.Epoch
	Part  Part
	// Transno is the last change that certainly precedes the snapshot. Of a lost cut it is when the loss was noticed.
	Transno uint64
	// Unsure has the UnsureKey of the objects of a Missed cut that may have lacked writes of their other copies, in ascending order.
	Unsure []uint64
}

func (c *Cut) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{byte(c.Part)}, c.Transno)
	for _, id := range c.Unsure {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	return b
}

func decodeCut(key, value []byte) (c Cut, ok bool) {
	if len(value) < 9 || len(value)%8 != 1 || Part(value[0]) > lost {
		return c, false
	}
	_, c.Epoch = history.SplitEpoch(key)
	c.Part = Part(value[0])
	c.Transno = binary.BigEndian.Uint64(value[1:])
	for id := range slices.Chunk(value[9:], 8) {
		c.Unsure = append(c.Unsure, binary.BigEndian.Uint64(id))
	}
	return c, true
}

const keyCut = 'c'

func cutKey(epoch fid.Epoch) []byte { return history.AppendEpoch([]byte{keyCut}, epoch) }

// state is never changed once it is in use.
type state struct {
	cuts    []Cut // in order of epoch
	epochs  history.Epochs
	highest fid.Epoch
	losses  []history.Loss
	// mayLackCuts says that the book was damaged at the start.
	mayLackCuts bool
	// replaced is closed when there is a newer state.
	replaced chan struct{}
}

func loadState(book history.Book) (*state, error) {
	st := &state{replaced: make(chan struct{})}
	var err error
	if st.highest, err = book.Highest(); err != nil {
		return nil, err
	}
	if st.losses, err = book.Losses(); err != nil {
		return nil, err
	}
	undecodable := false
	st.mayLackCuts, err = book.Each(keyCut, func(key, value []byte) { // The MDT brings a damaged one back as lost.
		if c, ok := decodeCut(key, value); ok {
			st.add(c)
		} else {
			undecodable = true
		}
	})
	st.mayLackCuts = st.mayLackCuts || undecodable
	return st, err
}

func (st *state) clone() *state {
	return &state{
		cuts: slices.Clone(st.cuts), epochs: slices.Clone(st.epochs), highest: st.highest, losses: slices.Clone(st.losses),
		mayLackCuts: st.mayLackCuts, replaced: make(chan struct{}),
	}
}

// hasDropped reports whether the OST has been told that a snapshot is destroyed. The announcement that has brought its highest epoch has listed
// every snapshot that existed, of lower epochs and from before the OST joined. So the OST lacks one of those only for that reason, or through damage.
func (st *state) hasDropped(c Cut) bool {
	wouldKnow := c.Epoch <= st.highest || (c.Part == Earlier && st.highest > 0)
	return wouldKnow && !st.epochs.Has(c.Epoch) && !st.mayLackCuts && len(st.losses) == 0
}

func (st *state) add(c Cut) {
	i, _ := slices.BinarySearch(st.epochs, c.Epoch)
	st.cuts = slices.Insert(st.cuts, i, c)
	st.epochs = slices.Insert(st.epochs, i, c.Epoch)
	st.highest = max(st.highest, c.Epoch)
}

// cut returns the cut of an epoch, or nil.
func (st *state) cut(epoch fid.Epoch) *Cut {
	if i, found := slices.BinarySearch(st.epochs, epoch); found {
		return &st.cuts[i]
	}
	return nil
}

// isSound reports whether the version of an object that has the header h is not void in a cut.
func (st *state) isSound(id fid.ObjectID, c *Cut, h *header) bool {
	vouchedAfter := func(transno uint64) bool { return h.trust == trustVouched && h.transno > transno }
	for i := range st.losses {
		l := &st.losses[i]
		if !vouchedAfter(l.Transno) && l.Affects(ImagesName, objectKey(id, keyHeader), objectKey(id, keyEnd), c.Epoch) {
			return false
		}
	}
	if c.Part == lost {
		return vouchedAfter(c.Transno)
	}
	precedesCut := h.trust == trustOwn && h.transno <= c.Transno && !c.isUnsure(id)
	return h.trust == trustVouched || precedesCut
}

// UnsureKey names an object in Cut.Unsure: its ID, with its group in the highest byte.
func UnsureKey(id fid.ObjectID) uint64 { return uint64(id.At(0).Group)<<56 | id.ID }

func (c *Cut) isUnsure(id fid.ObjectID) bool {
	_, unsure := slices.BinarySearch(c.Unsure, UnsureKey(id))
	return unsure
}

func (s *Store) replaceLocked(next *state) { close(s.state.Swap(next).replaced) }

// Announcement is the MDT's list of snapshots.
type Announcement struct {
	// Serial rises with each new list. An older announcement is refused.
	Serial uint64
	// Cuts are in order of epoch. The transno counts for those that are Missed.
	Cuts []Cut
	// KeepOthers keeps the snapshots that are not listed. An MDT that was restored does not know them all.
	KeepOthers bool
	// Restored is the epoch up to which the cuts are those of a backup of the MDT. The OST does not take back those destroyed since.
	Restored fid.Epoch
}

// Destroyed returns the cuts up to Restored that an earlier announcement has destroyed.
func (s *Store) Destroyed(o Announcement) (epochs []fid.Epoch) {
	st := s.state.Load()
	for _, c := range o.Cuts {
		if c.Epoch <= o.Restored && st.hasDropped(c) {
			epochs = append(epochs, c.Epoch)
		}
	}
	return epochs
}

var errOvertaken = status.Errorf(status.Again, "it has a newer list of snapshots")

// Follow makes the OST's cuts those of an announcement, and returns when they are on disk.
func (s *Store) Follow(ctx context.Context, o Announcement) error {
	if err := s.follow(ctx, o); err != nil {
		return err
	}
	return s.o.Device.WaitCommitted(ctx, s.o.Device.Last())
}

func (s *Store) follow(ctx context.Context, o Announcement) error {
	s.updating.Lock()
	defer s.updating.Unlock()
	if o.Serial < s.serial {
		return errOvertaken
	}
	s.serial = o.Serial
	apply := func() error { return s.apply(o, 0) }
	known := s.state.Load().epochs
	if !slices.ContainsFunc(o.Cuts, func(c Cut) bool { return !known.Has(c.Epoch) }) {
		return apply()
	}
	c, err := s.barrier.close(ctx, HoldTime, apply)
	s.barrier.open(c)
	return err
}

// Hold follows an announcement, makes a new cut, and holds all changes until Release, or for HoldTime.
func (s *Store) Hold(ctx context.Context, o Announcement, epoch fid.Epoch) (err error) {
	s.updating.Lock()
	defer s.updating.Unlock()
	switch highest := s.state.Load().highest; {
	case o.Serial < s.serial:
		return errOvertaken
	case epoch <= highest:
		return status.Errorf(status.Again, "it has had the epoch %d already", highest)
	}
	s.serial = o.Serial
	s.held = epoch
	s.holding, err = s.barrier.close(ctx, HoldTime, func() error { return s.apply(o, epoch) })
	return err
}

// Release lets changes go on, and returns when the cut is on disk with all before it. It fails if the hold has not
// lasted until now.
func (s *Store) Release(ctx context.Context, epoch fid.Epoch) error {
	s.updating.Lock()
	lasted := s.held == epoch && s.barrier.open(s.holding)
	s.updating.Unlock()
	if !lasted {
		return status.Errorf(status.Again, "it could not hold its writes until all targets were ready")
	}
	if err := s.ofd.Transnos.Wait(ctx, cmp.Or(s.state.Load().cut(epoch), new(Cut)).Transno); err != nil {
		return err
	}
	return s.o.Device.WaitCommitted(ctx, s.o.Device.Last())
}

// apply publishes the cuts of an announcement, and a new one unless its epoch is 0.
// Precondition: no change runs, if there are cuts to add.
func (s *Store) apply(o Announcement, epoch fid.Epoch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.state.Load()
	next := was.clone()
	next.cuts = nil
	next.epochs = nil
	tx := s.o.Device.Begin(env.New())
	needsSweep := false
	for _, c := range was.cuts {
		i := slices.IndexFunc(o.Cuts, func(listed Cut) bool { return listed.Epoch == c.Epoch })
		if i >= 0 && o.Cuts[i].Part == Missed && c.Part == Confirmed { // A restored MDT has given the epoch to another snapshot.
			continue
		}
		if i >= 0 || o.KeepOthers {
			next.add(c)
			continue
		}
		tx.Delete(s.book.Table, cutKey(c.Epoch))
		needsSweep = true
	}
	add := func(c Cut) {
		next.add(c)
		tx.Put(s.book.Table, cutKey(c.Epoch), c.encode())
		s.book.PutHighest(tx, next.highest)
	}
	for _, c := range o.Cuts {
		if next.epochs.Has(c.Epoch) || (c.Epoch <= o.Restored && was.hasDropped(c)) {
			continue
		}
		switch {
		case c.Part == Confirmed, c.Epoch <= was.highest:
			c.Part = lost
			c.Transno = s.ofd.Transnos.Newest()
			s.o.Log.Warn("this OST does not have the history of a snapshot: files with other copies are repaired, "+
				"and the others give EIO in that snapshot", "target", s.o.Name, "epoch", c.Epoch)
		case c.Part == Earlier && c.Epoch <= o.Restored:
			// The snapshot may have been destroyed before the OST joined, and then the objects here lack its history. The transno 0
			// makes all that were written void in it.
			c.Part = Confirmed
			c.Transno = 0
		case c.Part == Earlier:
			c.Part = Confirmed
			c.Transno = s.ofd.Transnos.Newest()
		}
		add(c)
		needsSweep = true
	}
	if epoch != 0 {
		add(Cut{Epoch: epoch, Transno: s.ofd.Transnos.Next()})
	}
	if tx.Empty() {
		return nil
	}
	if _, err := s.publish(tx); err != nil {
		return err
	}
	s.replaceLocked(next)
	if needsSweep {
		s.wakeSweep()
	}
	return nil
}

// noticeTime is how long a request waits for the MDT to tell of a snapshot that the OST has missed.
const noticeTime = 30 * time.Second

// awaitEpoch waits until the OST has heard of an epoch.
func (s *Store) awaitEpoch(ctx context.Context, e *env.Env, epoch fid.Epoch) error {
	st := s.state.Load()
	if epoch <= st.highest {
		return nil
	}
	e.WillWait()
	ctx, cancel := context.WithTimeout(ctx, noticeTime)
	defer cancel()
	for ; epoch > st.highest; st = s.state.Load() {
		select {
		case <-st.replaced:
		case <-ctx.Done():
			return status.Errorf(status.IO, "%s has not heard of the snapshot with the epoch %d", s.o.Name, epoch)
		}
	}
	return nil
}
