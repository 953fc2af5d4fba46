package server

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/strakefs/strake/server/mgs"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// restoreDirectory is Restore from the data directory of a stopped MDT, such as a snapshot, which it leaves as it is.
// It goes by way of a backup file beside the new directory.
func restoreDirectory(source, dir string, far boltdev.Progress) (Backup, error) {
	specs, _ := mdsSpecs()
	label, err := boltdev.ReadLabel(source)
	if err != nil {
		return Backup{}, err
	}
	label.Kind = store.KindMDT // Open refuses the directory of an OST.
	dev, err := boltdev.Open(boltdev.Options{Dir: source, Specs: specs, ReadOnly: true, Label: label})
	if err != nil {
		return Backup{}, err
	}
	defer dev.Close()
	parent, err := filepath.Abs(filepath.Join(dir, ".."))
	if err != nil {
		return Backup{}, err
	}
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return Backup{}, err
	}
	temp, err := os.MkdirTemp(parent, "mdt-restore-")
	if err != nil {
		return Backup{}, fmt.Errorf("a temporary backup beside %s: %w", dir, err)
	}
	defer os.RemoveAll(temp)
	file := filepath.Join(temp, "backup")
	name := mgs.TargetName(label.FSName, mgs.KindMDT, uint32(label.Index))
	if _, err := dev.Backup(context.Background(), boltdev.BackupOptions{Path: file, Target: name}); err != nil {
		return Backup{}, err
	}
	return boltdev.Restore(file, dir, far)
}
