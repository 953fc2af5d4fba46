package ost_test

import (
	"context"
	"encoding/binary"
	"slices"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
)

// TestIntactMarksLimitTheDoubt: after a crash, neither a rebuild nor lost groups make a file trusted because of its ctime, which a copy of the
// data directory changes too.
func TestIntactMarksLimitTheDoubt(t *testing.T) {
	for name, meanwhile := range map[string]func(*faulty){
		"rebuild":     func(f *faulty) { f.ok(ost.NewRepairer(f.device).Rebuild(t.Context())) },
		"lost groups": func(f *faulty) { f.loseKeys("groups", nil, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			f, _ := written(t, 3*block, func(*faulty) {})
			f.device.Crash()
			f.restart(func() {
				f.flip(1, 7)
				f.onFile(1, func(h store.Object) error { return h.Truncate(2 * block) })
				meanwhile(f)
			})
			f.c.wantEIO(1, 0, 1)
			f.c.wantEIO(1, 2*block, 1)
		})
	}
}

// TestFormat3FileLongerThanItsRecord: format 3 takes an object's size from its file, so its record may be behind.
func TestFormat3FileLongerThanItsRecord(t *testing.T) {
	for _, repair := range []bool{false, true} {
		more := noise(2, 2*block)
		f, data := written(t, 100, func(f *faulty) {
			f.toFormat3()
			f.onFile(1, func(h store.Object) error { return h.WriteAt(more, 100) })
			if repair {
				must(ost.NewRepairer(f.device).Cut(id1))
			}
		})
		f.c.wantBytes(1, 100, more)
		f.scrub()
		f.restart(nil)
		must(f.c.write(1, 0, data))
		f.c.wantBytes(1, 0, slices.Concat(data, more))
	}
}

// stopsEarly is a device that takes only so many transactions.
type stopsEarly struct {
	store.Device
	left int
}

func (d *stopsEarly) Publish(tx *store.Tx) (store.Transno, error) {
	if d.left--; d.left < 0 {
		return 0, store.ErrStopped
	}
	return d.Device.Publish(tx)
}

// TestCrashDuringRecovery raises no alarm, after whichever transaction it comes.
func TestCrashDuringRecovery(t *testing.T) {
	for left, done := 1, false; !done; left++ {
		f, data := written(t, 100, func(*faulty) {})
		more := noise(2, 2*block)
		must(f.c.write(1, 100, more))
		f.ok(f.device.Objects().Flush(t.Context()))
		f.crash()
		f.offline(func() {
			o, err := ost.New(t.Context(), ost.Options{Name: name, FSName: "strake", Device: &stopsEarly{f.device, left}})
			if done = err == nil; done {
				_ = o.Close(context.Background())
			}
		})
		if found := f.checkData(); len(found) > 0 {
			t.Errorf("after %d transactions the check finds %+v", left, found)
		}
		f.restart(nil)
		f.c.wantBytes(1, 0, slices.Concat(data, more))
	}
}

// TestLostSparseFile costs time and records by the data that it had, not by its size.
func TestLostSparseFile(t *testing.T) {
	const size = 1 << 30
	f := newFaulty(t, ost.Options{})
	f.ok(f.c.truncate(1, size))
	for range 2 {
		f.restart(func() { f.ok(f.device.Objects().Remove(id1)) })
		must(f.c.write(1, 0, noise(1, 1<<20)))
	}
	f.ok(f.c.sync(0))
	f.device.Crash()
	f.restart(nil)
	ledger := f.ost.Scrub().Ledger()
	ledger.Forget(ledger.Entries()[0].Key)
	if steps, rows := f.scrub(), f.rows(tableOf("sums")); steps > 1 || rows > 1 {
		t.Errorf("%d steps of the scrub, %d records of checksums", steps, rows)
	}
	f.wantLedger(scrub.KindMissing)
	f.c.wantEIO(1, size/2, 1)
	f.stop()
	if found := f.checkData(); len(found) != 1 || found[0].Offset != 1<<20 {
		t.Errorf("the check finds %+v", found)
	}
}

// TestTruncateAcrossDamagedSums removes all checksums behind the cut, also if a damaged range begins at a key that has a record again.
func TestTruncateAcrossDamagedSums(t *testing.T) {
	const segments = 260
	key := func(index uint32) []byte { return binary.BigEndian.AppendUint32(id1.AppendKey(nil), index) }
	f, _ := written(t, block, func(*faulty) {})
	f.ok(f.c.truncate(1, segments<<20))
	f.restart(func() {
		f.loseKeys("sums", key(1), key(3))
		tx, sums := f.device.Begin(env.New()), must(f.device.Get(env.New(), tableOf("sums"), key(0)))
		for index := range uint32(segments) {
			tx.Put(tableOf("sums"), key(index), sums)
		}
		must(f.device.Publish(tx))
	})
	f.ok(f.c.truncate(1, 0))
	f.ok(f.c.truncate(1, segments<<20))
	f.c.wantBytes(1, (segments-1)<<20, make([]byte, block))
}

// TestScrubRepeatsAFailedStep: a segment that it left without checksums would count as a hole, and its data as damage.
func TestScrubRepeatsAFailedStep(t *testing.T) {
	f, data := written(t, block, func(f *faulty) {
		f.loseKeys("sums", nil, nil)
		f.ok(ost.NewRepairer(f.wrap(f.device)).Rebuild(t.Context()))
		f.forgetDamage()
	})
	f.noMemory.Store(true)
	_, _, err := f.ost.Scrub().Verify(t.Context(), nil)
	wantKind(t, err, syscall.ENOMEM)
	f.scrub()
	f.c.wantBytes(1, 0, data)
}

// TestChecksumsLeaveRoomToCommit: without a commit no object can be destroyed, so a disk that checksums have filled would stay full.
func TestChecksumsLeaveRoomToCommit(t *testing.T) {
	f, data := written(t, block, (*faulty).toFormat3)
	f.full.Store(true)
	_, _, err := f.ost.Scrub().Verify(t.Context(), nil)
	wantKind(t, err, store.ErrNoSpace)
	f.full.Store(false)
	f.scrub()
	f.full.Store(true)
	f.scrub() // It has nothing to add.
	f.c.wantBytes(1, 0, data)
}
