package mdt

import (
	"context"
	"fmt"
	"slices"

	"github.com/strakefs/strake/server/quota"
)

// charges reads the table of usage.
func (c *Checker) charges(ctx context.Context) (map[quota.Owner]quota.Usage, error) {
	all := map[quota.Owner]quota.Usage{}
	err := c.o.Records.Scan(ctx, c.o.Tables.Usage, nil, func(k, v []byte) bool {
		if owner, n, err := quota.ParseUsage(k, v); err == nil {
			all[owner] = n
		} else {
			c.add(&Problem{Kind: ProblemRecord, Table: c.o.Tables.Usage, RecordKey: string(k), Detail: err.Error(), Settled: true})
		}
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("mdt: check: usage: %w", err)
	}
	return all, nil
}

// usage compares what owners are charged with the inodes that they have. An owner whose charge has moved meanwhile proves nothing, nor do
// figures while there is worse: mending that changes them.
func (c *Checker) usage(ctx context.Context) error {
	if slices.ContainsFunc(c.found, (*Problem).Structural) {
		return nil
	}
	after, err := c.charges(ctx)
	if err != nil {
		return err
	}
	for owner := range c.charged {
		if _, ok := c.owned[owner]; !ok {
			c.owned[owner] = quota.Usage{}
		}
	}
	for owner, n := range c.owned {
		if before := c.charged[owner]; before != n || after[owner] != n {
			c.add(&Problem{Kind: ProblemUsage, Table: c.o.Tables.Usage, RecordKey: string(owner.AppendKey(nil)), usage: n, Settled: before == after[owner],
				Detail: fmt.Sprintf("uid %d, gid %d, project %d are charged for %v, and have %v", owner.UID, owner.GID, owner.Project, before, n)})
		}
	}
	return nil
}

// fixUsage sets what an owner is charged.
func (r *Repairer) fixUsage(p *Problem) string {
	if p.usage == (quota.Usage{}) {
		r.o.txn.Tx.Delete(p.Table, []byte(p.RecordKey))
	} else {
		r.o.txn.Tx.Put(p.Table, []byte(p.RecordKey), p.usage.Append(nil))
	}
	return fmt.Sprintf("set to %v", p.usage)
}

// DecodeUsage reads a record of the table of usage.
func DecodeUsage(k, v []byte) (owner quota.Owner, u quota.Usage, err error) {
	return quota.ParseUsage(k, v)
}
