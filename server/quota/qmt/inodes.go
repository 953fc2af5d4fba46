package qmt

import (
	"cmp"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/quota"
)

// bound is how many inodes an id may have before anybody has to look.
func (l *limits) bound() int64 {
	return min(cmp.Or(l.inodes.Soft, quota.Unlimited), cmp.Or(l.inodes.Hard, quota.Unlimited))
}

// Opened gives a new account of the metadata target its bound. It is the book's function for new accounts.
func (m *Master) Opened(a *quota.Account) {
	if !a.ID.Limited() {
		return
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	l := m.defaults[a.ID.Kind]
	if e := m.entries[a.ID]; e != nil {
		l = e.get()
	}
	l.hold(a)
}

// hold makes the limits known to an account of the metadata target.
func (l *limits) hold(a *quota.Account) {
	a.Bound.Store(l.bound())
	a.Held.Store(!l.space.None())
}

// Inode decides whether an account may have used inodes, which is above its bound. It waits for nothing.
func (m *Master) Inode(a *quota.Account, used int64) error {
	e := m.find(a.ID)
	if e == nil {
		return nil
	}
	grace, now := m.graceOf(a.ID.Kind, 1), m.now()
	e.mu.Lock()
	l := e.limits.inodes.Settle(used, now, grace)
	if used > l.Most(now) {
		e.mu.Unlock()
		m.figs.inodesDenied.Inc()
		return status.Errorf(status.Quota, "%v is at its limit of inodes", a.ID)
	}
	changed := l != e.limits.inodes
	e.limits.inodes = l
	all := e.limits
	e.mu.Unlock()
	if !changed {
		return nil
	}
	m.watch(e)
	return m.save(a.ID, all)
}
