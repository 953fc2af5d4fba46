package snapshot

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/base/cadence"
	"github.com/strakefs/strake/internal/snapshots"
)

const (
	// lookEvery is how often the schedule reads the clock, and retryEvery how long it waits after a failure.
	lookEvery  = time.Second
	retryEvery = 10 * time.Second
	// lateAfter is how long the making of a snapshot may take before the snapshot counts as overdue.
	lateAfter = 5 * time.Minute
)

// scheduler follows the schedule. The snapshots are its only memory, so a failover neither skips one nor adds one.
type scheduler struct {
	m       *Manager
	started time.Time
	// last has the moment of each class's last snapshot in this start. Only run uses it.
	last map[string]*snapshots.Moment

	mu       sync.Mutex
	schedule snapshots.Schedule // guarded by mu
	due      map[string]*due    // by class; guarded by mu
}

// due is a snapshot that has not been made yet.
type due struct {
	since  snapshots.Moment
	failed time.Time
	why    string
}

func newScheduler(m *Manager) *scheduler {
	s := &scheduler{m: m, started: time.Now(), last: map[string]*snapshots.Moment{}, due: map[string]*due{}}
	m.o.Stats.Param(snapshots.ScheduleParam,
		"Which snapshots are made and how many are kept, such as hourly:24,daily:7,weekly:4, or off. Also minutely and monthly.",
		func() string {
			text, _ := s.status()
			return text
		}, s.set)
	return s
}

func (s *scheduler) set(text string) error {
	schedule, err := snapshots.ParseSchedule(text)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.schedule = schedule
	return nil
}

func (s *scheduler) now() snapshots.Moment {
	return snapshots.Moment{Wall: s.m.o.Clock().Round(0), Steady: time.Since(s.started)}
}

func (s *scheduler) status() (schedule string, overdue []snapshots.Overdue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.schedule {
		switch d := s.due[c.Name]; {
		case d == nil:
		case d.why != "":
			overdue = append(overdue, snapshots.Overdue{Class: c.Name, Since: d.since.Wall.UTC(), Why: d.why})
		case time.Since(s.started)-d.since.Steady > lateAfter:
			why := "it waits for a client, or for work on the copies of a file: see lctl rebuild_status"
			overdue = append(overdue, snapshots.Overdue{Class: c.Name, Since: d.since.Wall.UTC(), Why: why})
		}
	}
	return s.schedule.String(), overdue
}

func (s *scheduler) run() {
	for cadence.Await(s.m.life, lookEvery) {
		s.mu.Lock()
		schedule := slices.Clone(s.schedule)
		s.mu.Unlock()
		for _, c := range schedule {
			s.follow(c)
		}
	}
}

func (s *scheduler) existing() (list []snapshots.Info) {
	for _, snapshot := range s.m.catalog.List().Shown() {
		list = append(list, snapshots.Info{Name: snapshot.Name, Class: snapshot.Class})
	}
	return list
}

// follow makes a class's snapshot if it is due, and then destroys those that are too many.
func (s *scheduler) follow(c snapshots.Class) {
	now := s.now()
	if d := s.noteDue(c.Name, now, c.IsDue(now, s.existing(), s.last[c.Name])); d != nil {
		err := s.create(c, now)
		if err == nil {
			s.last[c.Name] = &now
			s.noteDue(c.Name, now, false)
		} else if s.m.life.Err() == nil {
			s.noteFailure(c, d, err)
		}
	}
	for _, name := range c.Expired(s.existing()) {
		if err := s.m.destroy(s.m.life, name); err != nil && s.m.life.Err() == nil {
			s.m.o.Log.Warn("destroying an expired snapshot", "name", name, "err", err)
		}
	}
}

// noteDue notes whether a class is due. It returns nil unless the snapshot is to be tried now.
func (s *scheduler) noteDue(class string, now snapshots.Moment, isDue bool) *due {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isDue {
		delete(s.due, class)
		return nil
	}
	if s.due[class] == nil {
		s.due[class] = &due{since: now}
	}
	if time.Since(s.due[class].failed) < retryEvery {
		return nil
	}
	return s.due[class]
}

func (s *scheduler) create(c snapshots.Class, now snapshots.Moment) error {
	st, err := s.m.Status()
	if err != nil {
		return err
	}
	if st.Tightest.Below(snapshots.PauseFreePercent) {
		return fmt.Errorf("the schedule pauses while less than %d %% of %s is free: remove files, or run lctl snapshot_destroy",
			snapshots.PauseFreePercent, st.Tightest.Target)
	}
	return s.m.create(s.m.life, c.NameAt(now.Wall), c.Name)
}

func (s *scheduler) noteFailure(c snapshots.Class, d *due, err error) {
	s.mu.Lock()
	first := d.why == ""
	d.failed = time.Now()
	d.why = err.Error()
	s.mu.Unlock()
	if first {
		s.m.o.Log.Warn("a scheduled snapshot has failed: it is tried again", "class", c.Name, "err", err)
		s.m.o.Stats.Note(stats.Event{
			Kind: stats.EventTarget, Trouble: 1, Subject: s.m.o.Name, Title: "has missed its " + c.Name + " snapshot", Cause: err.Error(),
		})
	}
}
