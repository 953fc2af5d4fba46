package ofd

import (
	"slices"
	"sync"
)

// activeList has the objects that the next commit must look at. They are pinned in the cache.
type activeList struct {
	cache *Cache

	mu      sync.Mutex
	objects []*Object // guarded by mu
}

// addLocked makes an object active, and restarts its count of idle commits.
// Precondition: ob.mu is held.
func (l *activeList) addLocked(ob *Object) {
	ob.idle = 0
	if ob.active {
		return
	}
	ob.active = true
	l.cache.setPinned(ob, true)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.objects = append(l.objects, ob)
}

// take empties the list for a commit. The objects stay active and pinned.
func (l *activeList) take() []*Object {
	l.mu.Lock()
	defer l.mu.Unlock()
	objects := l.objects
	l.objects = nil
	return objects
}

// giveBack returns those objects of take that stay active.
func (l *activeList) giveBack(objects []*Object) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.objects = append(objects, l.objects...)
}

func (l *activeList) isEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.objects) == 0
}

func (l *activeList) all() []*Object {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.objects)
}
