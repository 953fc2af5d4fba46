package scrub

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// state is what a scrubber keeps across restarts.
type state struct {
	// Started is when the current pass began; zero between passes.
	Started time.Time `json:"started,omitzero"`
	// Stopped is when an administrator stopped the current pass; zero while it runs.
	Stopped time.Time `json:"stopped,omitzero"`
	// Source is the index of the source that is being read, and Cursor its cursor.
	Source    int    `json:"source,omitempty"`
	Cursor    []byte `json:"cursor,omitempty"`
	ReadBytes int64  `json:"read_bytes,omitempty"`
	// Last is the last complete pass. Since is when the target got its scrubber.
	Last  Pass      `json:"last,omitzero"`
	Since time.Time `json:"since"`
}

// Pass is a complete pass.
type Pass struct {
	Started   time.Time `json:"started"`
	Completed time.Time `json:"completed"`
	ReadBytes int64     `json:"read_bytes"`
}

func (s *state) running() bool { return !s.Started.IsZero() && s.Stopped.IsZero() }

// start begins a pass, or resumes one that was stopped. With reset it begins anew in any case.
func (s *state) start(now time.Time, reset bool) {
	s.Stopped = (time.Time{})
	if reset || s.Started.IsZero() {
		s.Started = now
		s.Source = 0
		s.Cursor = nil
		s.ReadBytes = 0
	}
}

// advance takes in the result of a step, and reports whether it has completed the pass.
func (s *state) advance(now time.Time, next []byte, readBytes int64, sources int) bool {
	s.Cursor = next
	s.ReadBytes = s.ReadBytes + readBytes
	if next == nil {
		s.Source++
	}
	if s.Source < sources {
		return false
	}
	*s = state{Last: Pass{Started: s.Started, Completed: now, ReadBytes: s.ReadBytes}, Since: s.Since}
	return true
}

// due is when the schedule starts or resumes a pass; zero for never. A time in the future, left by a wrong clock, does not put it off.
func (s *state) due(now time.Time, interval time.Duration) time.Time {
	from := s.Last.Started
	if !s.Stopped.IsZero() {
		from = s.Stopped
	}
	switch {
	case interval == 0:
		return time.Time{}
	case from.IsZero(), from.After(now.Add(time.Hour)):
		return now
	}
	return from.Add(interval)
}

// overdue reports whether no pass has been completed for twice the interval.
func (s *state) overdue(now time.Time, interval time.Duration) bool {
	from := s.Since
	if !s.Last.Completed.IsZero() {
		from = s.Last.Completed
	}
	return interval > 0 && now.Sub(from) > 2*interval
}

// pace bounds what a scrubber takes of its disk.
type pace struct {
	bytesPerSec int64
	// busyPercent is the share of the time in which it may read while applications use the server.
	busyPercent int64
}

// pause is how long to rest after a step that has read so many bytes in so much time.
func (p pace) pause(readBytes int64, took time.Duration, busy bool) time.Duration {
	rest := time.Duration(float64(readBytes)/float64(p.bytesPerSec)*float64(time.Second)) - took
	if busy {
		rest = max(rest, took*time.Duration(100-p.busyPercent)/time.Duration(p.busyPercent))
	}
	return max(rest, 0)
}

const stateKey = "s"

// loadState returns the zero state, which starts a pass, if the stored one is absent or damaged.
func loadState(kv store.KV, table store.Table) (s state, err error) {
	value, err := kv.Get(env.New(), table, []byte(stateKey))
	malformed := err == nil && json.Unmarshal(value, &s) != nil
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrDamaged) || malformed {
		return state{}, nil
	}
	return s, err
}

// save does not wait for the disk. A crash repeats the steps since the last state that was committed.
func (s *state) save(kv store.KV, table store.Table) {
	value, _ := json.Marshal(s) // A state has nothing that JSON refuses.
	tx := kv.Begin(env.New())
	tx.Put(table, []byte(stateKey), value)
	_, _ = target.Publish(kv, tx) // A device that has stopped says so itself.
}
