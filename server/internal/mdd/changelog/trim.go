package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/store"
)

// How often the log's size is checked while it has users, and how many records one transaction removes.
const (
	trimInterval = 5 * time.Second
	purgeBatch   = 1024
)

// sizeAlwaysAllowed is how large a log may be however little room the disk has left.
const sizeAlwaysAllowed = 64 << 20

// Start begins to trim the log in the background.
func (l *Log) Start() { l.done.Go(l.run) }

// Wait waits for the end of background trimming.
// Precondition: the context given to Open has ended.
func (l *Log) Wait() { l.done.Wait() }

func (l *Log) run() {
	timer := time.NewTimer(trimInterval)
	defer timer.Stop()
	for l.life.Err() == nil {
		if err := l.Trim(); err != nil && l.life.Err() == nil && l.o.Device.Err() == nil {
			l.o.Log.Error("the changelog is not kept small", "target", l.o.Name, "err", err)
		}
		var look <-chan time.Time
		if l.mask.Load() != 0 {
			timer.Reset(trimInterval)
			look = timer.C
		}
		select {
		case <-l.wake:
		case <-look:
		case <-l.life.Done():
		}
	}
}

// Trim removes the records that all users have cleared, and drops users for as long as a limit is exceeded. It may wait for the disk.
func (l *Log) Trim() error {
	for {
		if err := l.purge(); err != nil {
			return err
		}
		if again, err := l.dropIdle(); err != nil || !again {
			return err
		}
	}
}

// purge removes the records that every user is done with, some at a time.
func (l *Log) purge() error {
	for {
		if err := l.o.Device.Throttle(l.life, true); err != nil {
			return err
		}
		if more, err := l.purgeSome(); err != nil || !more {
			return err
		}
	}
}

func (l *Log) purgeSome() (more bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	upto := min(l.cleared.Load(), l.first+purgeBatch-1)
	if upto < l.first {
		return false, nil
	}
	bytes := l.series.Bytes()
	next, err := l.recordLocked(upto + 1)
	switch {
	case err == nil:
		bytes = changelog.Before(next)
	case errors.Is(err, store.ErrDamaged):
		bytes = l.bytesGone.Load()
	case !errors.Is(err, store.ErrNotFound):
		return false, err
	}
	gone := l.own.gone
	l.own.gone = upto
	_, err = l.publishLocked(func(tx *store.Tx) {
		for i := l.first; i <= upto; i++ {
			tx.Delete(l.o.Records, binary.BigEndian.AppendUint64(nil, i))
		}
	})
	if err != nil {
		l.own.gone = gone
		return false, err
	}
	l.first = upto + 1
	l.bytesGone.Store(bytes)
	return true, nil
}

// Size is the number of bytes of the records that are kept.
func (l *Log) Size() int64 { return max(int64(l.series.Bytes()-l.bytesGone.Load()), 0) }

// dropIdle drops the user that is the farthest behind, if the log is too large, or it has been silent for too long or is too far behind.
// It reports whether there are records to purge, after which it is to be called again.
func (l *Log) dropIdle() (again bool, err error) {
	if !l.GC.Load() {
		return false, nil
	}
	limit := l.MaxBytes.Load()
	if l.Size() > sizeAlwaysAllowed {
		s, err := l.o.Device.Statfs()
		if err != nil {
			return false, err
		}
		// The log takes no more than the half of what would be free without it.
		limit = min(limit, max(int64(min(s.Avail, 1<<62)), sizeAlwaysAllowed))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cleared.Load() >= l.first { // The size includes records that no user holds back any more.
		return true, nil
	}
	size := l.Size()
	last, idlest := l.series.Last(), -1
	for i := range l.users {
		if u := &l.users[i]; u.done < last && (idlest < 0 || u.behind(&l.users[idlest])) {
			idlest = i
		}
	}
	if idlest < 0 {
		return false, nil
	}
	u, why := l.users[idlest], ""
	silent := l.o.Clock().Sub(time.Unix(u.active, 0)).Round(time.Second)
	switch {
	case size > limit:
		why = fmt.Sprintf("the log has %d bytes, %d are the most", size, limit)
	case silent > time.Duration(l.MaxIdle.Load()):
		why = fmt.Sprintf("it has been silent for longer than %v", time.Duration(l.MaxIdle.Load()))
	case last-u.done > l.MaxIdleCount.Load():
		why = fmt.Sprintf("it is more than %d records behind", l.MaxIdleCount.Load())
	default:
		return false, nil
	}
	if _, err := l.dropLocked(idlest); err != nil {
		return false, err
	}
	l.o.Log.Warn("changelog user dropped: it has missed changes, and has to register again", "target", l.o.Name, "user", u.String(),
		"records", last-u.done, "silent", silent.String(), "why", why)
	return true, nil
}

// behind reports whether u holds more records back than v, or as many for longer.
func (u *user) behind(v *user) bool {
	isIdler := u.done == v.done && u.active < v.active
	return u.done < v.done || isIdler
}
