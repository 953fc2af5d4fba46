package osp

import (
	"context"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/space"
)

// This file accounts for the OSTs' space, and reports it to clients that have no connection to them.

// Account is s without what the trash would free.
func (s Space) Account() space.Account {
	return space.Account{Total: s.TotalBytes, Free: s.FreeBytes, Avail: s.AvailBytes}
}

// Account is the OST's space as it last reported it, with what the trash would free there. It does not wait.
func (o *OSP) Account() space.Account {
	reported, _ := o.Space()
	a := reported.Account()
	if purgeable := o.set.o.Purgeable; purgeable != nil {
		a.Purgeable = purgeable(o.index)
	}
	return a
}

// ReportSpace adds to r what q requests of the OSTs, as they have last reported it. Right after a start it waits for their first replies, for
// up to firstContact or until ctx ends: df would show too little.
func (s *Set) ReportSpace(ctx context.Context, q *wirepb.StatfsRequest, r *wirepb.StatfsReply) {
	s.awaitFirstSpace(ctx)
	all := s.list()
	if q.Sum {
		r.OstSum = sumOf(all)
	}
	for _, o := range all {
		if len(r.Osts) >= int(min(q.Count, wire.StatfsOSTsMax)) {
			break
		}
		if uint32(o.index) < q.First {
			continue
		}
		one := &wirepb.OstSpace{Index: uint32(o.index)}
		if space := o.currentSpace(); space != nil {
			one.Space = new(wirepb.StatfsReply)
			space.addTo(one.Space)
		}
		r.Osts = append(r.Osts, one)
	}
}

func (s *Set) awaitFirstSpace(ctx context.Context) {
	awaited := func(o *OSP) bool { return o.space.Load() == nil && time.Since(o.entered) < firstContact }
	if !slices.ContainsFunc(s.list(), awaited) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstContact)
	defer cancel()
	for {
		changed := s.watch()
		if !slices.ContainsFunc(s.list(), awaited) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// currentSpace is nil for an OST that is down.
func (o *OSP) currentSpace() *Space {
	if !o.up.Load() || !o.reachable() {
		return nil
	}
	return o.space.Load()
}

func sumOf(osts []*OSP) *wirepb.OstSum {
	sum := &wirepb.OstSum{Space: new(wirepb.StatfsReply)}
	for _, o := range osts {
		space := o.currentSpace()
		if space == nil {
			sum.Down++
			continue
		}
		sum.Up++
		sum.TakesFiles = sum.TakesFiles || !o.full.Load()
		space.addTo(sum.Space)
	}
	return sum
}

func (s *Space) addTo(r *wirepb.StatfsReply) {
	r.TotalBytes += s.TotalBytes
	r.FreeBytes += s.FreeBytes
	r.AvailBytes += s.AvailBytes
	r.Inodes += s.Inodes
	r.FreeInodes += s.FreeInodes
}
