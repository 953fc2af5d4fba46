package mdd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// LoadUsage reads the table of usage into the book. A device of a version that kept none has its inodes counted.
func (ns *Namespace) LoadUsage() error {
	e := env.New()
	found := false
	var bad error
	err := ns.KV.Scan(e, ns.Tables.Usage, nil, nil, func(k, v []byte) bool {
		var owner quota.Owner
		var n quota.Usage
		if owner, n, bad = quota.ParseUsage(k, v); bad == nil {
			ns.Usage.Of(owner).Add(n.Bytes, n.Inodes)
			found = true
		}
		return bad == nil
	})
	if err = errors.Join(err, bad); err != nil || found {
		return err
	}
	sums, err := CountInodes(func(fn func(k, v []byte) bool) error { return ns.KV.Scan(e, ns.Tables.Inode, nil, nil, fn) })
	if err != nil || len(sums) == 0 {
		return err
	}
	e.Reset()
	tx := ns.KV.Begin(e)
	for owner, n := range sums {
		ns.Usage.Of(owner).Add(n.Bytes, n.Inodes)
		tx.Delta(ns.Tables.Usage, owner.AppendKey(nil), n.Append(nil))
	}
	_, err = ns.Publish(tx)
	return err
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
