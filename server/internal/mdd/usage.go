package mdd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// Accounting is how inodes are charged. All ways but the first, its zero value, are for measuring that cost in file systems made for it.
type Accounting struct {
	way atomic.Int32
	one quota.OneLock
}

// Ways of accounting.
const (
	// accountByID: an operation touches the counters of its own ids.
	accountByID = iota
	// accountNothing: neither accounting nor limits.
	accountNothing
	// accountOneLock: all ids are behind one lock, as in kernels before Lustre's LU-3966.
	accountOneLock
)

var accountingWays = [...]string{accountByID: "on", accountNothing: "off", accountOneLock: "lock"}

// Off reports whether there is neither accounting nor limits.
func (a *Accounting) Off() bool { return a.way.Load() == accountNothing }

func (a *Accounting) admit(acc *quota.Accounts, over func(*quota.Account, int64) error) error {
	if a.way.Load() == accountOneLock {
		return a.one.Admit(acc, 1, over)
	}
	return acc.Admit(1, over)
}

func (a *Accounting) add(acc *quota.Accounts, u quota.Usage) {
	if a.way.Load() == accountOneLock {
		a.one.Add(acc, u.Bytes, u.Inodes)
		return
	}
	acc.Add(u.Bytes, u.Inodes)
}

// Register enters the parameter by which a benchmark chooses the way. The books stay right if what is made while accounting is off is removed
// before it is on again.
func (a *Accounting) Register(r *stats.Registry, path string) {
	r.Param(path, "on, off or lock: how inodes are charged, for benchmarks.",
		func() string { return accountingWays[a.way.Load()] }, func(text string) error {
			for i, w := range accountingWays {
				if w == text {
					a.way.Store(int32(i))
					return nil
				}
			}
			return fmt.Errorf("%q is not on, off or lock", text)
		})
}

// OwnerOf is whom an inode is charged to.
func OwnerOf(n *record.Inode) quota.Owner {
	return quota.Owner{UID: n.UID, GID: n.GID, Project: n.ProjID}
}

// UsageOf is what an inode counts for here.
func UsageOf(n *record.Inode) quota.Usage { return quota.Usage{Inodes: 1, Bytes: n.Space()} }

// LoadUsage reads the table of usage into the book. If the table is damaged, or is that of a version that kept none, the inodes are counted.
func (ns *Namespace) LoadUsage() error {
	e := env.New()
	sums := map[quota.Owner]quota.Usage{}
	var bad error
	err := ns.KV.Scan(e, ns.Tables.Usage, nil, nil, func(k, v []byte) bool {
		var owner quota.Owner
		var n quota.Usage
		if owner, n, bad = quota.ParseUsage(k, v); bad == nil {
			sums[owner] = n
		}
		return bad == nil
	})
	damaged := bad != nil || IsDamaged(err)
	if err != nil && !damaged {
		return err
	}
	empty := len(sums) == 0 && !damaged
	if damaged || empty {
		if sums, err = ns.countReadable(); err != nil {
			return err
		}
	}
	tx := ns.KV.Begin(e)
	for owner, n := range sums {
		ns.Usage.Of(owner).Add(n.Bytes, n.Inodes)
		if empty {
			tx.Delta(ns.Tables.Usage, owner.AppendKey(nil), n.Append(nil))
		}
	}
	if !tx.Empty() {
		_, err = ns.Publish(tx)
	}
	return err
}

// countReadable is CountInodes of the inodes that can be read.
func (ns *Namespace) countReadable() (map[quota.Owner]quota.Usage, error) {
	var n record.Inode
	return CountInodes(func(fn func(k, v []byte) bool) error {
		return store.ScanReadable(ns.KV, env.New(), store.Range{Table: ns.Tables.Inode},
			func(k, v []byte) bool { return n.DecodeRecord(k, v) != nil || fn(k, v) }, func(*store.Damage) bool { return true })
	})
}

// CountInodes counts the inodes of each owner, and their bytes here, in the records of an inode table.
func CountInodes(scan func(fn func(k, v []byte) bool) error) (map[quota.Owner]quota.Usage, error) {
	sums := map[quota.Owner]quota.Usage{}
	var bad error
	err := scan(func(k, v []byte) bool {
		var n record.Inode
		if bad = n.DecodeRecord(k, v); bad != nil {
			return false
		}
		sums[OwnerOf(&n)] = sums[OwnerOf(&n)].Plus(UsageOf(&n))
		return true
	})
	if err = errors.Join(err, bad); err != nil {
		return nil, fmt.Errorf("mdt: counting inodes: %w", err)
	}
	return sums, nil
}

// CountUsage counts the inodes and their bytes in one committed state, and returns where that state's usage table differs. With repair it
// moves the table and the book by the difference and waits for the commit, so that the next count sees it.
// Precondition: no other count runs.
func (ns *Namespace) CountUsage(ctx context.Context, repair bool) ([]quota.Drift, error) {
	moved := map[quota.Owner]quota.Usage{}
	sums := map[quota.ID][2]quota.Usage{} // charged, found
	err := ns.KV.Snapshot(func(v store.View) error {
		found, err := CountInodes(func(fn func(k, v []byte) bool) error { return v.Scan(ns.Tables.Inode, nil, fn) })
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
		err = v.Scan(ns.Tables.Usage, nil, func(k, v []byte) bool {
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
	if !repair {
		return drift, nil
	}
	tx := ns.KV.Begin(env.New())
	for w, n := range moved {
		if n != (quota.Usage{}) {
			tx.Delta(ns.Tables.Usage, w.AppendKey(nil), n.Append(nil))
		}
	}
	if tx.Empty() {
		return drift, nil
	}
	n, err := ns.Publish(tx)
	if err != nil {
		return drift, err
	}
	for w, n := range moved {
		ns.Usage.Of(w).Add(n.Bytes, n.Inodes)
	}
	return drift, ns.KV.WaitCommitted(ctx, n)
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
