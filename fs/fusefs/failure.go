package fusefs

import (
	"sync"
	"time"
)

// failureQuiet is how long further failures on the same file are not logged. A program may read a damaged block again and again.
const failureQuiet = time.Minute

// lastFailure is the failed request that was logged last. Safe for concurrent use.
type lastFailure struct {
	mu   sync.Mutex
	node uint64    // guarded by mu
	at   time.Time // guarded by mu
}

// isNews reports whether a failure on a node is to be logged, and then remembers it.
func (l *lastFailure) isNews(node uint64, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if node == l.node && now.Sub(l.at) < failureQuiet {
		return false
	}
	l.node = node
	l.at = now
	return true
}
