package mdt

import (
	"context"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
)

// placer is a Pool whose objects can store placements.
type placer interface {
	Place(ctx context.Context, l *layout.Layout, owner fid.FID, to *attr.Attr)
}

var _ placer = (*osp.Set)(nil)

// placeWait bounds how long two files stay locked for the placements of one.
const placeWait = 5 * time.Second

// place tells the objects that a swap is about to pass from one file to another which of its bytes they hold.
func (g *Healing) place(ctx context.Context, from, to *record.Inode) {
	var l layout.Layout
	pool, ok := g.h.o.Objects.(placer)
	if !ok || to.Nlink == 0 || from.DecodeLayout(&l) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, placeWait)
	defer cancel()
	file := to.Attr
	file.Ctime = attr.TimeOf(g.h.o.Clock()) // As the swap sets it.
	pool.Place(ctx, &l, from.FID, &file)
}

// Reattach is Change for an edit that gives a file objects from the kept ranges. written says that they have changed
// since the MDT's state, so that a file with a DoM component is spliced.
func (g *Healing) Reattach(ctx context.Context, f fid.FID, written bool, edit func(*HealFile) error) error {
	_, err := g.Change(ctx, f, func(file *HealFile) error {
		file.reattaching = true
		if err := edit(file); err != nil {
			return err
		}
		return g.h.suspects.reattached(file, written) // First, so that no crash leaves a spliced file unlisted.
	})
	if err != nil {
		return err
	}
	return g.Doubt(ctx, f)
}

// reattached lists a file as spliced, or else stops asking about the objects that it no longer has.
func (s *suspects) reattached(file *HealFile, written bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := file.FID.AppendKey(nil)
	if written && file.Layout.OnMDT() > 0 {
		s.present.Store(true)
		if err := s.publish(key, (&record.Suspect{Spliced: true}).Encode()); err != nil {
			return err
		}
		return s.settleLocked(file.FID, true)
	}
	r, err := s.get(env.New(), file.FID)
	if err != nil || r == nil {
		return err
	}
	listed := objectsNotIn(&file.Layout)
	r.Objects = slices.DeleteFunc(r.Objects, func(o record.MarkedObject) bool { return !slices.Contains(listed, o.Stripe) })
	return s.publish(key, r.Encode())
}
