package boltdev

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func mustOpenDir(t testing.TB, path string) *dataDir {
	dir, err := openDataDir(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = dir.Close() })
	return dir
}

// examineUnlocked is examine for a directory that a device may have open.
func examineUnlocked(o Options) (_ *examined, err error) {
	if o.dir, err = openDataDir(o.Dir); err != nil {
		return nil, err
	}
	defer o.dir.Close()
	return examine(o)
}

// Work that has waited for a hung disk goes on after that disk was replaced.
func TestWorkOnAReplacedDiskLeavesTheNewOneAlone(t *testing.T) {
	o := Options{Dir: filepath.Join(t.TempDir(), "target"), Specs: siteSpecs()}
	dev, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	receiver, err := NewReceiver(o)
	if err := errors.Join(err, os.Rename(o.Dir, o.Dir+".old"), os.Mkdir(o.Dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	names := []string{dbName, copyName, newName, receivedName, reserveName}
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(o.Dir, name), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	_, err = dev.Compact(t.Context(), nil)
	dev.reservation.releaseFile()
	if err := errors.Join(err, dev.Close(), receiver.Install(Label{}), receiver.Close()); err != nil {
		t.Error(err)
	}
	for _, name := range names {
		if now, err := os.ReadFile(filepath.Join(o.Dir, name)); !bytes.Equal(now, []byte(name)) {
			t.Errorf("%s on the new disk has changed: %v", name, err)
		}
	}
}
