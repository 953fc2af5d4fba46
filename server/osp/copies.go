package osp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

// ErrNoDomain says that no OST can take a copy. Its kind is NoSpace.
var ErrNoDomain = status.Errorf(status.NoSpace, "osp: no OST in another failure domain is up, active and has room for a copy")

// CopyWish says where a new copy of a stripe may go.
type CopyWish struct {
	// Pool is the mirror's pool, or else the component's. One that is empty or unknown stands for all OSTs.
	Pool string
	// Apart are the OSTs of the copies that stay: their failure domains are avoided. Avoid are further OSTs, whose domains may be used.
	Apart, Avoid []layout.OSTIndex
	// Only, unless empty, are the OSTs to choose from. The other conditions apply too.
	Only []layout.OSTIndex
	// Bytes is the free space that the OST must have.
	Bytes uint64
}

// Reserve reserves one object for a new copy, Stripes()[0], on an OST that is up, active, not full and has wire.FeatureMirror. It waits for
// objects to be made, until ctx ends or the wait limit has passed, but not for an OST that was lost: the error then is ErrNoDomain.
// The Allocation ends with Release or Cancel, and a drain waits for that.
func (s *Set) Reserve(ctx context.Context, w CopyWish) (*Allocation, error) {
	ctx, cancel := context.WithTimeout(ctx, s.o.WaitLimit)
	defer cancel()
	for a := s.newAllocation(); ; {
		changed := s.watch()
		a.sites.survey(s.poolFor(w.Pool, len(w.Only) == 0))
		err := s.takeCopy(a, &w)
		if err == nil {
			return a, nil
		}
		if errors.Is(err, errNotReady) {
			select {
			case <-changed:
				continue
			case <-time.After(hurryEvery): // Nothing announces the end of firstContact.
				continue
			case <-ctx.Done():
				err = fmt.Errorf("osp: waiting for an object for a copy: %w", ctx.Err())
			}
		}
		a.Release()
		return nil, err
	}
}

// Use is Fill for an Allocation of Reserve: if its object is among objects, it adds the last used id to tx. It returns how many it has found.
func (a *Allocation) Use(objects []layout.Stripe, tx *store.Tx, e *env.Env) int {
	if a == nil || !slices.Contains(objects, a.stripes[0]) {
		return 0
	}
	addUsed(tx, e, a.set.o.Tables.LastUsed, a.stripes[0])
	a.filled = true
	return 1
}

// poolFor is the pool of a name, or with spill the one that it spills over to.
func (s *Set) poolFor(name string, spill bool) *ostPool {
	p := s.poolOf(&layout.Component{Pool: name})
	if spill {
		return s.spilled(p)
	}
	return p
}

// site is an OST as a place for copies.
type site struct {
	Candidate
	ost    *OSP
	domain string
	// objects counts those that the component has there. barred counts the stripes yet to be placed whose primary is in its domain.
	objects, barred int
	// needed says that a later mirror has no other domain.
	needed bool
}

// sites are the OSTs of one pool, and scratch memory for the choice among them.
type sites struct {
	list   []site
	best   []Candidate
	taken  []string
	chosen []layout.OSTIndex
}

func (v *sites) survey(p *ostPool) {
	v.list = v.list[:0]
	v.best = v.best[:0]
	osts := p.ring.Load().osts
	for _, o := range osts {
		v.best = append(v.best, o.candidate())
	}
	ranking := choice{cands: v.best}
	ranking.survey()
	for i, o := range osts {
		v.list = append(v.list, site{Candidate: v.best[i], ost: o, domain: o.domain()})
	}
}

// compare orders sites, the better one first. A component's objects are spread evenly, and the OSTs that its later stripes cannot use go first.
func (x *site) compare(y *site) int {
	if x.needed != y.needed {
		if x.needed {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(x.rank, y.rank), cmp.Compare(x.objects, y.objects), cmp.Compare(y.barred, x.barred))
}

// takeCopy appends an object on one of a.sites to a.stripes. The error is ErrNoDomain or errNotReady.
func (s *Set) takeCopy(a *Allocation, w *CopyWish) (err error) {
	v := &a.sites
	v.taken = v.taken[:0]
	v.best = v.best[:0]
	for _, index := range w.Apart {
		if o := s.find(index); o != nil {
			v.taken = append(v.taken, o.domain())
		}
	}
	var best *site
	err = ErrNoDomain
	for i := range v.list {
		switch x := &v.list[i]; {
		case slices.Contains(v.taken, x.domain), slices.Contains(w.Apart, x.Index), slices.Contains(w.Avoid, x.Index):
		case len(w.Only) > 0 && !slices.Contains(w.Only, x.Index):
		case !x.Up && x.ost.awaited():
			err = errNotReady
		case !x.usable(), !x.ost.mirrors.Load(), x.ost.Account().Obtainable() < w.Bytes, x.Ready == 0 && x.ost.barren.Load():
		case best == nil || x.compare(best) < 0:
			best = x
			v.best = append(v.best[:0], x.Candidate)
		case x.compare(best) == 0:
			v.best = append(v.best, x.Candidate)
		}
	}
	if best == nil {
		return err
	}
	// A random turn scatters the partners of each OST, so that a rebuild reads from all others.
	v.chosen, err = Choose(v.chosen[:0], v.best, Wish{Offset: layout.OffsetAny, Turn: s.o.Rand(), Random: s.o.Rand(), Policy: s.policy.now()})
	if err != nil {
		return err
	}
	x := &v.list[slices.IndexFunc(v.list, func(x site) bool { return x.Index == v.chosen[0] })]
	x.objects++
	id, ok := x.ost.take()
	if !ok {
		x.ost.require(2 * uint64(x.objects)) // An overstriped component can want more than is made ahead.
		return errNotReady
	}
	a.stripes = append(a.stripes, layout.Stripe{OST: x.Index, Object: fid.ObjectID{Group: s.o.Group, ID: id}})
	return nil
}
