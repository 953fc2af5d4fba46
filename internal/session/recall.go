package session

import "time"

// This file is what a mount does while its OSTs keep it from giving a recalled lock back.

// longWait is the age of a request from which its OST counts as overloaded or hung.
const longWait = 500 * time.Millisecond

// keepWaiting reports whether any OST of the set is overloaded or hung. A call that waits there may hold locks of all other targets.
func (s *ostSet) keepWaiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.byIndex {
		if o.imp.KeptWaiting(longWait) {
			return true
		}
	}
	return false
}

// waitsForOSTs is ostSet.keepWaiting, and false before the mount has OSTs.
func (l *mdtLink) waitsForOSTs() bool {
	s := l.osts.Load()
	return s != nil && s.keepWaiting()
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
