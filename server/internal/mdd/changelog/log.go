package changelog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// Options of a Log.
type Options struct {
	// Flush, which may be nil, has clients send what they have deferred. It runs before and after a user is registered.
	Flush func()
	// Name is the target's, for parameters and messages.
	Name   string
	Device store.Device
	// Records and Users are the tables changelog and changelog_users.
	Records, Users store.Table
	// Publish publishes the log's own transactions on Device.
	Publish func(*store.Tx) (store.Transno, error)
	Clock   func() time.Time
	Log     *slog.Logger
}

// Log is the changelog of one target. Its methods may be called from many goroutines.
type Log struct {
	o    Options
	life context.Context

	// mask is the types that somebody wants: 0 while nobody is registered.
	mask   atomic.Uint32
	series store.Series
	// cleared is the newest record that every user is done with. bytesGone is how many bytes the records had that are removed.
	cleared, bytesGone atomic.Uint64

	// The limits past which Trim drops a user, if GC is set.
	GC           atomic.Bool
	MaxBytes     atomic.Int64
	MaxIdle      atomic.Int64 // a time.Duration
	MaxIdleCount atomic.Uint64

	wake chan struct{} // capacity 1: there are records to remove
	done sync.WaitGroup

	mu    sync.Mutex
	e     *env.Env // of the transactions made here; guarded by mu
	own   header   // guarded by mu
	users []user   // by id; guarded by mu
	first uint64   // the oldest record that is there, or would be; guarded by mu
}

// Default limits of a log. A user that has been silent for a month is dropped, as in Lustre.
const (
	DefaultMaxBytes     = 4 << 30
	DefaultMaxIdle      = 30 * 24 * time.Hour
	defaultMaxIdleCount = 2_097_446_912
)

// Open reads the log's state from the device, and must come before the first Append. Waits for the disk end with life.
func Open(life context.Context, o Options) (*Log, error) {
	l := &Log{o: o, life: life, e: env.New(), wake: make(chan struct{}, 1)}
	l.GC.Store(true)
	l.MaxBytes.Store(DefaultMaxBytes)
	l.MaxIdle.Store(int64(DefaultMaxIdle))
	l.MaxIdleCount.Store(defaultMaxIdleCount)
	l.own.mask = changelog.Default
	l.mu.Lock()
	defer l.mu.Unlock()
	var bad error
	err := o.Device.Scan(l.e, o.Users, nil, nil, func(k, v []byte) bool {
		var u user
		if u, bad = decodeUser(k, v, &l.own); bad == nil && u.id != 0 {
			l.users = append(l.users, u)
		}
		return bad == nil
	})
	if err = errors.Join(err, bad); err == nil {
		err = l.findRecordsLocked()
	}
	if err != nil {
		return nil, fmt.Errorf("reading the changelog: %w", err)
	}
	l.followUsersLocked()
	return l, nil
}

// findRecordsLocked finds the first and the last record. Indexes have no gap, so a galloping search is enough.
func (l *Log) findRecordsLocked() error {
	l.first = 0
	err := store.ScanReadable(l.o.Device, l.e, store.Range{Table: l.o.Records}, func(k, _ []byte) bool {
		l.first = binary.BigEndian.Uint64(k)
		return false
	}, func(*store.Damage) bool { return true })
	if err != nil {
		return err
	}
	if there, err := l.thereLocked(l.own.gone + 1); err != nil {
		return err
	} else if there {
		l.first = l.own.gone + 1 // Its record may be damaged.
	}
	if l.first == 0 {
		l.first = l.own.gone + 1
		l.series.Set(l.own.gone, 0)
		return nil
	}
	last, step := l.first, uint64(1)
	for ; step > 0; step /= 2 {
		for { // Farther each time while there are records, then nearer.
			there, err := l.thereLocked(last + step)
			if err != nil {
				return err
			}
			if !there {
				break
			}
			last += step
			step *= 2
		}
	}
	newest, err := l.recordLocked(last)
	if err != nil {
		return err // Without it nobody knows where the log ends.
	}
	l.series.Set(last, changelog.Before(newest)+uint64(len(newest)))
	bytesGone := l.series.Bytes()
	if oldest, err := l.recordLocked(l.first); err == nil {
		bytesGone = changelog.Before(oldest)
	} else if !errors.Is(err, store.ErrDamaged) {
		return err
	}
	l.bytesGone.Store(bytesGone)
	return nil
}

// thereLocked reports whether the log has, or had, a record. Damage that reaches the end of the table does not tell.
func (l *Log) thereLocked(index uint64) (bool, error) {
	_, err := l.recordLocked(index)
	if errors.Is(err, store.ErrNotFound) {
		return false, nil
	}
	if d, ok := errors.AsType[*store.Damage](err); ok && d.To != nil {
		return true, nil
	}
	return err == nil, err
}

// recordLocked reads a record; it is valid until the next call.
func (l *Log) recordLocked(index uint64) ([]byte, error) {
	l.e.Reset()
	b, err := l.o.Device.Get(l.e, l.o.Records, binary.BigEndian.AppendUint64(nil, index))
	if err == nil && len(b) < store.SeriesKey {
		err = fmt.Errorf("%w: record %d of the changelog has %d bytes", record.ErrFormat, index, len(b))
	}
	return b, err
}

// Mask is the types of changes that some user wants; 0 while nobody is registered. This atomic load is all that an unused log costs.
func (l *Log) Mask() changelog.Mask { return changelog.Mask(l.mask.Load()) }

// Last is the index of the newest record.
func (l *Log) Last() uint64 { return l.series.Last() }

// Append adds a record to the transaction of its change, with memory of e. Publishing gives the record its index, so it is on disk with
// its change or not at all, and a replay writes it again.
func (l *Log) Append(tx *store.Tx, e *env.Env, r *changelog.Record) {
	tx.Append(l.o.Records, &l.series, e.Alloc(store.SeriesKey), r.Append(e.Alloc(r.Size())[:0]))
}

// scanMax bounds the records that one request looks at, so that a user who wants few types does not occupy a worker for long.
const scanMax = 16 << 10

// Read returns a page of the records on disk from index first to last (0: no end), of the types that user who wants. For first 0 it begins
// behind what the user has cleared. An empty who gets all types.
func (l *Log) Read(who string, first, last uint64) ([]byte, error) {
	mask := changelog.All | changelog.Unsupported
	if who != "" {
		l.mu.Lock()
		i, err := l.findLocked(who)
		if err == nil {
			mask = l.maskOfLocked(&l.users[i])
			if first == 0 {
				first = l.users[i].done + 1
			}
		}
		l.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
	next := max(first, l.cleared.Load()+1)
	page := changelog.AppendPage(make([]byte, 0, 4<<10))
	if l.series.Last() < next {
		changelog.SetNext(page, next)
		return page, nil
	}
	var bad error
	seen := 0
	err := l.o.Device.Snapshot(func(v store.View) error {
		return v.Scan(l.o.Records, binary.BigEndian.AppendUint64(nil, next), func(k, b []byte) bool {
			var r changelog.Record
			if bad = r.Decode(b); bad != nil {
				return false
			}
			index, fits := binary.BigEndian.Uint64(k), true
			if last != 0 && index > last {
				return false
			}
			if mask.Has(r.Type) {
				page, fits = changelog.AppendEntry(page, index, b)
			}
			if fits {
				next = index + 1
			}
			seen++
			return fits && seen < scanMax
		})
	})
	if seen > 0 && errors.Is(err, store.ErrDamaged) {
		err = nil // The next page begins at the damage.
	}
	if err = errors.Join(err, bad); err != nil {
		return nil, fmt.Errorf("mdt: reading the changelog from record %d: %w", next, err)
	}
	changelog.SetNext(page, next)
	return page, nil
}
