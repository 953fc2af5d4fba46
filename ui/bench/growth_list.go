package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/strakefs/strake/ui/terminal"
)

// listBar is the least rate of the long listing, as a share of the short one's.
const listBar = 0.7

// listReport is the outcome of `strake bench growth --list`, as --json prints it.
type listReport struct {
	Experiment string         `json:"experiment"`
	Machine    machine        `json:"machine"`
	Listings   [2]coldListing `json:"listings"` // the short one first
	Ratio      float64        `json:"ratio"`
	Bar        float64        `json:"bar"`
	Holds      bool           `json:"holds"`
}

// coldListing is one `ls -l` of a directory that no process has cached.
type coldListing struct {
	Files       int         `json:"files"`
	FillSeconds float64     `json:"fill_seconds"`
	Seconds     float64     `json:"seconds"`
	LsCPU       float64     `json:"ls_cpu_seconds"`
	Client      listingCost `json:"client"`
	MDS         listingCost `json:"mds"`
}

// listingCost is what a listing takes of one process.
type listingCost struct {
	CPU       float64 `json:"cpu_seconds"`
	PeakBytes int64   `json:"peak_bytes"` // resident, without mapped files
	HeapBytes int64   `json:"heap_bytes"` // at the end, without garbage
	LimitMiB  int64   `json:"limit_mib"`  // of the client's cached inodes, or the MDS's locks
}

func (l coldListing) rate() float64 { return float64(l.Files) / l.Seconds }

func (o growthOptions) runListings(ctx context.Context, out, errs io.Writer) (err error) {
	r := listReport{Experiment: "growth-list", Bar: listBar, Listings: [2]coldListing{{Files: o.list / 10}, {Files: o.list}}}
	var now doing
	end := terminal.NewLine(out, errs).Show(now.text)
	// Both are filled before either is listed, so that the listings are close in time.
	filled := func(l *coldListing, work func(*system) error) (machine, error) {
		return trial{dir: o.dir, clients: 1, clientFlags: []string{"-o", "noselinux"}}.run(ctx, func(s *system) error {
			if err := l.fill(ctx, s, &now); err != nil {
				return fmt.Errorf("fill: %w", err)
			}
			return work(s)
		})
	}
	r.Machine, err = filled(&r.Listings[1], func(large *system) error {
		if _, err := filled(&r.Listings[0], func(small *system) error { return r.Listings[0].measure(ctx, small, &now) }); err != nil {
			return err
		}
		return r.Listings[1].measure(ctx, large, &now)
	})
	end()
	if err != nil {
		return err
	}
	r.Ratio = r.Listings[1].rate() / r.Listings[0].rate()
	r.Holds = r.Ratio >= r.Bar
	return o.publish(out, r, textOf(r), missedIf(!r.Holds, "below the bar: ls -l"))
}

// fill makes the directory. Its client disconnects, so that the restarted MDS waits for nobody.
func (l *coldListing) fill(ctx context.Context, s *system, now *doing) error {
	now.begin("making %d files", l.Files)
	c, err := newCrowd(ctx, s)
	if err != nil {
		return err
	}
	defer c.close()
	if _, err := c.grow(ctx, 1); err != nil {
		return err
	}
	began := time.Now()
	if err = c.clients[0].fillInBatches(ctx, largeFolder, l.Files, &now.count); err == nil {
		err = c.clients[0].commit(ctx)
	}
	l.FillSeconds = time.Since(began).Seconds()
	return err
}

// measure restarts all processes and times the listing. It is cold because a starting target drops its database from the page cache.
func (l *coldListing) measure(ctx context.Context, s *system, now *doing) error {
	now.begin("listing %d files", l.Files)
	if err := s.restartAll(ctx); err != nil {
		return err
	}
	var lines lineCount
	var complaints bytes.Buffer
	ls := exec.CommandContext(ctx, "ls", "-l")
	ls.Dir = filepath.Join(s.mnts[0], largeFolder)
	ls.Env = append(os.Environ(), "LC_ALL=C")
	ls.Stdout = &lines
	ls.Stderr = &complaints
	if _, err := os.Stat(ls.Dir); err != nil { // It waits for the MDS, which the clock is not to do.
		return err
	}
	mds, client := s.list[0], s.list[len(s.list)-1]
	err := l.MDS.watch(ctx, mds, "ldlm.lock_limit_mb", func() error {
		return l.Client.watch(ctx, client, "llite.*.max_cached_objects_mb", func() error {
			began := time.Now()
			if err := ls.Run(); err != nil {
				return fmt.Errorf("ls -l: %w: %.500s", err, &complaints)
			}
			l.Seconds = time.Since(began).Seconds()
			l.LsCPU = (ls.ProcessState.UserTime() + ls.ProcessState.SystemTime()).Seconds()
			return nil
		})
	})
	if shown := int(lines) - 1; err == nil && shown != l.Files { // The first line is the total.
		err = fmt.Errorf("ls -l shows %d of %d files", shown, l.Files)
	}
	return err
}

// watch records what a process takes while work runs. limit names the parameter that bounds its memory.
func (c *listingCost) watch(ctx context.Context, p *process, limit string, work func() error) error {
	list := []*process{p}
	before, err := cpuOf(list)
	if err != nil {
		return err
	}
	done := make(chan error)
	go func() { done <- work() }()
	for running := true; running; {
		select {
		case err = <-done:
			running = false
		case <-time.After(200 * time.Millisecond):
		}
		resident, _ := p.residentBytes() // If the process has ended, cpuOf says so.
		c.PeakBytes = max(c.PeakBytes, resident)
	}
	after, failed := cpuOf(list)
	c.CPU = (after - before).Seconds()
	return errors.Join(err, failed, setOnAll(ctx, list, "process.collect", "1"),
		figuresOf(ctx, list, map[string]*int64{"process.heap_bytes": &c.HeapBytes, limit: &c.LimitMiB}))
}

// lineCount counts the lines that are written to it.
type lineCount int

// Write implements io.Writer.
func (n *lineCount) Write(b []byte) (int, error) {
	*n += lineCount(bytes.Count(b, []byte{'\n'}))
	return len(b), nil
}

// String is the table.
func (r listReport) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v\n%9s %9s %9s %8s %24s %31s %28s\n", r.Machine, "files", "creates/s", "ls -l, s", "files/s", "CPU s: ls, client, MDS",
		"client MiB: heap, limit, peak", "MDS MiB: heap, limit, peak")
	for _, l := range r.Listings {
		fmt.Fprintf(&b, "%9d %9.0f %9.1f %8.0f %10.1f %6.1f %6.1f %17d %6d %6d %14d %6d %6d\n", l.Files, float64(l.Files)/l.FillSeconds, l.Seconds, l.rate(),
			l.LsCPU, l.Client.CPU, l.MDS.CPU, l.Client.HeapBytes>>20, l.Client.LimitMiB, l.Client.PeakBytes>>20,
			l.MDS.HeapBytes>>20, l.MDS.LimitMiB, l.MDS.PeakBytes>>20)
	}
	fmt.Fprintf(&b, "many/few: %.2f; bar %.1f %s\n", r.Ratio, r.Bar, holdsText(r.Holds))
	fmt.Fprintln(&b, "cold: all processes were restarted, and the database was dropped from the page cache")
	fmt.Fprintln(&b, "heap: in use at the end; limit: max_cached_objects_mb, lock_limit_mb; peak: resident, with garbage and without mapped files")
	return b.String()
}
