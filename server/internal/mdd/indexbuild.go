package mdd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// buildSteps is the number of steps from which a transaction of Build takes no further inode.
const buildSteps = 4096

// Build returns when the index is complete. It goes on from where an earlier start has left off, and changes of layouts wait for one slice of
// inodes at a time. It fails at an inode that cannot be read, which another replica may have whole.
// Precondition: the format has the index's tables, and no other Build runs.
func (x *Index) Build(ctx context.Context) error {
	b := indexBuilder{x: x, e: env.New(), scan: NewInodeScan(x.kv, x.tables.Inode, fid.FID{})}
	for {
		x.mu.RLock()
		present := x.present
		next := x.next
		x.mu.RUnlock()
		if present && next == nil {
			return nil
		}
		err := ctx.Err()
		if err == nil {
			err = x.kv.Throttle(ctx, false)
		}
		if err == nil && present {
			err = b.extend(next)
		} else if err == nil {
			err = b.begin(ctx)
		}
		if err != nil {
			return fmt.Errorf("mdt: building the index by OST: %w", err)
		}
	}
}

// indexBuilder is the memory of one Build.
type indexBuilder struct {
	x      *Index
	e      *env.Env
	scan   *InodeScan
	inodes []record.Inode
	steps  indexSteps
}

// begin makes an absent index a partial one that covers nothing.
func (b *indexBuilder) begin(ctx context.Context) error {
	x := b.x
	for _, table := range [...]store.Table{x.tables.OSTIndex, x.tables.Shapes} {
		if err := b.empty(ctx, table); err != nil {
			return err
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return b.advanceLocked(x.kv.Begin(b.e), KeyAfter(fid.FID{}))
}

// empty removes what an earlier index has left in a table. It fails if there is damage, which it removes too if that is of single records.
func (b *indexBuilder) empty(ctx context.Context, table store.Table) (damage error) {
	kv := b.x.kv
	for from := []byte{}; from != nil; {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := kv.Throttle(ctx, true); err != nil {
			return err
		}
		b.e.Reset()
		tx := kv.Begin(b.e)
		keys := store.Range{Table: table, From: from}
		from = nil
		err := store.ScanReadable(kv, b.e, keys, func(key, _ []byte) bool {
			if len(tx.Steps) >= buildSteps {
				from = bytes.Clone(key)
				return false
			}
			tx.Delete(table, b.e.Copy(key))
			return true
		}, func(d *store.Damage) bool {
			damage = d
			if len(d.From) > 0 {
				tx.Delete(table, b.e.Copy(d.From))
			}
			return true
		})
		if err == nil && !tx.Empty() {
			_, err = b.x.publish(tx)
		}
		if err != nil {
			return err
		}
	}
	return damage
}

// read reads the slice of inodes that begins at a key.
func (b *indexBuilder) read(from []byte) (err error) {
	b.scan.From = from
	b.inodes, err = b.scan.Next(b.inodes)
	return cmp.Or(err, b.scan.Damage)
}

// extend has the partial index cover the slice of inodes that begins at a key.
func (b *indexBuilder) extend(from []byte) error {
	x := b.x
	if err := b.read(from); err != nil { // Changes of layouts wait for the lock, so the pages are read from the disk before it.
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.present { // It was discarded meanwhile.
		return nil
	}
	if err := b.read(from); err != nil {
		return err
	}
	b.e.Reset()
	tx := x.kv.Begin(b.e)
	for i := range b.inodes {
		n := &b.inodes[i]
		if len(tx.Steps) >= buildSteps {
			return b.advanceLocked(tx, n.FID.AppendKey(nil))
		}
		b.steps.add(tx, b.e, &x.tables, indexChange{inode: n.FID, new: IndexedLayout(n)})
	}
	return b.advanceLocked(tx, b.scan.From)
}

// advanceLocked publishes tx with the state of an index that covers the inodes before key next.
func (b *indexBuilder) advanceLocked(tx *store.Tx, next []byte) error {
	x := b.x
	tx.Put(x.tables.Shapes, []byte(record.IndexStateKey), record.EncodeIndexState(next))
	if _, err := x.publish(tx); err != nil {
		return err
	}
	x.present = true
	x.next = next
	return nil
}
