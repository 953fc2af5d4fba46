package mdt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd"
	mddlog "github.com/strakefs/strake/server/internal/mdd/changelog"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// PrepareRestored prepares a device that was set back to an earlier state, of the time made, for its first start: FIDs that may have been
// given since are passed over, clients and users of the changelog are forgotten, sizes and copies are doubted, files that may be spliced are
// listed, and objects that no file knows are kept until an administrator has decided. clients is the first table of package target.
// Call it before New. It returns when all is on disk, and may be repeated after a crash.
func PrepareRestored(ctx context.Context, dev store.Device, t Tables, clients store.Table, logs osp.Tables, made time.Time) error {
	if err := listSuspects(ctx, dev, t, made); err != nil {
		return fmt.Errorf("files that the restore may have spliced: %w", err)
	}
	if _, err := DoubtSizes(ctx, dev, t); err != nil {
		return err
	}
	if err := discardIndex(dev, t); err != nil { // doubtCopies changes layouts behind its back.
		return err
	}
	if err := doubtCopies(ctx, dev, t); err != nil {
		return fmt.Errorf("copies of before the restore: %w", err)
	}
	tx := dev.Begin(env.New())
	if err := target.ForgetClients(dev, clients, clients+1, tx); err != nil {
		return fmt.Errorf("clients of before the restore: %w", err)
	}
	if err := SkipSequences(dev, t, tx); err != nil {
		return fmt.Errorf("sequences after the restore: %w", err)
	}
	if err := ForgetChangelogUsers(dev, t, tx); err != nil {
		return fmt.Errorf("users of the changelog before the restore: %w", err)
	}
	osp.MarkRestored(tx, logs, made)
	tx.Delete(t.Suspects, []byte(record.MarksKey))
	n, err := target.Publish(dev, tx)
	if err == nil {
		err = dev.WaitCommitted(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("taking note of the restore: %w", err)
	}
	return nil
}

func discardIndex(dev store.Device, t Tables) error {
	index := mdd.NewIndex(dev, mdd.Tables(t), publisher(dev))
	if err := index.Load(mdd.FormatIndex); err != nil {
		return err
	}
	_, err := index.Discard()
	return err
}

// rewriteInodes calls fn for every inode that can be read, with its record, and publishes what fn puts into tx in batches. fn must not wait.
func rewriteInodes(ctx context.Context, dev store.Device, t Tables, fn func(tx *store.Tx, n *record.Inode, value []byte)) (err error) {
	e := env.New()
	var n record.Inode
	for from := []byte{}; from != nil && err == nil; {
		if err := dev.Throttle(ctx, true); err != nil {
			return err
		}
		tx := dev.Begin(e)
		from, err = mdd.ScanStep(dev, t.Inode, from, func(key, value []byte) bool {
			if n.DecodeRecord(key, value) == nil {
				fn(tx, &n, value)
			}
			return true
		})
		if err == nil && !tx.Empty() {
			_, err = target.Publish(dev, tx)
		}
	}
	return err
}

// listSuspects gives every file that may be spliced a record. One from an earlier restore stays: its first bytes are older still.
func listSuspects(ctx context.Context, dev store.Device, t Tables, made time.Time) error {
	e := env.New()
	v, err := dev.Get(e, t.Suspects, []byte(record.MarksKey))
	if err != nil && !errors.Is(err, store.ErrNotFound) && !mdd.IsDamaged(err) {
		return err
	}
	marks := record.DecodeMarks(v)
	return rewriteInodes(ctx, dev, t, func(tx *store.Tx, n *record.Inode, _ []byte) {
		s, ok := record.NewSuspect(n, marks, made)
		if !ok {
			return
		}
		e.Reset()
		key := n.FID.AppendKey(nil)
		v, _ := dev.Get(e, t.Suspects, key) // One that cannot be read is replaced.
		if _, err := record.DecodeSuspect(v); err != nil {
			tx.Put(t.Suspects, key, s.Encode())
		}
	})
}

// DoubtSizes makes the OSTs say how long each file is, on a device that was restored from a backup: they have what was written since. Call it
// before New. It publishes as it goes, and may be repeated. It returns when the device has taken everything, not when it is on disk.
func DoubtSizes(ctx context.Context, dev store.Device, t Tables) (files int, err error) {
	var l layout.Layout
	err = rewriteInodes(ctx, dev, t, func(tx *store.Tx, n *record.Inode, value []byte) {
		if n.IsFile() && n.SizeValid && !n.AllOnMDT(&l) {
			value = bytes.Clone(value)
			record.ClearSizeValid(value)
			tx.Put(t.Inode, n.FID.AppendKey(nil), value)
			files++
		}
	})
	if err != nil {
		return files, fmt.Errorf("mdt: sizes of before the restore: %w", err)
	}
	return files, nil
}

// doubtCopies makes every file with copies unsettled, so that the newest is found: one may have failed or been replaced since.
func doubtCopies(ctx context.Context, dev store.Device, t Tables) error {
	var l layout.Layout
	return rewriteInodes(ctx, dev, t, func(tx *store.Tx, n *record.Inode, _ []byte) {
		if !layout.IsMirrored(n.Layout) || n.DecodeLayout(&l) != nil || !l.HasCopies() {
			return
		}
		l.Change()
		l.Unsettled = true
		n.Layout = l.Append(nil)
		tx.Put(t.Inode, n.FID.AppendKey(nil), n.AppendTo(nil))
		tx.Put(t.Heal, n.FID.AppendKey(nil), []byte{record.HealRestored})
	})
}

// ForgetChangelogUsers puts into tx that nobody is registered any more: what was done between a backup and now is in no record, so whoever
// follows the changes has to begin anew, and to be told.
func ForgetChangelogUsers(dev store.Device, t Tables, tx *store.Tx) error {
	return mddlog.ForgetUsers(dev, t.ChangelogUsers, tx)
}
