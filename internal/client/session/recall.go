package session

import "time"

// This file is what a mount does while its OSTs keep it from giving a recalled lock back.

// longWait is the age of a request from which its OST counts as overloaded or hung.
const longWait = 2 * time.Second

// keptWaiting reports whether any OST of the set has left a request unanswered for longWait. A call that waits there may hold locks of all other targets.
func (s *ostSet) keptWaiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.byIndex {
		if o.imp.KeptWaiting(longWait) {
			return true
		}
	}
	return false
}

// keptWaiting is ostSet.keptWaiting, and false before the mount has OSTs.
func (l *mdtLink) keptWaiting() bool {
	s := l.osts.Load()
	return s != nil && s.keptWaiting()
}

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
