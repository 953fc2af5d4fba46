package server

import (
	"context"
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
	// backupReadyEvery is how often a replica looks whether it has tables and a leader.
	backupReadyEvery = time.Second
)

// schedule makes an MDT's backups by the clock. The folder is its only memory, so a restart neither skips one nor adds one.
type schedule struct {
	changed   chan struct{} // capacity 1
	newest    atomic.Int64  // Unix seconds
	elsewhere atomic.Int64  // newest, as last found in a directory that is not on the MDT's file system
	failures  atomic.Int64

	mu    sync.Mutex
	want  config.Backups // guarded by mu
	err   error          // of the last try; guarded by mu
	since time.Time      // when want was set; guarded by mu
}

// SetBackups changes the schedule. A backup that is being written ends as it began.
func (n *Node) SetBackups(b config.Backups) { n.backups.plan.set(b) }

func (s *schedule) set(b config.Backups) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.want != b {
		s.since = time.Now()
	}
	s.want = b
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

func (b *backups) registerSchedule() {
	s, name := &b.plan, b.target
	if r := b.stats; r != nil {
		p, target := "mdt."+name+".backup_", stats.Label{Name: "target", Value: name}
		r.Text(p+"schedule", "Where and how often backups are made, the newest one, and why the last one failed.", s.text)
		r.Func(p+"newest", "When the newest scheduled backup was begun, in Unix seconds; 0 without one.", s.newest.Load, stats.Metric("strake_backup_newest_seconds"), target)
		r.Func(p+"failures", "Scheduled backups that have failed since the last good one.", s.failures.Load, stats.Metric("strake_backup_failures"), target)
	}
}

// runSchedule makes the backups that are due, until ctx ends.
func (b *backups) runSchedule(ctx context.Context) {
	s, name := &b.plan, b.target
	due := time.After(0)
	for {
		select {
		case <-due:
		case <-s.changed:
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		want := s.want
		s.mu.Unlock()
		due = nil
		if want.Dir == "" {
			continue
		}
		uuid, ready := b.source.ready()
		if !ready {
			due = time.After(backupReadyEvery)
			continue
		}
		wait, err := b.backUpIfDue(ctx, want, uuid)
		due = time.After(min(wait, backupRetry))
		if ctx.Err() != nil || errors.Is(err, boltdev.ErrBackupRuns) {
			continue
		}
		s.mu.Lock()
		s.err = err
		s.mu.Unlock()
		if err == nil {
			s.failures.Store(0)
			continue
		}
		b.log.Error("scheduled backup failed: it is tried again", "target", name, "err", err)
		if s.failures.Add(1) == 1 {
			b.stats.Note(stats.Event{Kind: stats.EventTarget, Trouble: 1, Subject: name, Title: "could not be backed up", Cause: err.Error()})
		}
	}
}

// backUpIfDue makes a backup if the newest is old enough, and only then removes those that are too many. It returns when to look again.
func (b *backups) backUpIfDue(ctx context.Context, want config.Backups, uuid string) (time.Duration, error) {
	now := b.now()
	// Not the folders above it: one that is missing there is a disk that is not mounted.
	if err := os.Mkdir(want.Dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return want.Every, err
	}
	prefix := fmt.Sprintf("%s-%.8s-", b.target, uuid)
	if b.source.hasPeers() && beingWritten(want.Dir, prefix, time.Now()) {
		return want.Every, boltdev.ErrBackupRuns
	}
	made, err := sweepBackups(want.Dir, prefix, now)
	if err != nil {
		return want.Every, err
	}
	if len(made) > 0 {
		newest := made[len(made)-1]
		b.plan.newest.Store(newest.Unix())
		if !b.besideMDT(want.Dir) {
			b.plan.elsewhere.Store(newest.Unix())
		}
		if wait := want.Every - now.Sub(newest); wait > 0 {
			return wait, nil
		}
	}
	path := func(t time.Time) string {
		return filepath.Join(want.Dir, prefix+t.UTC().Format(backupStamp)+backupSuffix)
	}
	written, point, err := b.write(ctx, boltdev.BackupOptions{Path: path(now)})
	if err != nil {
		return want.Every, err
	}
	b.plan.newest.Store(now.Unix())
	if !point.RestoredFrom.IsZero() {
		made = withoutSource(made, point.RestoredFrom)
	}
	old := made[:max(0, len(made)+1-want.Keep)]
	for _, t := range old {
		if err := os.Remove(path(t)); err != nil {
			b.log.Warn("an old backup cannot be removed", "err", err)
		}
	}
	b.log.Info("scheduled backup made", "file", path(now), "bytes", written.Bytes, "expired", len(old))
	return want.Every - b.now().Sub(now), nil
}

// beingWritten reports whether an unfinished backup has grown lately. Replicas may share the directory, and must not sweep each other's work away.
func beingWritten(dir, prefix string, now time.Time) bool {
	names, _ := os.ReadDir(dir) // sweepBackups reports the error.
	return slices.ContainsFunc(names, func(e os.DirEntry) bool {
		if !strings.HasPrefix(e.Name(), prefix) || !strings.Contains(e.Name(), backupSuffix+".new-") {
			return false
		}
		info, err := e.Info()
		return err == nil && now.Sub(info.ModTime()).Abs() < backupRetry
	})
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
