package owners

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/virtual"
)

const (
	// cacheTime is how long a name, or the lack of one, is remembered; cacheMax is from how many all are forgotten.
	cacheTime = time.Minute
	cacheMax  = 1 << 14
	// patience is what a page may wait for a directory service. Numbers stand in for names that take longer.
	patience = time.Second
)

// Cache remembers names for a server, which shows the same ones again and again. The zero value is ready, and safe for concurrent use.
type Cache struct {
	mu    sync.Mutex
	names map[owner]string // guarded by mu
	since time.Time        // guarded by mu
}

type owner struct {
	kind virtual.QuotaKind
	id   uint32
}

// Names is the function of that name, from memory where it can be.
func (c *Cache) Names(ctx context.Context, kind virtual.QuotaKind, ids []uint32) map[uint32]string {
	names := map[uint32]string{}
	var missing []uint32
	c.mu.Lock()
	if time.Since(c.since) > cacheTime || len(c.names) > cacheMax {
		c.names = map[owner]string{}
		c.since = time.Now()
	}
	for _, id := range ids {
		name, known := c.names[owner{kind, id}]
		if _, listed := names[id]; !known && !listed {
			missing = append(missing, id)
		}
		names[id] = name
	}
	c.mu.Unlock()
	if len(missing) == 0 {
		return names
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience) // The result is for later callers too.
	defer cancel()
	found := Names(ctx, kind, missing)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range missing {
		names[id] = found[id]
		c.names[owner{kind, id}] = found[id]
	}
	return names
}
