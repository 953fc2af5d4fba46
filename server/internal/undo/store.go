package undo

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

// Options of a Store. All are required.
type Options struct {
	// Name is the target's.
	Name   string
	Device store.Device
	// Tables is the first of those of Specs.
	Tables  store.Table
	Publish ofd.PublishFunc
	Log     *slog.Logger
	// Report is told of damage, often more than once, and must not wait.
	Report func(ofd.Damage)
}

// shardCount is large enough that objects which are written at the same time seldom share a shard.
const shardCount = 1024

// shard guards the history of some objects. Saving an image holds mu exclusively, so a reader that holds it and finds
// no image knows that the live block stays as it is.
type shard struct {
	mu longlock.RWMutex
	// saved is the store's transno of the last images that a change has to wait for; guarded by mu
	saved store.Transno
}

// Store is the history of one OST's objects. It is safe for concurrent use, and implements ofd.Preserver.
type Store struct {
	o        Options
	lifetime context.Context
	book     history.Book
	ofd      *ofd.OFD
	barrier  barrier
	shards   [shardCount]shard
	buffers  sync.Pool // of *[segmentBytes]byte
	sweeps   chan struct{}
	state    atomic.Pointer[state] // replaced with mu held

	mu sync.Mutex

	reservations reservations
	// overdrawing is held by the one change that may use the disk's reserve.
	overdrawing longlock.Mutex

	updating longlock.Mutex
	serial   uint64    // of the newest announcement; guarded by updating
	holding  *closure  // of the last Hold; guarded by updating
	held     fid.Epoch // its epoch; guarded by updating
}

// New returns a store that has read nothing. The end of lifetime ends all of its waits.
func New(lifetime context.Context, o Options) *Store {
	s := &Store{o: o, lifetime: lifetime, book: history.Book{KV: o.Device, Table: o.Tables + 1}, sweeps: make(chan struct{}, 1)}
	s.buffers.New = func() any { return new([segmentBytes]byte) }
	s.state.Store(&state{replaced: make(chan struct{})})
	return s
}

// Load reads the cuts. d has the store as its Preserver, and has not begun its recovery.
func (s *Store) Load(d *ofd.OFD) error {
	s.ofd = d
	st, err := loadState(s.book)
	if err != nil {
		return err
	}
	s.state.Store(st)
	if st.highest > 0 {
		s.wakeSweep()
	}
	return nil
}

// Usage returns the space that the images take, and the highest epoch that the OST has heard of.
func (s *Store) Usage() (history.Usage, fid.Epoch, error) {
	usage, err := s.book.Usage()
	return usage, s.state.Load().highest, err
}

// HasSnapshots reports whether the OST knows of any.
func (s *Store) HasSnapshots() bool { return len(s.state.Load().cuts) > 0 }

func (s *Store) shardOf(id fid.ObjectID) *shard { return &s.shards[id.ID%shardCount] }

func (s *Store) publish(tx *store.Tx) (store.Transno, error) {
	if tx.Empty() {
		return 0, nil
	}
	return s.o.Publish(s.o.Device, tx)
}

// scan reads the table of images. Damage is no error: it becomes a loss, so the caller reads the state afterwards.
func (s *Store) scan(e *env.Env, from, to []byte, fn func(key, value []byte) bool) error {
	var damage []*store.Damage
	err := store.ScanReadable(s.o.Device, e, store.Range{Table: s.o.Tables, From: from, To: to}, fn, func(d *store.Damage) bool {
		damage = append(damage, d)
		return true
	})
	for _, d := range damage {
		if err := s.noteLoss(d); err != nil {
			return err
		}
	}
	return err
}

// noteLoss voids the versions whose records may have been in a damaged range.
func (s *Store) noteLoss(d *store.Damage) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.state.Load()
	l := history.Loss{Table: ImagesName, From: d.From, To: d.To, Epoch: st.highest, Transno: s.ofd.Transnos.Newest()}
	if slices.ContainsFunc(st.losses, func(known history.Loss) bool {
		return known.Epoch == l.Epoch && bytes.Equal(known.From, l.From) && bytes.Equal(known.To, l.To)
	}) {
		return nil
	}
	tx := s.o.Device.Begin(env.New())
	s.book.PutLoss(tx, l)
	if _, err := s.publish(tx); err != nil {
		return err
	}
	next := st.clone()
	next.losses = append(next.losses, l)
	s.replaceLocked(next)
	s.wakeSweep()
	return nil
}

// unusedTransno is above the transnos of earlier starts, which share their upper bits with the device's.
func unusedTransno(dev store.KV) uint64 { return uint64(dev.Last()) | (1<<store.CountBits - 1) }

// NoteDamage adds to tx what must be remembered when a repair forgets damage. tables is the first of those of Specs.
func NoteDamage(dev store.KV, tables store.Table, tx *store.Tx, damage []store.Damage) error {
	book := history.Book{KV: dev, Table: tables + 1}
	st, err := loadState(book)
	if err != nil || st.highest == 0 {
		return err
	}
	for _, d := range damage {
		if d.Table == history.BookSpec().Name { // An earlier loss may have been noted there.
			d = store.Damage{Table: ImagesName}
		}
		if d.Table == ImagesName {
			book.PutLoss(tx, history.Loss{Table: ImagesName, From: d.From, To: d.To, Epoch: st.highest, Transno: unusedTransno(dev)})
		}
	}
	return nil
}

// headers reads an object's headers, in order of epoch.
func (s *Store) headers(e *env.Env, id fid.ObjectID) (list []header, err error) {
	err = s.scan(e, objectKey(id, keyHeader), objectKey(id, keySegment), func(key, value []byte) bool {
		list = append(list, decodeHeader(key, value))
		return true
	})
	return list, err
}

// headerAt returns the first of list with an epoch of at least the given one, or nil.
func headerAt(list []header, epoch fid.Epoch) *header {
	for i := range list {
		if list[i].epoch >= epoch {
			return &list[i]
		}
	}
	return nil
}

// layers are the records of one segment, in order of epoch.
type layers []*segment

// layers reads the records of a segment from an epoch on.
func (s *Store) layers(e *env.Env, id fid.ObjectID, index uint64, from fid.Epoch) (list layers, err error) {
	err = s.scan(e, segmentKey(id, index, from), segmentKey(id, index+1, 0), func(key, value []byte) bool {
		list = append(list, decodeSegment(key, value))
		return true
	})
	return list, err
}

// image returns the first record with an image of a block and an epoch of at least the given one, or nil.
func (list layers) image(block int, epoch fid.Epoch) *segment {
	for _, seg := range list {
		if seg.epoch >= epoch && seg.kinds[block] != noImage {
			return seg
		}
	}
	return nil
}

// at returns the record of an epoch, which is new if there is none.
func (list layers) at(index uint64, epoch fid.Epoch) *segment {
	if i := slices.IndexFunc(list, func(seg *segment) bool { return seg.epoch == epoch }); i >= 0 {
		return list[i]
	}
	return &segment{index: index, epoch: epoch}
}

// nextSegment is the first segment from index on with a record whose epoch is at least the given one, or segmentsEnd.
func (s *Store) nextSegment(e *env.Env, id fid.ObjectID, index uint64, epoch fid.Epoch) (next uint64, err error) {
	next = segmentsEnd
	err = s.scan(e, segmentKey(id, index, 0), objectKey(id, keyEnd), func(key, value []byte) bool {
		if _, at := history.SplitEpoch(key); at < epoch {
			return true
		}
		next = decodeSegment(key, value).index
		return false
	})
	return next, err
}
