package mdt

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"golang.org/x/sync/errgroup"
)

// objectStates is a Pool that can tell when objects were changed; osp.Set is one.
type objectStates interface {
	LastChange(ctx context.Context, st layout.Stripe) (osp.LastChange, error)
}

// suspects asks the OSTs which of the files that a restore has left unverified are spliced: see record.Suspect. The record of a
// spliced file stays until the file is removed, rewritten (mdd.Txn.Rewritten) or accepted by an administrator; that of any other file is
// removed. A write to a part of the first bytes leaves the file spliced, and so does a migration.
type suspects struct {
	h *Handler
	// osts is nil if the pool cannot tell.
	osts objectStates
	// present says that the table has had records since the start.
	present atomic.Bool
	// undecided says that some suspects may still need an answer of their OSTs.
	undecided atomic.Bool
	done      sync.WaitGroup

	mu sync.Mutex // held from reading a suspect's record to publishing its change
}

const (
	// suspectsAtOnce bounds the files whose OSTs are asked side by side, and askTime the wait for one answer.
	suspectsAtOnce = 16
	askTime        = 10 * time.Second
	// While an OST is away, the suspects are read again after a pause that doubles from pauseLeast to pauseMost.
	pauseLeast = 50 * time.Millisecond
	pauseMost  = 5 * time.Second
)

// start begins to decide the suspects in the background, if there are any.
func (s *suspects) start() error {
	found := false
	_, err := mdd.ScanStep(s.h.dev, s.h.tables.Suspects, nil, func(_, _ []byte) bool { found = true; return false })
	if s.osts, _ = s.h.o.Objects.(objectStates); err != nil || !found || s.osts == nil {
		return err
	}
	s.present.Store(true)
	s.undecided.Store(true)
	s.done.Go(s.run)
	return s.publish([]byte(record.MarksKey), nil) // Earlier versions kept it in the table during a backup, where a crash left it.
}

func (s *suspects) run() {
	for pause := pauseLeast; ; pause = min(2*pause, pauseMost) {
		began := time.Now()
		left, err := s.survey()
		if err != nil && s.h.life.Err() == nil && s.h.dev.Err() == nil {
			s.h.log.Error("looking for files that the restore has spliced", "target", s.h.o.Name, "err", err)
		}
		if err == nil && !left {
			s.undecided.Store(false)
			return
		}
		select {
		case <-time.After(max(pause, min(4*time.Since(began), time.Minute))):
		case <-s.h.life.Done():
			return
		}
	}
}

// each calls fn for every suspect, outside of any scan, until it fails.
func (s *suspects) each(ctx context.Context, fn func(fid.FID, *record.Suspect) error) (err error) {
	for from := []byte{}; from != nil && err == nil; {
		var files []fid.FID
		var records []record.Suspect
		from, err = mdd.ScanStep(s.h.dev, s.h.tables.Suspects, from, func(key, value []byte) bool {
			f, badKey := record.ParseInodeKey(key)
			if r, bad := record.DecodeSuspect(value); badKey == nil && bad == nil {
				files = append(files, f)
				records = append(records, r)
			}
			return true
		})
		for i := 0; err == nil && i < len(files); i++ {
			err = errors.Join(ctx.Err(), fn(files[i], &records[i]))
		}
	}
	return err
}

// survey tries to decide every suspect once, and reports whether some are left.
func (s *suspects) survey() (bool, error) {
	var left atomic.Bool
	var away sync.Map
	var g errgroup.Group
	g.SetLimit(suspectsAtOnce)
	err := s.each(s.h.life, func(f fid.FID, r *record.Suspect) error {
		g.Go(func() error {
			decided, err := s.decide(s.h.life, f, r, &away)
			if !decided {
				left.Store(true)
			}
			return err
		})
		return nil
	})
	err = errors.Join(err, g.Wait())
	return left.Load(), err
}

// decide asks a suspect's OSTs, and records the result if they allow one. OSTs that do not answer are entered in away, and not asked again.
func (s *suspects) decide(ctx context.Context, f fid.FID, r *record.Suspect, away *sync.Map) (decided bool, err error) {
	exists, err := s.exists(f)
	if err != nil {
		return false, err
	}
	spliced, answered := exists && r.Spliced, true
	for i := 0; exists && !spliced && i < len(r.Objects); i++ {
		o := r.Objects[i]
		if _, gone := away.Load(o.OST); gone {
			answered = answered && !s.mayList(f, o.Stripe)
			continue
		}
		limited, cancel := context.WithTimeout(ctx, askTime)
		last, err := s.osts.LastChange(limited, o.Stripe)
		cancel()
		if err != nil && status.Of(err) != status.IO { // That is of one damaged object.
			away.Store(o.OST, true)
		}
		spliced = err == nil && r.Changed(o, last.Version, last.Written, last.Mtime)
		answered = answered && (err == nil || !s.mayList(f, o.Stripe))
	}
	if !spliced && !answered {
		return false, nil
	}
	if err := s.admit(ctx); err != nil {
		return false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if now, _ := s.get(env.New(), f); now != nil && now.Spliced { // Reattach may have found that out meanwhile.
		spliced = exists
	}
	return true, s.settleLocked(f, spliced)
}

// mayList reports whether a file may still have an object. If the object was replaced while its OST was away, its later changes are not in the file.
func (s *suspects) mayList(f fid.FID, object layout.Stripe) bool {
	var n record.Inode
	var l layout.Layout
	if s.h.ns.NewTxn().Get(f, &n) != nil || n.DecodeLayout(&l) != nil {
		return true
	}
	return slices.ContainsFunc(slices.Collect(l.Objects), func(c layout.Copy) bool { return c.Stripe == object })
}

// admit comes before a result is recorded.
func (s *suspects) admit(ctx context.Context) error {
	o := s.h.ops.Own()
	defer o.End()
	return o.Admit(ctx, mdop.Reserve)
}

// exists reports whether a file has a readable inode and is no orphan.
func (s *suspects) exists(f fid.FID) (bool, error) {
	var n record.Inode
	err := s.h.ns.NewTxn().Get(f, &n)
	if mdd.IsGone(err) || mdd.IsDamaged(err) {
		return false, nil
	}
	return err == nil && !n.IsOrphan(), err
}

// get reads the record of a suspect; nil without a readable one.
func (s *suspects) get(e *env.Env, f fid.FID) (*record.Suspect, error) {
	v, err := s.h.dev.Get(e, s.h.tables.Suspects, f.AppendKey(nil))
	var r record.Suspect
	if err == nil {
		r, err = record.DecodeSuspect(v)
	}
	if errors.Is(err, store.ErrNotFound) || mdd.IsDamaged(err) {
		return nil, nil
	}
	return &r, err
}

// settle records a result, unless the file has been cleared meanwhile: it may have been written since, which is no splice.
func (s *suspects) settle(f fid.FID, spliced bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settleLocked(f, spliced)
}

func (s *suspects) settleLocked(f fid.FID, spliced bool) error {
	r, err := s.get(env.New(), f)
	key := scrub.Key{Kind: scrub.KindSpliced, File: f}
	switch {
	case err != nil || r == nil:
		return err
	case !spliced:
		s.h.ledger.Forget(key)
		return s.publish(f.AppendKey(nil), nil)
	}
	s.h.ledger.Report(scrub.Entry{Key: key, Detail: record.SplicedText})
	if r.Spliced {
		return nil
	}
	r.Spliced = true
	return s.publish(f.AppendKey(nil), r.Encode())
}

// publish puts a record of the table, or deletes it if value is nil.
func (s *suspects) publish(key, value []byte) error {
	tx := s.h.dev.Begin(env.New())
	if value == nil {
		tx.Delete(s.h.tables.Suspects, key)
	} else {
		tx.Put(s.h.tables.Suspects, key, value)
	}
	_, err := target.Publish(s.h.dev, tx)
	return err
}

// beforeWrite decides a suspect that an operation is about to let a client write, since its OSTs cannot tell those writes from earlier
// ones. If they are away, it is decided later, and may then be taken for spliced. Precondition: no lock is held.
func (s *suspects) beforeWrite(ctx context.Context, o *mdop.Op, f fid.FID) error {
	if !s.undecided.Load() || o.By.Replay {
		return nil
	}
	r, err := s.get(o.Env, f)
	if err != nil || r == nil || r.Spliced {
		return err
	}
	o.Env.WillWait()
	_, err = s.decide(ctx, f, r, new(sync.Map))
	return err
}

// afterRewrite clears the suspects among files that a published transaction has rewritten. After an error or a crash they stay listed.
func (s *suspects) afterRewrite(e *env.Env, files []fid.FID) {
	for i := 0; s.present.Load() && i < len(files); i++ {
		if r, _ := s.get(e, files[i]); r != nil {
			_ = s.settle(files[i], false) // A device that has stopped says so itself.
		}
	}
}

// reattached lists a file as spliced, or else stops asking about the objects that it no longer has.
func (s *suspects) reattached(f fid.FID, l *layout.Layout, written bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := f.AppendKey(nil)
	if written && l.OnMDT() > 0 {
		s.present.Store(true)
		if err := s.publish(key, (&record.Suspect{Spliced: true}).Encode()); err != nil {
			return err
		}
		return s.settleLocked(f, true)
	}
	r, err := s.get(env.New(), f)
	if err != nil || r == nil {
		return err
	}
	listed := map[layout.Stripe]bool{}
	for c := range l.Objects {
		listed[c.Stripe] = true
	}
	r.Objects = slices.DeleteFunc(r.Objects, func(o record.MarkedObject) bool { return !listed[o.Stripe] })
	return s.publish(key, r.Encode())
}

// relist enters a file into the ledger if it is spliced. The ledger may have been full when that was found.
func (s *suspects) relist(e *env.Env, f fid.FID) error {
	if !s.present.Load() {
		return nil
	}
	if r, err := s.get(e, f); err != nil || r == nil || !r.Spliced {
		return err
	}
	return s.settle(f, true)
}

// recheck reports whether a file is still spliced, and removes its record if it is not.
func (s *suspects) recheck(f fid.FID) (bool, error) {
	r, err := s.get(env.New(), f)
	if err != nil || r == nil {
		return false, err
	}
	if exists, err := s.exists(f); err != nil || exists {
		return exists, err
	}
	return false, s.settle(f, false)
}

// Spliced calls fn for each file whose first bytes are those of a backup while its objects were changed since, and returns the number of
// files whose OSTs have yet to tell. It may wait for the disk.
func (h *Handler) Spliced(ctx context.Context, fn func(fid.FID)) (undecided int, err error) {
	err = h.suspects.each(ctx, func(f fid.FID, r *record.Suspect) error {
		exists, err := h.suspects.exists(f)
		if exists && r.Spliced {
			fn(f)
		} else if exists {
			undecided++
		}
		return err
	})
	return undecided, err
}

// AcceptSpliced stops reporting the files that are known to be spliced, and returns when that is on disk.
func (h *Handler) AcceptSpliced(ctx context.Context) error {
	err := h.suspects.each(ctx, func(f fid.FID, r *record.Suspect) error {
		if !r.Spliced {
			return nil
		}
		if err := h.suspects.admit(ctx); err != nil {
			return err
		}
		return h.suspects.settle(f, false)
	})
	if err != nil {
		return err
	}
	return h.dev.WaitCommitted(ctx, h.dev.Last())
}
