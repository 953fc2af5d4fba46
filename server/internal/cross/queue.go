package cross

import (
	"context"
	"slices"
	"sync"
)

// queue lets operations that share a key prepare one after the other, in the order of their arrival. Side by side each
// could lock one participant and wait at the other. It has an entry for each caller of Coordinator.Do.
type queue struct {
	mu      sync.Mutex
	entries []*queueEntry // guarded by mu
}

type queueEntry struct {
	keys []string
	left chan struct{}
}

func (e *queueEntry) has(key string) bool { return slices.Contains(e.keys, key) }

// enter waits for all earlier entries with one of the keys. Unless it fails, leave must follow.
func (q *queue) enter(ctx context.Context, keys []string) (leave func(), err error) {
	entry := &queueEntry{keys: keys, left: make(chan struct{})}
	for _, earlier := range q.add(entry) {
		select {
		case <-earlier.left:
		case <-ctx.Done():
			q.remove(entry)
			return nil, ctx.Err()
		}
	}
	return func() { q.remove(entry) }, nil
}

func (q *queue) add(entry *queueEntry) (sharers []*queueEntry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, other := range q.entries {
		if slices.ContainsFunc(entry.keys, other.has) {
			sharers = append(sharers, other)
		}
	}
	q.entries = append(q.entries, entry)
	return sharers
}

func (q *queue) remove(entry *queueEntry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.entries = slices.DeleteFunc(q.entries, func(other *queueEntry) bool { return other == entry })
	close(entry.left)
}
