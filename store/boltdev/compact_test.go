package boltdev_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/storetest"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rewrite gives every step'th of 3,000 keys a value of 2,000 times mark, or removes it for mark 0, and waits for the disk.
func rewrite(t *testing.T, d *boltdev.Device, step int, mark byte) {
	t.Helper()
	tx := d.Begin(env.New())
	for i := 0; i < 3000; i += step {
		if key := fmt.Appendf(nil, "k%05d", i); mark == 0 {
			tx.Delete(storetest.Plain, key)
		} else {
			tx.Put(storetest.Plain, key, bytes.Repeat([]byte{mark}, 2000))
		}
	}
	n, err := d.Publish(tx)
	noError(t, errors.Join(err, d.WaitCommitted(t.Context(), n)))
}

// A writer, and a reader that reads inside its scans, go on through compactions; what was published is there, also after a new start.
func TestCompactUnderLoad(t *testing.T) {
	o := options(filepath.Join(tempDir(t), "d"))
	o.CommitInterval = time.Millisecond
	d := mustOpen(t, o)
	ctx, stop := context.WithCancel(t.Context())
	var all []logged
	var wg sync.WaitGroup
	wg.Go(func() { all = storm(t, d, ctx.Done()) })
	wg.Go(func() {
		for e := env.New(); ctx.Err() == nil; e.Reset() {
			err := d.Scan(e, storetest.Plain, nil, []byte("key00100"), func(k, _ []byte) bool {
				if _, err := d.Get(e, storetest.Sums, k); err != nil && !errors.Is(err, store.ErrNotFound) {
					t.Error(err)
				}
				return true
			})
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	for busy := 0; busy < scaled(2, 4) && !t.Failed(); {
		before := d.Last()
		if _, err := d.Compact(t.Context(), nil); err != nil {
			t.Error(err)
		}
		if d.Committed() > before {
			busy++
		}
	}
	stop()
	wg.Wait()
	want := stateAt(all, d.Last())
	if !maps.Equal(contents(t, d), want) {
		t.Error("the tables are not what was published")
	}
	mustClose(t, d)
	d = mustOpen(t, o)
	defer mustClose(t, d)
	if !maps.Equal(contents(t, d), want) {
		t.Error("after a new start the tables are not what was published")
	}
}

// Keys before and behind the copy's place change after each slice. What a kill leaves at each point has all of it, and a failure
// before the rename leaves the device at work.
func TestCompactAtEachCrashPoint(t *testing.T) {
	for _, at := range []string{"compact", "compact-rename", "compact-renamed"} {
		t.Run(at, func(t *testing.T) {
			o, left := options(filepath.Join(tempDir(t), "d")), filepath.Join(tempDir(t), "left")
			var d *boltdev.Device
			var want map[string]string
			round, relabeled := byte(1), label
			relabeled.Index = 7
			o.Fault = func(point string) error {
				if point == "compact" {
					round++
					rewrite(t, d, 100+int(round), round)
					rewrite(t, d, 200+int(round), 0)
					noError(t, d.SetLabel(relabeled))
				}
				if point != at {
					return nil
				}
				want = contents(t, d)
				noError(t, exec.Command("cp", "-a", o.Dir, left).Run())
				return errPulled
			}
			d = mustOpen(t, o)
			rewrite(t, d, 1, 1)
			if _, err := d.Compact(t.Context(), nil); !errors.Is(err, errPulled) {
				t.Fatal(err)
			}
			committed := d.Committed()
			if at != "compact-renamed" {
				rewrite(t, d, 500, 1)
				mustClose(t, d)
			} else if d.Close() == nil {
				t.Error("the device goes on without knowing which file has the name")
			}
			d = mustOpen(t, options(left))
			defer mustClose(t, d)
			if !maps.Equal(contents(t, d), want) || d.Committed() != committed || d.Label().Index != 7 {
				t.Error("something that was committed is lost")
			}
			for _, dir := range []string{o.Dir, left} {
				if _, err := os.Stat(dir + "/meta.db.new"); err == nil {
					t.Errorf("the copy stays in %s", dir)
				}
			}
		})
	}
}

func TestCompactLeavesTheReserveAndUnknownTables(t *testing.T) {
	o := options(filepath.Join(tempDir(t), "d"))
	d := mustOpen(t, o)
	rewrite(t, d, 100, 1)
	want := contents(t, d)
	mustClose(t, d)
	for reserve, wantErr := range map[int64]error{1 << 60: store.ErrNoSpace, 1: nil} {
		d = mustOpen(t, boltdev.Options{Dir: o.Dir, Reserve: reserve})
		if _, err := d.Compact(t.Context(), nil); !errors.Is(err, wantErr) {
			t.Errorf("%v, want %v", err, wantErr)
		}
		mustClose(t, d)
	}
	d = mustOpen(t, o)
	defer mustClose(t, d)
	if !maps.Equal(contents(t, d), want) {
		t.Error("a table is lost")
	}
}
