package scrub

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

// shownEntries bounds the lists in a Status.
const shownEntries = 20

// Status is the parameter scrub_status, as JSON. docs/lctl.md describes it for users.
type Status struct {
	Target string `json:"target"`
	// State is idle, running, stopped or failed. Yielding says that a running pass is slowed down for applications.
	State    string `json:"state"`
	Yielding bool   `json:"yielding,omitempty"`
	Error    string `json:"error,omitempty"`
	// Started, ReadBytes, TotalBytes and Percent are those of the current pass. TotalBytes is an estimate.
	Started    time.Time `json:"started,omitzero"`
	ReadBytes  int64     `json:"read_bytes"`
	TotalBytes int64     `json:"total_bytes"`
	Percent    int64     `json:"percent"`
	Last       Pass      `json:"last,omitzero"`
	Next       time.Time `json:"next,omitzero"`

	DamagedFiles  int `json:"damaged_files"`
	DamagedRanges int `json:"damaged_ranges"`
	// Damaged is the oldest finds, the database's first.
	Damaged []Find `json:"damaged"`
}

// Find is an Entry, or damage of the database, for people.
type Find struct {
	Kind   Kind   `json:"kind"`
	FID    string `json:"fid,omitempty"`
	Object string `json:"object,omitempty"`
	Offset uint64 `json:"offset"`
	Detail string `json:"detail"`
}

// kindDatabase is the kind of a Find that is no entry of the ledger.
const kindDatabase Kind = "database"

// Status does not wait for the disk.
func (s *Scrubber) Status() Status {
	v := s.progress()
	ranges, ledger := s.o.Database.Damaged(), s.o.Target.Ledger()
	v.DamagedFiles, _ = ledger.Count()
	v.DamagedRanges = len(ranges)
	v.Damaged = []Find{}
	for i := range ranges[:min(len(ranges), shownEntries)] {
		v.Damaged = append(v.Damaged, Find{Kind: kindDatabase, Detail: ranges[i].Error()})
	}
	for _, entry := range ledger.oldest(shownEntries) {
		find := Find{Kind: entry.Kind, Offset: entry.Offset, Detail: entry.Detail}
		if !entry.File.IsZero() {
			find.FID = entry.File.String()
		}
		if entry.Object.ID != 0 {
			find.Object = entry.Object.String()
		}
		v.Damaged = append(v.Damaged, find)
	}
	return v
}

// progress is a Status without its damage.
func (s *Scrubber) progress() Status {
	v := Status{Target: s.o.Name, State: "running"}
	for _, source := range s.sources {
		v.TotalBytes += source.VerifyBytes()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v.Started = s.state.Started
	v.ReadBytes = s.state.ReadBytes
	v.Last = s.state.Last
	v.TotalBytes = max(v.TotalBytes, v.ReadBytes)
	v.Percent = min(100*v.ReadBytes/max(v.TotalBytes, 1), 99)
	switch {
	case v.Started.IsZero():
		v.State = "idle"
		v.Next = s.state.due(time.Now(), s.interval())
		if !v.Last.Completed.IsZero() {
			v.Percent = 100
		}
	case !s.state.running():
		v.State = "stopped"
		v.Next = s.state.due(time.Now(), s.interval())
	case s.err != nil:
		v.State = "failed"
		v.Error = s.err.Error()
	default:
		v.Yielding = s.busy
	}
	return v
}

// Register enters the parameters and metrics under osd-strake.<target>.
func (s *Scrubber) Register(r *stats.Registry) {
	base := "osd-strake." + s.o.Name + "."
	r.Text(base+"scrub_status", "Where the scrub stands and what is damaged, as JSON.", s.statusText)
	r.Command(base+"scrub", "Set to start, reset (start from the beginning), stop or status. Replies with scrub_status.", s.command)
	number := func(name, help string, value *atomic.Int64, least, most int64) {
		r.Param(base+name, help, func() string { return strconv.FormatInt(value.Load(), 10) }, func(text string) error {
			n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			if err != nil || n < least || n > most {
				return status.Errorf(status.Invalid, "%s is a number from %d to %d, not %q", name, least, most, text)
			}
			value.Store(n)
			s.poke()
			return nil
		})
	}
	number("scrub_interval", "Seconds from the start of one scrub to the next; 0: only on command.", &s.intervalSec, 0, 10*365*86400)
	number("scrub_max_mb", "MiB that a scrub reads in a second at most.", &s.maxMiB, 1, 1<<20)
	number("scrub_busy_percent", "Share of the time in which a scrub reads while applications use the server.", &s.busyPercent, 1, 100)
	s.registerMetrics(r, base)
}

func (s *Scrubber) registerMetrics(r *stats.Registry, base string) {
	label := stats.Label{Name: "target", Value: s.o.Name}
	gauge := func(name, help string, f func() int64) {
		r.Func(base+name, help, f, stats.Metric("strake_"+name), label)
	}
	locked := func(f func() bool) func() int64 {
		return func() int64 {
			s.mu.Lock()
			defer s.mu.Unlock()
			if f() {
				return 1
			}
			return 0
		}
	}
	gauge("damaged_files", "Files that the target knows to be damaged.", func() int64 {
		n, _ := s.o.Target.Ledger().Count()
		return int64(n)
	})
	gauge("damaged_ranges", "Damaged records and pages of the target's database.", func() int64 { return int64(len(s.o.Database.Damaged())) })
	gauge("scrub_running", "1 while a scrub runs.", locked(s.state.running))
	gauge("scrub_overdue", "1 if no scrub has been completed for twice the interval.", locked(func() bool { return s.state.overdue(time.Now(), s.interval()) }))
	gauge("scrub_progress_percent", "How far the current scrub is.", func() int64 { return s.progress().Percent })
	gauge("scrub_completed_seconds", "When the last scrub was completed, in Unix seconds; 0 for never.", func() int64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return max(s.state.Last.Completed.Unix(), 0)
	})
	r.CountFunc(base+"scrub_read_bytes", "Bytes that scrubs have read.", s.readBytes.Load, stats.Metric("strake_scrub_read_bytes_total"), label)
	r.CountFunc(base+"scrub_passes", "Scrubs that were completed.", s.passes.Load, stats.Metric("strake_scrub_passes_total"), label)
}

func (s *Scrubber) statusText() string {
	text, _ := json.Marshal(s.Status()) // A Status has nothing that JSON refuses.
	return string(text)
}

func (s *Scrubber) command(order string) (string, error) {
	switch order = strings.TrimSpace(order); order {
	case "start", "reset":
		s.Start(order == "reset")
	case "stop":
		s.Stop()
	case "status":
		s.refresh()
	default:
		return "", status.Errorf(status.Invalid, "scrub is set to start, reset, stop or status, not to %q", order)
	}
	if order != "status" { // So that the order survives a failover.
		db := s.o.Database
		ctx, cancel := context.WithTimeout(context.Background(), saveEvery)
		defer cancel()
		if err := db.WaitCommitted(ctx, db.Last()); err != nil {
			return "", fmt.Errorf("%s has taken the order, but could not store it: %w", s.o.Name, err)
		}
	}
	return s.statusText(), nil
}
