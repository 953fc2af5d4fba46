package boltdev

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"testing"
)

// A restored folder has the format of its backup, and a backup of a newer format makes none.
func TestRestoreKeepsTheFormat(t *testing.T) {
	body := binary.BigEndian.AppendUint64([]byte{recEnd}, 0)
	sum := newHasher()
	sum.Write(body)
	for format := uint64(formatOldest); format <= formatVersion+1; format++ {
		file, dir := t.TempDir()+"/backup", t.TempDir()+"/d"
		head, err := encodeHeader(&Backup{Format: format}, int64(len(body)), sum.Sum(nil))
		if err = errors.Join(err, os.WriteFile(file, append(head, body...), 0o600)); err != nil {
			t.Fatal(err)
		}
		_, err = Restore(file, dir, nil)
		found, changes, bad := Upgrade(dir, true)
		if format > formatVersion {
			if !errors.Is(err, ErrFormat) || !errors.Is(bad, os.ErrNotExist) {
				t.Errorf("format %d: %v, %v", format, err, bad)
			}
		} else if err != nil || found != format || len(changes) != int(formatVersion-format) || slices.Contains(changes, "") {
			t.Errorf("format %d is %d, with changes %q: %v, %v", format, found, changes, err, bad)
		}
	}
}

// An older program takes a format that differs from meta.copy's in one bit for damage, which it would repair.
func TestUpgradeRaisesTheFormatOfTheCopy(t *testing.T) {
	dir := t.TempDir()
	b, err := newBuilder(mustOpenDir(t, dir), newName, 0, true)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(dir + "/" + copyName)
	old := identity{Format: formatSummed, Summed: true}
	if err := errors.Join(err, old.write(f), f.Close(), b.finish(&records{format: formatSummed}, 0), b.rename(), b.discard()); err != nil {
		t.Fatal(err)
	}
	_, _, err = Upgrade(dir, false)
	if c, _ := readCopy(mustOpenDir(t, dir)); err != nil || c.identity.Format != formatVersion {
		t.Errorf("%+v: %v", c.identity, err)
	}
}
