package mdt

import (
	"bytes"
	"context"
	"fmt"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	mddlog "github.com/strakefs/strake/server/internal/mdd/changelog"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// doubtBatch bounds the inodes of one transaction of DoubtSizes.
const doubtBatch = 1024

// DoubtSizes makes the OSTs say how long each file is, on a device that was restored from a backup: they have what was written since. Call it
// before New. It publishes as it goes, and may be repeated. It returns when the device has taken everything, not when it is on disk.
func DoubtSizes(ctx context.Context, dev store.Device, t Tables) (files int, err error) {
	e := env.New()
	for from := []byte(nil); ; {
		if err := dev.Throttle(ctx, true); err != nil {
			return files, err
		}
		e.Reset()
		tx := dev.Begin(e)
		seen := 0
		var n record.Inode
		var l layout.Layout
		var bad error
		err := dev.Scan(e, t.Inode, from, nil, func(k, v []byte) bool {
			if bad = n.DecodeRecord(k, v); bad != nil {
				return false
			}
			if n.IsFile() && n.SizeValid && !n.AllOnMDT(&l) {
				v = e.Copy(v)
				record.ClearSizeValid(v)
				tx.Put(t.Inode, e.Copy(k), v)
				files++
			}
			seen++
			from = append(bytes.Clone(k), 0)
			return seen < doubtBatch
		})
		if err == nil {
			err = bad
		}
		if err == nil && !tx.Empty() {
			_, err = target.Publish(dev, tx)
		}
		if err != nil {
			return files, fmt.Errorf("mdt: sizes of before the restore: %w", err)
		}
		if seen < doubtBatch {
			return files, nil
		}
	}
}

// ForgetChangelogUsers puts into tx that nobody is registered any more: what was done between a backup and now is in no record, so whoever
// follows the changes has to begin anew, and to be told.
func ForgetChangelogUsers(dev store.Device, t Tables, tx *store.Tx) error {
	return mddlog.ForgetUsers(dev, t.ChangelogUsers, tx)
}
