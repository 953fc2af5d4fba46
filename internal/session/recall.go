package session

// urgeOSTs runs while the MDT has long been waiting for a lock. The calls that use the lock may be waiting for a rate limit at any OST.
func (l *mdtLink) urgeOSTs() {
	s := l.osts.Load()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.byIndex {
		o.osc.Urge()
	}
}
