package boltdev

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"
)

// Each commit writes the whole list of free pages, 8 bytes a page, so after a mass removal every fsync would stay slow.
// A device therefore compacts itself when the free pages exceed freeBytesMin. So that the copy pays, they must also
// exceed a part of the pages in use, or their lists must have added up to as many bytes as the copy will write.
const (
	freeBytesMin = 128 << 20
	freePart     = 8
	// compactAfter lets a removal end, and lets new files take the pages. compactRetry follows a failure.
	compactAfter = time.Minute
	compactRetry = time.Hour
)

// freeListWatch decides when a device compacts itself. It belongs to the committer.
type freeListWatch struct {
	d *Device
	// failedAt is when the last compaction has failed, in Unix ns.
	failedAt atomic.Int64
	// longSince is when the list became too long, zero while it is not.
	longSince time.Time
	// listBytes is what commits have written of lists since then.
	listBytes int64
}

// step reports whether a compaction is due, after a commit that has left so many bytes free and in use.
func (w *freeListWatch) step(now time.Time, free, used int64, after time.Duration) bool {
	if free <= freeBytesMin {
		w.longSince = time.Time{}
		w.listBytes = 0
		return false
	}
	if w.longSince.IsZero() {
		w.longSince = now
	}
	w.listBytes += free / pageBytes * 8
	pays := free > used/freePart || w.listBytes > used
	return pays && now.Sub(w.longSince) >= after
}

// compactIfDue starts a compaction in the background, unless one runs or a backup does.
func (w *freeListWatch) compactIfDue() {
	d := w.d
	free := d.freeBytes.Load()
	if !w.step(time.Now(), free, d.dbBytes.Load()-free, cmp.Or(d.o.CompactAfter, compactAfter)) || d.tail.Load() != nil {
		return
	}
	if time.Now().UnixNano() < w.failedAt.Load()+int64(compactRetry) {
		return
	}
	select {
	case d.converting <- struct{}{}:
		d.background.Go(w.compact)
	default:
	}
}

// compact is one such compaction. Precondition: converting is full.
func (w *freeListWatch) compact() {
	d := w.d
	defer func() { <-d.converting }()
	t := &tail{}
	if d.claimTail(context.Background(), t) != nil {
		return
	}
	result, err := d.compact(context.Background(), t, nil)
	if err == nil {
		d.o.Log.Info("the database has given its free pages back", "dir", d.o.Dir, "before_bytes", result.BeforeBytes,
			"after_bytes", result.AfterBytes)
		return
	}
	w.failedAt.Store(time.Now().UnixNano())
	if d.Err() == nil {
		d.o.Log.Warn("commits are slowed by the database's free pages: compacting it is tried every hour", "dir", d.o.Dir,
			"err", err)
	}
}
