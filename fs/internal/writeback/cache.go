// Package writeback keeps the type of the exported field fusefs.Options.WriteBack under the path that it has in 0.2.0. The cache itself is in
// internal/client/writeback, where the session can import it.
package writeback

import "github.com/strakefs/strake/internal/client/writeback"

// Cache is a write-back cache.
type Cache struct{ *writeback.Cache }

// Unwrap returns the cache, or nil if c is nil.
func (c *Cache) Unwrap() *writeback.Cache {
	if c == nil {
		return nil
	}
	return c.Cache
}

// Wrap is the reverse of Unwrap.
func Wrap(c *writeback.Cache) *Cache {
	if c == nil {
		return nil
	}
	return &Cache{c}
}
