package rebuild

import (
	"slices"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/space"
)

// This file counts the files with an erasure code.

// codeInPool is what decides whether failure domains can carry a component.
type codeInPool struct {
	code layout.Code
	pool string
}

func (k codeInPool) component() *layout.Component {
	return &layout.Component{Code: k.code, Pool: k.pool}
}

// codeCounts is the part of fileCounts that is about codes. It is guarded by fileCounts.mu.
type codeCounts struct {
	coded, waiting int64
	// waitingBy counts a waiting file under its last component that waits.
	waitingBy map[codeInPool]int64
}

func (c *codeCounts) add(l *layout.Layout, n int64) {
	var waiting *layout.Component
	coded := false
	for i := range l.Components {
		component := &l.Components[i]
		coded = coded || component.Coded()
		if component.AwaitsCoding() {
			waiting = component
		}
	}
	if coded {
		c.coded += n
	}
	if waiting != nil {
		c.waiting += n
		c.waitingBy[codeInPool{waiting.Code, waiting.Pool}] += n
	}
}

// setCount is how a set fares. A set that survives N more failures counts as N+1 copies, and likewise for hosts.
type setCount struct {
	copies, hosts int
	// unplaced says that a shard is unusable, and has no OST to go to. noDomain says that room is not all that it lacks.
	degraded, unplaced, noDomain bool
}

// addSetLocked counts the objects of one set of a coded component.
func (c *fileCounts) addSetLocked(component *layout.Component, set layout.Set, n int64) (count setCount) {
	hosts := make([]string, 0, layout.MaxShards)
	domains := make([]string, 0, layout.MaxShards)
	for shard := range set.Domains() {
		o, ok := component.ShardAt(set.Index(shard))
		if !ok {
			continue
		}
		c.objects[o.OST] += n
		if at := c.view.osts[o.OST]; at.up {
			hosts = append(hosts, at.Host)
			domains = append(domains, at.Domain)
		} else {
			c.copies[o.OST] += n
		}
	}
	for shard := range set.Domains() { // All that share a domain count, since a shape has no order of shards.
		if o, ok := component.ShardAt(set.Index(shard)); ok && c.view.osts[o.OST].up &&
			occurrences(domains, c.view.osts[o.OST].Domain) > 1 {
			c.crowded[o.OST] += n
		}
	}
	copies := component.CopiesOfSet(set, c.view.isUp)
	lacking := set.Domains() - len(hosts)
	if copies == 0 {
		return setCount{degraded: true}
	}
	count = setCount{copies: copies, hosts: spareHosts(hosts, copies-1) + 1, degraded: lacking > 0}
	if count.degraded {
		free := func(o ostState) bool { return !slices.Contains(domains, o.Domain) }
		count.unplaced = c.view.countDomains(component, func(o ostState) bool {
			return free(o) && o.open && !o.tight
		}) < lacking
		count.noDomain = c.view.countDomains(component, func(o ostState) bool { return free(o) && isActive(o) }) < lacking
	}
	return count
}

func occurrences(list []string, name string) (n int) {
	for _, other := range list {
		if other == name {
			n++
		}
	}
	return n
}

// spareHosts is how many hosts may fail, whichever they are, if so many of the shards on hosts may.
func spareHosts(hosts []string, spare int) (failed int) {
	shards := make([]int, 0, layout.MaxShards)
	for i, host := range hosts {
		if slices.Index(hosts, host) == i {
			shards = append(shards, occurrences(hosts, host))
		}
	}
	slices.Sort(shards)
	for _, n := range slices.Backward(shards) {
		if spare -= n; spare >= 0 {
			failed++
		}
	}
	return failed
}

// hasCodes reports whether any file with objects has a code. c may be nil.
func (c *fileCounts) hasCodes() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.codes.coded+c.codes.waiting > 0
}

// waitingCodes returns the numbers of waiting files. c may be nil.
func (c *fileCounts) waitingCodes() map[codeInPool]int64 {
	waiting := map[codeInPool]int64{}
	if c == nil {
		return waiting
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, files := range c.codes.waitingBy {
		if files > 0 {
			waiting[key] = files
		}
	}
	return waiting
}

// hurries reports whether files are waiting whose OSTs are short of room. c may be nil.
func (c *fileCounts) hurries(v *view) bool {
	for key := range c.waitingCodes() {
		if v.carries(key.component()) && v.lacksRoom(key.component(), space.Short) {
			return true
		}
	}
	return false
}
