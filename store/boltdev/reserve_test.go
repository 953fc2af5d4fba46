package boltdev_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/storetest"
	"golang.org/x/sys/unix"
)

// smallDisk opens a device on a disk of 16 MiB, of which it holds 1 MiB. The function fills the disk as another program would,
// and returns the file that does so.
func smallDisk(t *testing.T, kind store.TargetKind) (boltdev.Options, func() string) {
	mount := tempDir(t)
	if err := unix.Mount("tmpfs", mount, "tmpfs", 0, "size=16m"); err != nil {
		t.Skipf("no tmpfs: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(mount, unix.MNT_DETACH) })
	o := options(mount + "/d")
	o.Reserve, o.Label.Kind = 4<<20, kind
	return o, func() string {
		if err := os.WriteFile(mount+"/other", make([]byte, 16<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("filling the disk: %v", err)
		}
		return mount + "/other"
	}
}

func publishKiB(t *testing.T, d *boltdev.Device, first, count int) store.Transno {
	tx := d.Begin(env.New())
	for i := range count {
		tx.Put(storetest.Plain, binary.BigEndian.AppendUint64(nil, uint64(first+i)), make([]byte, 1<<10))
	}
	n, err := d.Publish(tx)
	noError(t, err)
	return n
}

func untilStalled(t *testing.T, d *boltdev.Device) {
	for !d.Stalled() {
		noError(t, d.Err())
		runtime.Gosched()
	}
}

func TestCommitUsesTheHeldReserveAndThenWaits(t *testing.T) {
	o, fill := smallDisk(t, store.KindMDT)
	mustClose(t, mustOpen(t, o))
	other := fill()
	d := mustOpen(t, o)
	noError(t, d.Throttle(t.Context(), true))
	noError(t, d.WaitCommitted(t.Context(), publishKiB(t, d, 0, 50)))

	n := publishKiB(t, d, 50, 1000)
	d.Hasten(n)
	untilStalled(t, d)
	noError(t, os.Remove(other))
	noError(t, d.WaitCommitted(t.Context(), n))
	mustClose(t, d)
}

func TestCloseEndsTheWaitForRoom(t *testing.T) {
	o, fill := smallDisk(t, store.KindMDT)
	d := mustOpen(t, o)
	fill()
	d.Hasten(publishKiB(t, d, 0, 1000))
	untilStalled(t, d)
	if err := d.Close(); !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("close: %v", err)
	}
	mustClose(t, mustOpen(t, o))
}

func TestFreePagesCountAsFreeOnAnMDT(t *testing.T) {
	o, _ := smallDisk(t, store.KindMDT)
	d := mustOpen(t, o)
	defer mustClose(t, d)
	d.SetBesideObjects(true)
	empty, err := d.Statfs()
	noError(t, err)
	noError(t, d.WaitCommitted(t.Context(), publishKiB(t, d, 0, 2000)))
	tx := d.Begin(env.New())
	for i := range uint64(2000) {
		tx.Delete(storetest.Plain, binary.BigEndian.AppendUint64(nil, i))
	}
	n, err := d.Publish(tx)
	noError(t, errors.Join(err, d.WaitCommitted(t.Context(), n)))
	st, err := d.Statfs()
	if err != nil || st.Free+256<<10 < empty.Free || st.Avail+256<<10 < empty.Avail || st.Reusable < 2<<20 {
		t.Errorf("%+v, %v; the empty device had %+v", st, err, empty)
	}
}

func newObject(t *testing.T, d *boltdev.Device) store.Object {
	id := fid.ObjectID{ID: 1}
	noError(t, d.Objects().Create([]fid.ObjectID{id}))
	h, err := d.Objects().Open(id)
	noError(t, err)
	t.Cleanup(func() { _ = h.Close() })
	return h
}

func TestReplayedWriteUsesTheReserveAndThenWaits(t *testing.T) {
	o, fill := smallDisk(t, store.KindOST)
	d := mustOpen(t, o)
	defer mustClose(t, d)
	h, data := newObject(t, d), bytes.Repeat([]byte("replayed"), 256<<10)
	other := fill()
	if err := h.WriteAt(data[:512<<10], 0); !errors.Is(err, store.ErrNoSpace) {
		t.Fatalf("an ordinary write: %v", err)
	}
	d.SetReplaying(func() bool { return true })
	noError(t, h.WriteAt(data[:512<<10], 0))

	done := make(chan error, 1)
	go func() { done <- h.WriteAt(data, 0) }()
	untilStalled(t, d)
	noError(t, os.Remove(other))
	noError(t, <-done)
	got := make([]byte, len(data))
	if _, err := h.ReadAt(got, 0); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the object differs: %v", err)
	}
}

func TestOverdraftOpensTheReserveToOneObject(t *testing.T) {
	o, fill := smallDisk(t, store.KindOST)
	d := mustOpen(t, o)
	defer mustClose(t, d)
	other, data := fill(), make([]byte, 2<<20)
	_, err := d.Statfs() // The device notices that the disk is full.
	noError(t, err)
	end := d.Objects().(store.Overdrawer).Overdraw(fid.ObjectID{ID: 1})
	if err := d.Objects().Create([]fid.ObjectID{{ID: 2}}); !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("creating another object: %v", err)
	}
	h := newObject(t, d)
	done := make(chan error, 1)
	go func() { done <- h.WriteAt(data, 0) }()
	untilStalled(t, d)
	noError(t, os.Remove(other))
	noError(t, <-done)
	end()
	fill()
	if err := h.WriteAt(data, int64(len(data))); !errors.Is(err, store.ErrNoSpace) {
		t.Errorf("a write after the overdraft: %v", err)
	}
}

// The kernel reports a write error to one call only. A sync that overlaps that call must not succeed.
func TestNoSyncSucceedsBesideOneThatFails(t *testing.T) {
	o := options(tempDir(t))
	entered, release := make(chan struct{}), make(chan struct{})
	var calls atomic.Int32
	o.Fault = func(point string) error {
		if point != "sync" || calls.Add(1) > 1 {
			return nil
		}
		close(entered)
		<-release
		return unix.EIO
	}
	d := mustOpen(t, o)
	defer d.Close()
	h := newObject(t, d)
	noError(t, h.WriteAt([]byte("x"), 0))
	results := make(chan error, 3)
	go func() { results <- h.Sync() }()
	<-entered
	go func() { results <- h.Sync() }()
	go func() { results <- h.(store.Adviser).Advise(true, 0, 1) }()
	noError(t, d.WaitCommitted(t.Context(), publishKiB(t, d, 0, 1))) // This gives the two the time of a flush.
	close(release)
	for range 3 {
		if err := <-results; !errors.Is(err, unix.EIO) {
			t.Errorf("got %v, want the write error", err)
		}
	}
}
