package rebuild

import (
	"iter"
	"maps"
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/space"
)

// This file chooses the steps for components with an erasure code. Like plan.go it does no I/O.

// coding is what decides, besides the layout and the view, whether a file's components are coded or thawed.
type coding struct {
	// automatic says that files may be coded without a user's request. Those are due that have been cold since
	// coldBefore.
	automatic  bool
	coldBefore int64
	// requested says that a user waits for the file. thawed says that one of its present writers has had a component
	// thawed.
	requested, thawed bool
	// heldBack are the components of which a snapshot has other bytes, and thaw those that a writer waits for.
	heldBack, thaw []uint32
}

// shardsOf iterates over the objects of coded components, each as a stripe with one mirror. Parity that is lost has no
// copy.
func shardsOf(l *layout.Layout) iter.Seq[stripe] {
	return func(yield func(stripe) bool) {
		for i := range l.Components {
			c := &l.Components[i]
			for number := 0; c.Coded() && number < c.SetCount(); number++ {
				for set, shard := c.Set(number), 0; shard < set.Domains(); shard++ {
					if !yield(shardOf(c, set.Index(shard))) {
						return
					}
				}
			}
		}
	}
}

func shardOf(c *layout.Component, index layout.StripeIndex) stripe {
	object, ok := c.ShardAt(index)
	s := stripe{component: c, index: index, mirrors: []layout.Mirror{{ID: object.Mirror}}}
	if ok || !c.IsParity(index) {
		s.copies = []layout.Copy{object}
	}
	return s
}

// stripesAndShardsOf is stripesOf and then shardsOf.
func stripesAndShardsOf(l *layout.Layout) iter.Seq[stripe] {
	return func(yield func(stripe) bool) {
		for _, all := range []iter.Seq[stripe]{stripesOf(l), shardsOf(l)} {
			for s := range all {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// readable returns the objects of a set that the mover can read.
func (v *view) readable(c *layout.Component, set layout.Set) (objects []layout.Copy) {
	for shard := range set.Domains() {
		if o, ok := c.ShardAt(set.Index(shard)); ok && v.osts[o.OST].ready {
			objects = append(objects, o)
		}
	}
	return objects
}

// inPool reports whether an OST may have objects of a component.
func (v *view) inPool(c *layout.Component, ost layout.OSTIndex) bool {
	pool := v.pools[c.Pool]
	return len(pool) == 0 || slices.Contains(pool, ost)
}

// countDomains counts the failure domains that have an OST of the component's pool which is ready, and which counts.
func (v *view) countDomains(c *layout.Component, counts func(ostState) bool) int {
	domains := make([]string, 0, layout.MaxShards)
	for ost, o := range v.osts {
		if o.ready && counts(o) && v.inPool(c, ost) && !slices.Contains(domains, o.Domain) && len(domains) < layout.MaxShards {
			domains = append(domains, o.Domain)
		}
	}
	return len(domains)
}

// isActive reports whether an OST takes new objects while it has room.
func isActive(o ostState) bool { return o.open || o.full }

// carries reports whether there are enough failure domains for a component's code.
func (v *view) carries(c *layout.Component) bool {
	return v.countDomains(c, isActive) >= c.Code.Domains()
}

// lacksRoom reports whether too few failure domains for a component's code have more room than a level.
func (v *view) lacksRoom(c *layout.Component, level space.Level) bool {
	return v.countDomains(c, func(o ostState) bool { return o.open && o.room < level }) < c.Code.Domains()
}

// shardPlaces lists the OSTs of a component's pool that are open, outside of some failure domains.
func (v *view) shardPlaces(c *layout.Component, taken []string) (list []layout.OSTIndex) {
	for ost, o := range v.osts {
		if o.ready && o.open && v.inPool(c, ost) && !slices.Contains(taken, o.Domain) {
			list = append(list, ost)
		}
	}
	slices.Sort(list)
	return list
}

// tidySeal undoes what an interrupted step has left in a component, and reports whether there was any.
func tidySeal(c *layout.Component) bool {
	if c.Seal == nil {
		return false
	}
	if !c.Coded() {
		c.Unseal()
		return true
	}
	had := len(c.Seal.Objects)
	c.Seal.Objects = slices.DeleteFunc(c.Seal.Objects, func(o layout.Copy) bool { return !inSync(o) })
	return len(c.Seal.Objects) < had
}

// isDue reports whether a mirrored component is to be coded now.
func (x situation) isDue(place int) bool {
	l := &x.file.Layout
	c := &l.Components[place]
	switch {
	case !c.AwaitsCoding(), slices.Contains(x.coding.heldBack, c.ID), x.needsVerification(), !x.carries(c):
		return false
	case x.coding.requested && !x.file.Writers:
		return true
	case !x.coding.automatic:
		return false
	case !l.Unsettled && int64(l.ColdSince) <= x.coding.coldBefore:
		return true
	}
	// A file that is larger than its mirrors' room has to be coded behind its writer. One that is overwritten would
	// only be thawed again.
	behindWriter := !x.coding.thawed && slices.ContainsFunc(l.Components[place+1:], func(c layout.Component) bool {
		return len(c.Stripes) > 0
	})
	return x.lacksRoom(c, space.Short) && (!x.file.Writers || behindWriter)
}

// keptCopies chooses the copy that each stripe of a set keeps, all in different failure domains. If there is no such
// choice, it returns the domains of as many as it could choose, and a stripe that is left over.
func (x situation) keptCopies(c *layout.Component, set layout.Set) (kept []layout.Copy, taken []string, leftOver *stripe) {
	stripes := make([]stripe, set.Data)
	unassigned := make([]int, set.Data)
	for shard := range stripes {
		index := set.Index(shard)
		stripes[shard] = stripe{component: c, index: index, mirrors: c.Mirrors, copies: c.CopiesOf(index)}
		unassigned[shard] = shard
	}
	byDomain := map[string]layout.Copy{}
	load := map[string]int{}
	for _, o := range c.Copies {
		load[x.osts[o.OST].Domain]++
	}
	var assign func(shard int, barred map[string]bool) bool
	assign = func(shard int, barred map[string]bool) bool { // This finds an augmenting path of a bipartite matching.
		copies := x.sources(stripes[shard])
		// The parity then goes to the domains that have the fewest of the mirrors, which it has to fit beside.
		slices.SortStableFunc(copies, func(a, b layout.Copy) int {
			return load[x.osts[b.OST].Domain] - load[x.osts[a.OST].Domain]
		})
		for _, o := range copies {
			domain := x.osts[o.OST].Domain
			if barred[domain] || x.leaving(o) {
				continue
			}
			barred[domain] = true
			if rival, used := byDomain[domain]; !used || assign(set.Shard(rival.Index), barred) {
				byDomain[domain] = o
				return true
			}
		}
		return false
	}
	// The domains that can take no parity get their copies first. An augmenting path never takes a domain's copy away.
	for _, barred := range []map[string]bool{x.openDomains(c), {}} {
		unassigned = slices.DeleteFunc(unassigned, func(shard int) bool { return assign(shard, maps.Clone(barred)) })
	}
	if len(unassigned) > 0 {
		leftOver = &stripes[unassigned[len(unassigned)-1]]
	}
	kept = make([]layout.Copy, set.Data)
	for domain, o := range byDomain {
		kept[set.Shard(o.Index)] = o
		taken = append(taken, domain)
	}
	return kept, taken, leftOver
}

// openDomains returns the failure domains of a component's copies that can take a new object of it.
func (v *view) openDomains(c *layout.Component) map[string]bool {
	open := map[string]bool{}
	for _, o := range c.Copies {
		open[v.osts[o.OST].Domain] = false
	}
	for ost, o := range v.osts {
		if _, hasCopy := open[o.Domain]; hasCopy && o.ready && o.open && v.inPool(c, ost) {
			open[o.Domain] = true
		}
	}
	return open
}

// mayEncode reports whether each set of a component has copies to keep, and places for its parity.
func (x situation) mayEncode(c *layout.Component) bool {
	for set := range c.Sets {
		_, taken, leftOver := x.keptCopies(c, set)
		free := x.countDomains(c, func(o ostState) bool { return o.open && !slices.Contains(taken, o.Domain) })
		if leftOver != nil || free < int(set.Parity) {
			return false
		}
	}
	return true
}

// toEncode returns the first component that is due and can be coded, or nil.
func (x situation) toEncode() *layout.Component {
	for i := range x.file.Layout.Components {
		if c := &x.file.Layout.Components[i]; x.isDue(i) && x.mayEncode(c) {
			return c
		}
	}
	return nil
}

// spreadTransfers move a copy into a free failure domain, in each set that is due and whose copies lie in too few.
func (x situation) spreadTransfers() (list []transfer) {
	for i := range x.file.Layout.Components {
		c := &x.file.Layout.Components[i]
		for number := 0; number < c.SetCount() && x.isDue(i); number++ {
			_, taken, s := x.keptCopies(c, c.Set(number))
			if s == nil || len(x.sources(*s)) < len(s.mirrors) || len(s.copies) > len(s.mirrors) {
				continue
			}
			m := s.mirrors[len(s.mirrors)-1]
			places := slices.DeleteFunc(x.places(*s, m), func(ost layout.OSTIndex) bool {
				return slices.Contains(taken, x.osts[ost].Domain)
			})
			if len(places) > 0 {
				target := layout.Copy{Index: s.index, Mirror: m.ID}
				list = append(list, transfer{
					component: c.ID, target: target, places: places, bytes: s.bytes(x.file), sources: len(s.mirrors),
					onlyMoves: true,
				})
			}
		}
	}
	return list
}

// toThaw returns the first coded component that a writer waits for, if all its bytes can be read. Otherwise it returns
// nil.
func (x situation) toThaw() *layout.Component {
	for _, id := range x.coding.thaw {
		c := x.file.Layout.ByID(id)
		if c != nil && c.Coded() && x.isReadable(c) {
			return c
		}
	}
	return nil
}

func (v *view) isReadable(c *layout.Component) bool {
	for set := range c.Sets {
		if len(v.readable(c, set)) < int(set.Data) {
			return false
		}
	}
	return true
}

// otherDomains returns the failure domains of the shards of a set besides one. Those that are lost or overdue do not
// count.
func (v *view) otherDomains(c *layout.Component, index layout.StripeIndex) (domains []string) {
	set := c.SetOf(index)
	for shard := range set.Domains() {
		if o, ok := c.ShardAt(set.Index(shard)); ok && o.Index != index && !v.osts[o.OST].overdue {
			domains = append(domains, v.osts[o.OST].Domain)
		}
	}
	return domains
}

// replacementPlaces lists the OSTs that can take a shard. That of a lost stripe's object is among them.
func (v *view) replacementPlaces(s stripe) []layout.OSTIndex {
	old, present := s.component.ShardAt(s.index)
	return slices.DeleteFunc(v.shardPlaces(s.component, v.otherDomains(s.component, s.index)), func(ost layout.OSTIndex) bool {
		hasShard := present && ost == old.OST
		return v.osts[ost].tight || hasShard
	})
}

// replacements returns a transfer for each shard that is lost, overdue, due to leave or in another's failure domain,
// and that can be made.
func (x situation) replacements() (list []transfer) {
	for s := range shardsOf(&x.file.Layout) {
		c, set := s.component, s.component.SetOf(s.index)
		old, present := c.ShardAt(s.index)
		readable := len(x.readable(c, set))
		copyable := present && x.osts[old.OST].ready
		crowded := copyable && slices.Contains(x.otherDomains(c, s.index), x.osts[old.OST].Domain)
		needed := !present || x.osts[old.OST].overdue || crowded
		stays := !needed && !x.leaving(old)
		lacksSources := !copyable && readable < int(set.Data)
		if stays || lacksSources {
			continue
		}
		places := x.replacementPlaces(s)
		if only := x.departures[old.Stripe]; len(only) > 0 {
			places = slices.DeleteFunc(places, func(ost layout.OSTIndex) bool { return !slices.Contains(only, ost) })
		}
		sameSet := func(t transfer) bool { return t.component == c.ID && c.SetOf(t.target.Index) == set }
		awaitsOtherMove := copyable && slices.ContainsFunc(list, sameSet)
		if len(places) == 0 || awaitsOtherMove { // One move may be enough to part two shards.
			continue
		}
		list = append(list, transfer{
			component: c.ID, target: layout.Copy{Index: s.index, Mirror: old.Mirror}, places: places,
			bytes: s.bytes(x.file), sources: max(readable-int(set.Data)+1, 1), onlyMoves: !needed,
		})
	}
	return list
}
