package server

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store/boltdev"
)

// Backup describes a backup file of a metadata target.
type Backup = boltdev.Backup

// CheckBackup reads a backup file to its end and describes it; errors say what is wrong with it.
// far may be nil.
func CheckBackup(path string, far func(done, all int64)) (Backup, error) {
	return boltdev.CheckBackup(path, far)
}

// Restore makes the data folder of a metadata target from a backup file. dir has to be absent or empty. The target's first
// start then goes on with numbers that were never given, without its clients of then, and keeps objects that it does not know.
// far is told how much is done, and may be nil.
func Restore(path, dir string, far func(done, all int64)) (Backup, error) {
	return boltdev.Restore(path, dir, far)
}

// takeNote prepares the device of an MDT that was restored from a backup, once, before anything reads it: FIDs and object
// ids that may have been given since are passed over, clients and users of the changelog are forgotten, OSTs are asked for sizes, orphans are kept until an
// administrator has spoken. A crash in between does it again.
func takeNote(ctx context.Context, dev *boltdev.Device, log *slog.Logger) error {
	note, ok := dev.RestoredFrom()
	if !ok {
		return nil
	}
	_, at := mdsSpecs()
	if _, err := mdt.DoubtSizes(ctx, dev, mdt.TablesAt(0)); err != nil {
		return err
	}
	tx := dev.Begin(env.New())
	if err := target.ForgetClients(dev, at.clients, at.clients+1, tx); err != nil {
		return fmt.Errorf("clients of before the restore: %w", err)
	}
	if err := mdt.SkipSequences(dev, mdt.TablesAt(0), tx); err != nil {
		return fmt.Errorf("sequences after the restore: %w", err)
	}
	if err := mdt.ForgetChangelogUsers(dev, mdt.TablesAt(0), tx); err != nil {
		return fmt.Errorf("users of the changelog before the restore: %w", err)
	}
	osp.MarkRestored(tx, osp.TablesAt(at.logs), note.Made)
	n, err := target.Publish(dev, tx)
	if err == nil {
		err = dev.WaitCommitted(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("taking note of the restore: %w", err)
	}
	log.Warn("this MDT was restored from a backup: objects made since are kept on the OSTs until 'lctl restored' says what shall be",
		"made", note.Made, "transno", uint64(note.Transno))
	return dev.TakenNote()
}
