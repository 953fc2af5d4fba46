package mdt

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/quota"
)

// This file tells users and administrators of the purges that they have not asked for.

// reclaimEventGap keeps a file system that stays full from pushing all other events out of the journal.
const reclaimEventGap = time.Hour

// seriesGap is how long before a removal a purged entry, whose own removal is unknown, may still have been part of it.
const seriesGap = time.Minute

// noteReclaim makes an event of a purge before the age. Purges for quota do not hide those for a full disk.
func (t *Trash) noteReclaim(s *Shortage) {
	last, now := &t.notedRoomNs, t.h.o.Clock().UnixNano()
	if s.ID != (quota.ID{}) {
		last = &t.notedQuotaNs
	}
	if was := last.Load(); now-was < int64(reclaimEventGap) || !last.CompareAndSwap(was, now) {
		return
	}
	cause := "an OST is nearly full"
	if s.ID != (quota.ID{}) {
		cause = fmt.Sprintf("%v has reached a quota limit", s.ID)
	} else if s.OnMDT {
		cause = "the MDT is full"
	}
	t.h.registry.Note(stats.Event{Kind: stats.EventTarget, Trouble: 1, Subject: "the trash", Title: "had entries purged early", Cause: cause})
}

// incomplete reports whether something of the caller's was purged that a restore of s from tree would have taken.
func (v *trashView) incomplete(ctx context.Context, tree *trashTree, s virtual.TrashSelection) (bool, error) {
	members := map[fid.FID]bool{}
	sinceNs := s.UntilNs
	for _, it := range tree.members() {
		members[it.FID] = true
		sinceNs = min(sinceNs, max(it.RemovedNs, s.SinceNs))
	}
	concerns := func(m record.PurgeMark) bool {
		taken := sinceNs-m.RemovedNs < int64(seriesGap)
		if m.Removal != 0 && s.Removal != 0 {
			taken = m.Removal == s.Removal || m.RemovedNs >= sinceNs
		}
		if !v.owns(m.UID) || !taken {
			return false
		}
		if members[m.Dir] || tree.root != nil {
			return members[m.Dir]
		}
		d, err := v.dir(m.Dir, 0)
		return err == nil && d.visible && !d.trashed && (tree.path == "" || strings.HasPrefix(d.prefix, tree.path+"/"))
	}
	marks, next := tree.deadLinks, []byte(record.PurgeMarkPrefix)
	for !slices.ContainsFunc(marks, concerns) {
		if next == nil || ctx.Err() != nil {
			return false, ctx.Err()
		}
		v.o.op.Env.Reset()
		var err error
		if marks, next, err = v.h.ns.ReadPurgeMarks(v.o.op.Env, next); err != nil {
			return false, err
		}
	}
	return true, nil
}

// sweepMarks deletes the marks that no restore needs: their directory is gone, or all of their series of removals.
func (t *Trash) sweepMarks(ctx context.Context) error {
	if t.h.target.Recovering() {
		return nil
	}
	oldestNs := t.h.o.Clock().UnixNano()
	err := t.h.ns.EachTrashed(ctx, nil, func(e *record.Trashed) (bool, error) {
		oldestNs = min(oldestNs, e.RemovedNs)
		return false, nil
	})
	for e, from := env.New(), []byte(record.PurgeMarkPrefix); from != nil && err == nil; e.Reset() {
		o := t.h.begin(e, nil, nil)
		if err = cmp.Or(ctx.Err(), o.op.Admit(ctx, mdop.Reserve)); err == nil {
			from, err = t.sweepSlice(o, from, oldestNs-int64(seriesGap))
		}
	}
	return err
}

func (t *Trash) sweepSlice(o *request, from []byte, beforeNs int64) (next []byte, err error) {
	t.marksMu.Lock()
	defer t.marksMu.Unlock()
	marks, next, err := t.h.ns.ReadPurgeMarks(o.op.Env, from)
	marks = slices.DeleteFunc(marks, func(m record.PurgeMark) bool {
		return m.RemovedNs >= beforeNs && !mdd.IsGone(o.op.Txn.GetUngated(m.Dir, &o.folder))
	})
	if err != nil || len(marks) == 0 {
		return next, err
	}
	o.op.Begin()
	for _, m := range marks {
		o.op.Txn.DeletePurgeMark(m)
	}
	_, err = o.op.Publish()
	return next, err
}
