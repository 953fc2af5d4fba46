package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/store/boltdev"
)

// A scheduled backup is named <target>-<8 digits of the file system's uuid>-<time>.backup. With the uuid a file system that was
// formatted anew, as on a disk that failed to mount, never takes the old one's backups for its own and removes them.
const (
	backupStamp  = "20060102T150405Z"
	backupSuffix = ".backup"
	// backupRetry is the longest time between two looks at the folder, and so between a failure and the next try.
	backupRetry = time.Minute
)

// schedule makes an MDT's backups by the clock. The folder is its only memory, so a restart neither skips one nor adds one.
type schedule struct {
	changed  chan struct{} // capacity 1
	newest   atomic.Int64  // Unix seconds
	failures atomic.Int64

	mu   sync.Mutex
	want config.Backups // guarded by mu
	err  error          // of the last try; guarded by mu
}

// SetBackups changes the schedule. A backup that is being written ends as it began.
func (n *Node) SetBackups(b config.Backups) {
	s := &n.plan
	s.mu.Lock()
	defer s.mu.Unlock()
	s.want = b
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

func (m *mds) startSchedule() {
	n, s := m.n, &m.n.plan
	if r := n.o.Stats; r != nil {
		p, target := "mdt."+m.name+".backup_", stats.Label{Name: "target", Value: m.name}
		r.Text(p+"schedule", "Where and how often backups are made, the newest one, and why the last one failed.", s.text)
		r.Func(p+"newest", "When the newest scheduled backup was begun, in Unix seconds; 0 without one.", s.newest.Load, stats.Metric("strake_backup_newest_seconds"), target)
		r.Func(p+"failures", "Scheduled backups that have failed since the last good one.", s.failures.Load, stats.Metric("strake_backup_failures"), target)
	}
	m.wait.Go(m.backupLoop)
}

func (m *mds) backupLoop() {
	n, s := m.n, &m.n.plan
	due := time.After(0)
	for {
		select {
		case <-due:
		case <-s.changed:
		case <-m.ctx.Done():
			return
		}
		s.mu.Lock()
		want := s.want
		s.mu.Unlock()
		if due = nil; want.Dir == "" {
			continue
		}
		wait, err := m.backUpIfDue(want)
		due = time.After(min(wait, backupRetry))
		if m.ctx.Err() != nil || errors.Is(err, boltdev.ErrBackupRuns) {
			continue
		}
		s.mu.Lock()
		s.err = err
		s.mu.Unlock()
		if err == nil {
			s.failures.Store(0)
			continue
		}
		n.log.Error("scheduled backup failed: it is tried again", "target", m.name, "err", err)
		if s.failures.Add(1) == 1 {
			n.o.Stats.Note(stats.Event{Kind: stats.EventTarget, Trouble: 1, Subject: m.name, Title: "could not be backed up", Cause: err.Error()})
		}
	}
}

// backUpIfDue makes a backup if the newest is old enough, and only then removes those that are too many. It returns when to look again.
func (m *mds) backUpIfDue(want config.Backups) (time.Duration, error) {
	n, now := m.n, time.Now()
	// Not the folders above it: one that is missing there is a disk that is not mounted.
	if err := os.Mkdir(want.Dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return want.Every, err
	}
	prefix := fmt.Sprintf("%s-%.8s-", m.name, m.dev.Label().FSUUID)
	made, err := sweepBackups(want.Dir, prefix, now)
	if err != nil {
		return want.Every, err
	}
	if len(made) > 0 {
		newest := made[len(made)-1]
		n.plan.newest.Store(newest.Unix())
		if wait := want.Every - now.Sub(newest); wait > 0 {
			return wait, nil
		}
	}
	path := func(t time.Time) string {
		return filepath.Join(want.Dir, prefix+t.UTC().Format(backupStamp)+backupSuffix)
	}
	b, err := m.backUp(m.ctx, boltdev.BackupOptions{Path: path(now), Target: m.name, Instance: m.mdt.Target().Instance()})
	if err != nil {
		return want.Every, err
	}
	n.plan.newest.Store(now.Unix())
	if r, unsettled := m.objects.Restored(); unsettled {
		made = withoutSource(made, r.Made)
	}
	old := made[:max(0, len(made)+1-want.Keep)]
	for _, t := range old {
		if err := os.Remove(path(t)); err != nil {
			n.log.Warn("an old backup cannot be removed", "err", err)
		}
	}
	n.log.Info("scheduled backup made", "file", path(now), "bytes", b.Bytes, "expired", len(old))
	return want.Every - time.Since(now), nil
}

// withoutSource leaves out the backup that the MDT was restored from. It was named a moment before it was begun.
func withoutSource(made []time.Time, begun time.Time) []time.Time {
	for i, t := range slices.Backward(made) {
		if !t.After(begun) {
			return slices.Delete(made, i, i+1)
		}
	}
	return made
}

// sweepBackups removes what crashes have left of scheduled backups, and returns the times of the whole ones, oldest first. One from the
// future, of a clock that was wrong, does not count: it would put off all others.
func sweepBackups(dir, prefix string, now time.Time) (made []time.Time, err error) {
	names, err := os.ReadDir(dir)
	for _, e := range names {
		rest, ours := strings.CutPrefix(e.Name(), prefix)
		stamp, behind, named := strings.Cut(rest, backupSuffix)
		t, bad := time.Parse(backupStamp, stamp)
		switch {
		case !ours || !named || bad != nil || !e.Type().IsRegular():
		case strings.HasPrefix(behind, ".new-"):
			_ = os.Remove(filepath.Join(dir, e.Name())) // It only takes room.
		case behind == "" && !t.After(now):
			made = append(made, t)
		}
	}
	return made, err
}

func (s *schedule) text() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.want.Dir == "" {
		return ""
	}
	text := fmt.Sprintf("dir: %s\nevery: %v\nkeep: %d", s.want.Dir, s.want.Every, s.want.Keep)
	if at := s.newest.Load(); at != 0 {
		text += "\nnewest: " + time.Unix(at, 0).UTC().Format(time.RFC3339)
	}
	if s.err != nil {
		text += "\nerror: " + s.err.Error()
	}
	return text
}
