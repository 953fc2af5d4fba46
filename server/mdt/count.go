package mdt

import (
	"context"

	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/quota"
)

// registerUsage enters the parameters of quota.
func (h *Handler) registerUsage() {
	t := quota.Target{Name: h.o.Name, Book: h.usage, Enabled: &h.limited, Unit: 1, Count: h.countUsage,
		Info: func() string { return "conn to master: setup" },
		Limit: func(a *quota.Account) (int64, bool) {
			n := a.Bound.Load()
			return n, n != quota.Unlimited
		}}
	t.Register(h.o.Stats)
}

// countUsage is mdd's CountUsage, one at a time.
func (h *Handler) countUsage(mend bool) ([]quota.Drift, error) {
	_ = h.mending.count.Acquire(context.Background(), 1) // It fails only when its context ends.
	defer h.mending.count.Release(1)
	return h.ns.CountUsage(h.life, mend)
}

// CountInodes counts the inodes of each owner, and their bytes here, in the records of an inode table.
func CountInodes(scan func(fn func(k, v []byte) bool) error) (map[quota.Owner]quota.Usage, error) {
	return mdd.CountInodes(scan)
}
