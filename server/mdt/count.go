package mdt

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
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

// countUsage counts inodes and their bytes as one commit has left them, and tells where the table of usage of the same commit differs. With mend the
// table, and the book, move by the difference, which is on disk when it returns: the next count sees it.
func (h *Handler) countUsage(mend bool) ([]quota.Drift, error) {
	_ = h.mending.count.Acquire(context.Background(), 1) // It fails only when its context ends.
	defer h.mending.count.Release(1)
	moved := map[quota.Owner]quota.Usage{}
	sums := map[quota.ID][2]quota.Usage{} // charged, found
	err := h.dev.Snapshot(func(v store.View) error {
		found, err := CountInodes(func(fn func(k, v []byte) bool) error { return v.Scan(h.tables.Inode, nil, fn) })
		if err != nil {
			return err
		}
		for w, n := range found {
			moved[w] = n
			for _, id := range w.IDs() {
				s := sums[id]
				sums[id] = [2]quota.Usage{s[0], s[1].Plus(n)}
			}
		}
		var bad error
		err = v.Scan(h.tables.Usage, nil, func(k, v []byte) bool {
			var w quota.Owner
			var n quota.Usage
			if w, n, bad = quota.ParseUsage(k, v); bad != nil {
				return false
			}
			moved[w] = moved[w].Plus(n.Negated())
			for _, id := range w.IDs() {
				s := sums[id]
				sums[id] = [2]quota.Usage{s[0].Plus(n), s[1]}
			}
			return true
		})
		return errors.Join(err, bad)
	})
	if err != nil {
		return nil, err
	}
	drift := driftOf(sums)
	if !mend {
		return drift, nil
	}
	tx := h.dev.Begin(env.New())
	for w, n := range moved {
		if n != (quota.Usage{}) {
			tx.Delta(h.tables.Usage, w.AppendKey(nil), n.Append(nil))
		}
	}
	if tx.Empty() {
		return drift, nil
	}
	n, err := target.Publish(h.dev, tx)
	if err != nil {
		return drift, err
	}
	for w, n := range moved {
		h.usage.Of(w).Add(n.Bytes, n.Inodes)
	}
	return drift, h.dev.WaitCommitted(h.life, n)
}

// driftOf lists the ids whose two sums differ, what is charged and what was found, in their order.
func driftOf(sums map[quota.ID][2]quota.Usage) (drift []quota.Drift) {
	for id, s := range sums {
		if s[0].Inodes != s[1].Inodes {
			drift = append(drift, quota.Drift{ID: id, What: "inodes", Charged: s[0].Inodes, Found: s[1].Inodes})
		}
		if s[0].Bytes != s[1].Bytes {
			drift = append(drift, quota.Drift{ID: id, What: "bytes", Charged: s[0].Bytes, Found: s[1].Bytes})
		}
	}
	slices.SortStableFunc(drift, func(a, b quota.Drift) int {
		return cmp.Or(cmp.Compare(a.ID.Kind, b.ID.Kind), cmp.Compare(a.ID.Num, b.ID.Num))
	})
	return drift
}
