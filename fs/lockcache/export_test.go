package lockcache

// PauseGrants keeps granted locks from entering the mirror until resume is called.
func (c *Cache) PauseGrants() (resume func()) {
	c.life.Lock()
	return c.life.Unlock
}
