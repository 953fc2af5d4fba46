package boltdev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
)

// Log is the replicated log as a device that leads sees it (doc.go, "Replication").
type Log interface {
	// Append returns when a majority of the replicas has flushed the entry, which belongs to the log from then on. An
	// error stops the device. There is one call at a time.
	Append(Entry) error
	// Full reports whether too few replicas have more room than their reserve. It must not wait.
	Full() bool
	// Replaceable reports whether a replica without damage could lead instead. It must not wait.
	Replaceable() bool
	// Alone reports whether there is no other replica. It must not wait.
	Alone() bool
}

// logEntryBytes is how much may be published before an entry is made although nobody waits for it. Small entries keep
// an fsync from waiting behind a whole txg.
const logEntryBytes = 2 << 20

// leader is the part of a device that turns what is published into log entries.
type leader struct {
	log   Log
	wake  chan struct{} // capacity 1
	ended chan struct{} // closed when the goroutine that appends has returned

	cut     store.Transno // the last transno of the newest entry; guarded by Device.mu
	wanted  store.Transno // somebody waits for this one; guarded by Device.mu
	changed []changedKey  // since cut; guarded by Device.mu
	bytes   int           // about the size of their records; guarded by Device.mu
}

// changedKey is a key of a layer that the next entry must have.
type changedKey struct {
	table store.Table
	entry *entry
}

// Lead makes the device commit through a log from now on. starts is the start count of its transnos; it is Starts on a
// device that is in use. Precondition: the device does not lead yet, and no Apply runs or follows.
func (d *Device) Lead(log Log, starts uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.firstOfStart = store.Transno(starts<<store.CountBits | 1)
	d.following = false
	ld := &leader{log: log, wake: make(chan struct{}, 1), ended: make(chan struct{}), cut: d.Committed()}
	if ld.cut < d.Last() { // The first entry has all that was published and not committed.
		for _, l := range slices.Backward(d.view.Load().layers) {
			for t := range l.tables {
				for e := l.tables[t].seek(nil); e != nil; e = e.next[0].Load() {
					ld.changed = append(ld.changed, changedKey{store.Table(t), e})
				}
			}
		}
		ld.wantLocked(d.Last())
	}
	d.leader.Store(ld)
	go d.appender(ld)
}

// Starts is the start count of the transnos that the device gives.
func (d *Device) Starts() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return uint64(d.firstOfStart) >> store.CountBits
}

// Drain refuses further transactions, and waits until those that were published are committed.
func (d *Device) Drain(ctx context.Context) error {
	d.mu.Lock()
	d.sealed = true
	d.mu.Unlock()
	return d.WaitCommitted(ctx, d.Last())
}

// Abandon stops the device and discards what its database does not hold yet. Close must follow.
func (d *Device) Abandon() { d.stop(nil) }

// stepDownIfReplaceable stops a leader that has met damage, before anybody is told of it, if another replica has the
// records.
func (d *Device) stepDownIfReplaceable() {
	if ld := d.leader.Load(); ld != nil && ld.log.Replaceable() {
		d.Abandon()
	}
}

// roomFinder is a Log that knows how full the other replicas are.
type roomFinder interface {
	// HandOverForRoom begins to pass the lead to a replica with room, and reports whether there is one. It must not wait.
	HandOverForRoom() bool
}

// stepDownForRoom stops a leader whose disk is full, before anybody is refused, if another replica has room.
func (d *Device) stepDownForRoom() bool {
	ld := d.leader.Load()
	if ld == nil {
		return false
	}
	if log, ok := ld.log.(roomFinder); !ok || !log.HandOverForRoom() {
		return false
	}
	d.Abandon()
	return true
}

// noteLocked enters a key that transaction n changes. old is what the open layer had of it before, or nil. A nil leader
// does nothing.
func (ld *leader) noteLocked(n store.Transno, s *store.Step, e *entry, old *version) {
	if ld == nil {
		return
	}
	if isNoted := old != nil && old.n > ld.cut; isNoted {
		return
	}
	ld.changed = append(ld.changed, changedKey{s.Table, e})
	if ld.bytes += len(s.Key) + len(s.Value) + recordOverhead; ld.bytes >= logEntryBytes {
		ld.wantLocked(n)
	}
}

// wantLocked asks for an entry that has transno n. A nil leader does nothing.
func (ld *leader) wantLocked(n store.Transno) {
	if ld == nil || n <= ld.wanted {
		return
	}
	ld.wanted = n
	select {
	case ld.wake <- struct{}{}:
	default:
	}
}

// appender is the one goroutine that appends to the log. It ends with the committer.
func (d *Device) appender(ld *leader) {
	defer close(ld.ended)
	e := env.New()
	var spare []changedKey
	var held <-chan time.Time
	for {
		select {
		case <-ld.wake:
		case <-held:
		case <-d.ended:
			return
		}
		d.mu.Lock()
		held = nil
		if ld.wanted > ld.cut && d.closed == nil && d.o.Hold != nil && d.o.Hold() {
			held = time.After(holdTime)
		}
		if ld.wanted <= ld.cut || held != nil {
			d.mu.Unlock()
			continue
		}
		w := newEntryWriter(ld.cut, d.Last(), ld.bytes)
		changed := ld.changed
		ld.cut = d.Last()
		ld.changed = spare
		ld.bytes = 0
		d.mu.Unlock()
		if err := errors.Join(d.fault("commit"), d.encode(e, w, changed)); err != nil {
			d.stop(fmt.Errorf("log entry of transnos up to %#x: %w", uint64(w.entry.Last()), err))
			return
		}
		if d.Err() != nil || ld.log.Append(w.entry) != nil {
			d.Abandon()
			return
		}
		d.tellCommitted(w.entry.Last())
		clear(changed)
		spare = changed[:0]
	}
}

// encode adds the values that keys had after the entry's last transaction.
func (d *Device) encode(e *env.Env, w *entryWriter, changed []changedKey) error {
	last := w.entry.Last()
	for _, c := range changed {
		v := c.entry.exactlyAt(last)
		value := v.value
		var err error
		switch v.kind {
		case store.Delete:
			value = nil
		case store.Delta:
			e.Reset()
			value, err = d.resolve(e, c, last)
		}
		switch {
		case errors.Is(err, store.ErrDamaged) && d.leader.Load().log.Alone():
			// The key stays damaged, as it does without a log. Another replica would keep the old value, and take it
			// for current.
		case err != nil && !errors.Is(err, store.ErrNotFound):
			return err
		default:
			w.add(c.table, d.o.Specs[c.table].Name, c.entry.key, value)
		}
	}
	return nil
}

// resolve is Get as of transno n. Precondition: the database holds nothing newer.
func (d *Device) resolve(e *env.Env, c changedKey, n store.Transno) ([]byte, error) {
	var f found
	for _, l := range d.view.Load().layers {
		if en := l.tables[c.table].find(c.entry.hash, c.entry.key); en != nil && f.add(en.exactlyAt(n), l) {
			break
		}
	}
	return d.valueOf(e, c.table, c.entry.key, &f)
}

// exactlyAt returns the version that transno n has left, nil if the layer had none then.
func (e *entry) exactlyAt(n store.Transno) *version {
	v := e.ver.Load()
	for v != nil && v.n > n {
		v = v.prev
	}
	return v
}
