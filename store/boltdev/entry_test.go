package boltdev

import (
	"context"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/store"
)

// The leader has room, so nothing slows it down. Its entries need no new space, but one txg of them all would.
func TestFollowerOnAFullDiskKeepsItsTxgsWithinTheReserve(t *testing.T) {
	mount := t.TempDir()
	if err := unix.Mount("tmpfs", mount, "tmpfs", 0, "size=16m"); err != nil {
		t.Skipf("no tmpfs: %v", err)
	}
	defer unix.Unmount(mount, unix.MNT_DETACH)
	d, err := Open(Options{Dir: mount + "/d", Specs: []store.Spec{{Name: "t"}}, Reserve: 4 << 20, Label: Label{Kind: store.KindMDT}})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if os.WriteFile(mount+"/filler", make([]byte, 16<<20), 0o600) == nil {
		t.Fatal("the disk is not full")
	}
	_, err = d.Statfs()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for n := store.Transno(0); n < 200 && err == nil; n++ {
		w := newEntryWriter(n, n+1, 0)
		w.add(0, "t", []byte("key"), make([]byte, 16<<10))
		err = d.Apply(ctx, w.entry)
	}
	if err == nil {
		err = d.WaitStored(ctx, d.Last())
	}
	if err != nil {
		t.Fatal(err)
	}
}
