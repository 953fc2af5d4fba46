package undo

import (
	"errors"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/history"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
)

const (
	// sweepSegments is how many segments a sweep handles while it holds a shard.
	sweepSegments = 64
	// sweepRetry is the pause after a sweep that has failed.
	sweepRetry = time.Minute
)

func (s *Store) wakeSweep() {
	select {
	case s.sweeps <- struct{}{}:
	default:
	}
}

// Run removes the history that no snapshot needs, after each start and each change of the cuts, until the lifetime ends.
func (s *Store) Run() {
	var retry <-chan time.Time
	for {
		select {
		case <-s.sweeps:
		case <-retry:
		case <-s.lifetime.Done():
			return
		}
		retry = nil
		if err := s.sweep(); err != nil && s.lifetime.Err() == nil {
			s.o.Log.Warn("freeing the space of destroyed snapshots: it is tried again", "target", s.o.Name, "err", err)
			retry = time.After(sweepRetry)
		}
	}
}

func (s *Store) sweep() error {
	st, dev, e := s.state.Load(), s.o.Device, env.New()
	// A cut's removal is on disk before its images go.
	if err := dev.WaitCommitted(s.lifetime, dev.Last()); err != nil {
		return err
	}
	for from := []byte{}; ; e.Reset() {
		key, err := s.firstKey(e, from, nil)
		if err != nil {
			return err
		}
		id, none := fid.ObjectFromKey(key)
		if none != nil {
			break
		}
		if err := s.pace(); err != nil {
			return err
		}
		if err := s.prune(e, id, &pruning{epochs: st.epochs, highest: st.highest}); err != nil {
			return err
		}
		from = objectKey(id, keyEnd)
	}
	tx := dev.Begin(e)
	if err := s.book.DropBefore(tx, st.epochs.Oldest(st.highest)); err != nil {
		return err
	}
	if _, err := s.publish(tx); err != nil {
		return err
	}
	return errors.Join(s.removeStrayFiles(e), s.reportVoid(e, st))
}

// pace waits until the device can take more. A sweep goes on when the disk is full, since it makes room.
func (s *Store) pace() error {
	err := s.o.Device.Throttle(s.lifetime, true)
	if errors.Is(err, store.ErrNoSpace) {
		return nil
	}
	return errors.Join(err, s.lifetime.Err())
}

// Forget removes the history of an object that was destroyed.
func (s *Store) Forget(e *env.Env, id fid.ObjectID) {
	if st := s.state.Load(); len(st.cuts) > 0 {
		_ = s.prune(e, id, &pruning{highest: st.highest, all: true}) // What is left goes with its snapshots.
	}
}

// prune removes the part of an object's history that no snapshot reads.
func (s *Store) prune(e *env.Env, id fid.ObjectID, k *pruning) error {
	k.inUse = map[fid.Epoch]bool{}
	for done := false; !done; {
		sh := s.shardOf(id)
		sh.mu.Lock()
		p := &past{s: s, e: e, id: id}
		var err error
		done, err = k.step(p)
		p.close()
		sh.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// pruning is the progress of one prune. Images are only ever added in the epochs of snapshots, whose headers stay.
type pruning struct {
	// epochs are the snapshots whose history stays, as does all above the epoch highest. all says that the object is gone.
	epochs  history.Epochs
	highest fid.Epoch
	all     bool
	next    uint64 // segment
	// inUse has the epochs that keep images.
	inUse map[fid.Epoch]bool
}

func (k *pruning) step(p *past) (done bool, err error) {
	if !k.all { // The MDT may have brought a lost cut back, and the healer its history.
		k.epochs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(k.epochs, p.s.state.Load().epochs))))
	}
	if p.headers, err = p.s.headers(p.e, p.id); err != nil {
		return false, err
	}
	for range sweepSegments {
		if k.next, err = p.s.nextSegment(p.e, p.id, k.next, 0); err != nil || k.next == segmentsEnd {
			break
		}
		if err = k.pruneSegment(p); err != nil {
			break
		}
		k.next++
	}
	if _, published := p.publish(); err != nil || published != nil || k.next < segmentsEnd {
		return false, errors.Join(err, published)
	}
	return true, k.pruneHeaders(p)
}

func (k *pruning) pruneSegment(p *past) error {
	list, err := p.s.layers(p.e, p.id, k.next, 0)
	if err != nil {
		return err
	}
	var before [segmentBlocks]fid.Epoch // of each block's previous image
	for _, seg := range list {
		var unread Blocks
		for i, kind := range seg.kinds {
			if kind == noImage {
				continue
			}
			if seg.epoch <= k.highest && !p.isRead(k.epochs.Within(before[i], seg.epoch), seg.offset(i)) {
				unread.Add(i)
			}
			before[i] = seg.epoch
		}
		if unread != (Blocks{}) {
			if err := p.drop(seg, &unread); err != nil {
				return err
			}
		}
		k.inUse[seg.epoch] = k.inUse[seg.epoch] || !seg.isEmpty()
	}
	return nil
}

// isRead reports whether the object reaches an offset in one of some snapshots.
func (p *past) isRead(epochs history.Epochs, offset uint64) bool {
	return slices.ContainsFunc(epochs, func(epoch fid.Epoch) bool {
		h := headerAt(p.headers, epoch)
		return h == nil || h.trust == trustNone || offset < h.size
	})
}

func (k *pruning) pruneHeaders(p *past) error {
	tx, before := p.s.o.Device.Begin(p.e), fid.Epoch(0)
	for _, h := range p.headers {
		if h.epoch <= k.highest && !k.inUse[h.epoch] && !k.epochs.Has(h.epoch) {
			if err := p.s.removeFile(fileOf(p.id, h.epoch)); err != nil {
				return err
			}
			if len(k.epochs.Within(before, h.epoch)) == 0 {
				tx.Delete(p.s.o.Tables, headerKey(p.id, h.epoch))
			}
		}
		before = h.epoch
	}
	_, err := p.s.publish(tx)
	return err
}

func (s *Store) removeFile(file fid.ObjectID) error {
	if err := s.o.Device.Objects().Remove(file); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return nil
}

// removeStrayFiles removes the undo files that a crash or a failed save has left without a header.
func (s *Store) removeStrayFiles(e *env.Env) (err error) {
	walked := s.o.Device.Objects().Walk(fileGroupBit, func(file fid.ObjectID) bool {
		id, epoch := objectOfFile(file)
		sh := s.shardOf(id)
		sh.mu.Lock()
		defer sh.mu.Unlock()
		e.Reset()
		if _, missing := s.o.Device.Get(e, s.o.Tables, headerKey(id, epoch)); errors.Is(missing, store.ErrNotFound) {
			err = s.removeFile(file)
		}
		return err == nil && s.lifetime.Err() == nil
	})
	return errors.Join(err, walked)
}

// reportVoid lists the objects with void versions as damaged, so that the healer repairs them before anybody reads them.
func (s *Store) reportVoid(e *env.Env, st *state) error {
	if len(st.losses) == 0 && !slices.ContainsFunc(st.cuts, func(c Cut) bool { return c.Part != Confirmed }) {
		return nil
	}
	for from := []byte{}; from != nil && s.lifetime.Err() == nil; e.Reset() {
		var page []fid.ObjectID
		var err error
		if page, from, err = s.suspects(e, st, from); err != nil {
			return err
		}
		for _, id := range page {
			if p, err := s.acquire(e, id, false); err == nil { // Package ofd reports an object that cannot be read.
				_ = p.checkVersions()
				p.release(false)
			}
		}
	}
	return nil
}

// suspects returns the objects among the next records that may have a void version, and where to go on.
func (s *Store) suspects(e *env.Env, st *state, from []byte) (page []fid.ObjectID, next []byte, err error) {
	const pageRecords = 1024
	read := 0
	err = store.ScanReadable(s.o.Device, e, store.Range{Table: ofd.TableObjects, From: from}, func(key, value []byte) bool {
		if read++; read > pageRecords {
			next = slices.Clone(key)
			return false
		}
		id, _ := ofd.ParseObjectKey(key)
		last, _ := ofd.DecodeLastChange(value)
		unchanged := header{transno: last.DataVersion}
		if slices.ContainsFunc(st.cuts, func(c Cut) bool {
			return (c.Part != Confirmed || len(st.losses) > 0) && !st.isSound(id, &c, &unchanged)
		}) {
			page = append(page, id)
		}
		return true
	}, func(*store.Damage) bool { return true })
	return page, next, err
}
