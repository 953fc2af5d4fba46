package boltdev_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/storetest"
)

// A load is so many values of so many bytes.
const (
	loadTable  = storetest.Tails // It has no journal, so a removal frees its pages at once.
	loadValues = 256
	loadBytes  = 64 << 10
)

func loadKey(load, i int) []byte { return fmt.Appendf(nil, "l%03d.%03d", load, i) }

// commitLoad stores a load whose bytes are all mark, or removes it for 0.
func commitLoad(t testing.TB, d *boltdev.Device, load int, mark byte) {
	t.Helper()
	tx, value := d.Begin(env.New()), bytes.Repeat([]byte{mark}, loadBytes)
	for i := range loadValues {
		if mark == 0 {
			tx.Delete(loadTable, loadKey(load, i))
		} else {
			tx.Put(loadTable, loadKey(load, i), value)
		}
	}
	n, err := d.Publish(tx)
	noError(t, errors.Join(err, d.WaitCommitted(t.Context(), n)))
}

// countLoads counts the values of a view, and fails for one that is not uniform.
func countLoads(view store.View) (count int, err error) {
	scanErr := view.Scan(loadTable, nil, func(key, value []byte) bool {
		count++
		if len(value) != loadBytes || bytes.Count(value, value[:1]) != loadBytes {
			err = fmt.Errorf("%s is damaged", key)
		}
		return err == nil
	})
	return count, errors.Join(err, scanErr)
}

func wantLoads(t *testing.T, d *boltdev.Device, loads int) {
	t.Helper()
	noError(t, d.Snapshot(func(view store.View) error {
		count, err := countLoads(view)
		if err == nil && count != loads*loadValues {
			err = fmt.Errorf("%d values, want %d", count, loads*loadValues)
		}
		return err
	}))
}

// Each round also rewrites the first load, so that pages which a reader of the old map has are freed and wanted again.
func TestDatabaseOutgrowsItsMap(t *testing.T) {
	const loads = 12
	o := options(filepath.Join(tempDir(t), "d"))
	o.MapBytes = 160 << 20
	d := mustOpen(t, o)
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	readers.Go(func() {
		for ctx.Err() == nil && !t.Failed() {
			err := d.Snapshot(func(view store.View) error {
				_, err := countLoads(view)
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
	})
	for load := range loads {
		commitLoad(t, d, load, 1)
		if load%4 == 0 {
			commitLoad(t, d, 0, byte(2+load))
		}
	}
	stop()
	readers.Wait()
	space, err := d.Statfs()
	if err != nil || int64(space.Database) <= o.MapBytes {
		t.Errorf("the database has %d bytes: %v", space.Database, err)
	}
	wantLoads(t, d, loads)
	mustClose(t, d)
	d = mustOpen(t, o)
	defer mustClose(t, d)
	wantLoads(t, d, loads)
}

func TestLongFreeListIsCompactedAway(t *testing.T) {
	const loads = 10
	o := options(filepath.Join(tempDir(t), "d"))
	o.CompactAfter = time.Nanosecond
	compacted := make(chan struct{}, loads)
	o.Fault = func(point string) error {
		if point == "compact-renamed" {
			compacted <- struct{}{}
		}
		return nil
	}
	d := mustOpen(t, o)
	defer mustClose(t, d)
	for load := range loads {
		commitLoad(t, d, load, 1)
	}
	for load := 1; load < loads; load++ {
		commitLoad(t, d, load, 0)
	}
	commitLoad(t, d, 0, 2)
	select {
	case <-compacted:
	case <-time.After(time.Minute):
		t.Fatal("the database has kept its free pages")
	}
	result, err := d.Compact(t.Context(), nil) // It waits for the device's own.
	if err != nil || result.BeforeBytes > loads*loadValues*loadBytes/2 {
		t.Errorf("the database had %d bytes: %v", result.BeforeBytes, err)
	}
	wantLoads(t, d, 1)
}

// BenchmarkCommitWithFreePages commits one key after a removal of so many MiB, and again when the database is compacted.
func BenchmarkCommitWithFreePages(b *testing.B) {
	for _, loads := range []int{0, 8, 64} {
		o := options(filepath.Join(b.TempDir(), "d"))
		o.CompactAfter = time.Hour
		d := mustOpen(b, o)
		for _, mark := range []byte{1, 0} {
			for load := range loads {
				commitLoad(b, d, load, mark)
			}
		}
		commit := func(b *testing.B) {
			for b.Loop() {
				tx := d.Begin(env.New())
				tx.Put(loadTable, []byte("key"), []byte("value"))
				n, err := d.Publish(tx)
				noError(b, errors.Join(err, d.WaitCommitted(b.Context(), n)))
			}
		}
		name := fmt.Sprintf("%dMiB", loads*loadValues*loadBytes>>20)
		b.Run(name, commit)
		_, err := d.Compact(b.Context(), nil)
		noError(b, err)
		b.Run(name+"-compacted", commit)
		mustClose(b, d)
	}
}
