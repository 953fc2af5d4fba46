package boltdev

import (
	"errors"
	"sync"

	"github.com/strakefs/strake/store"
)

// tail is what commits write while a backup runs: values as they are in the database afterwards, in the order of the
// commits. The committer appends and never waits; past tailMax what there is is dropped, and the backup fails.
type tail struct {
	mu    sync.Mutex
	buf   []byte        // records; guarded by mu
	whole int           // buf[:whole] ends where a commit ended; guarded by mu
	last  store.Transno // the newest of buf[:whole]; guarded by mu
	err   error         // why the tail is of no use; guarded by mu
}

// note takes a put, or with a nil value a delete. A nil tail takes nothing.
func (t *tail) note(table store.Table, key, value []byte) {
	switch {
	case t == nil:
	case value != nil:
		t.put(table, key, value)
	default:
		t.remove(table, key)
	}
}

func (t *tail) put(table store.Table, key, value []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err == nil {
		t.buf = appendPut(t.buf, table, key, value)
		t.checkLocked()
	}
}

func (t *tail) remove(table store.Table, key []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err == nil {
		t.buf = appendDelete(t.buf, table, key)
		t.checkLocked()
	}
}

func (t *tail) checkLocked() {
	if len(t.buf) > tailMax {
		t.buf, t.whole, t.err = nil, 0, errTooFast
	}
}

var errTooFast = errors.New("the device changes faster than it is copied: try again at a quieter time, or for a backup with a faster disk")

// fail ends the backup or compaction, if there is one: records that it has copied may have been lost since.
func (t *tail) fail(err error) {
	if t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.buf, t.whole, t.err = nil, 0, err
	}
}

// committed notes the end of a commit.
func (t *tail) committed(n store.Transno) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.whole, t.last = len(t.buf), n
}

func (t *tail) lost() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

// take returns the records of whole commits and the transno of the last. The tail is not to
// be used by its reader after.
func (t *tail) take() ([]byte, store.Transno, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.buf[:t.whole:t.whole], t.last, t.err
}

// drain takes the records of whole commits out, and the tail goes on.
func (t *tail) drain() ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	records := t.buf[:t.whole:t.whole]
	t.buf, t.whole = t.buf[t.whole:], 0
	return records, t.err
}
