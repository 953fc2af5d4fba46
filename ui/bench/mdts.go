package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/param"
)

// The parts of `strake bench mdts`.
const (
	partCount    = "count"
	partConfine  = "confine"
	partCapacity = "capacity"
)

// mdtsOptions are the flags of `strake bench mdts`.
type mdtsOptions struct {
	common
	parts        []string
	files        int
	slice, quota time.Duration
	diskBytes    int64
}

func newMDTs() *cobra.Command {
	var o mdtsOptions
	cmd := &cobra.Command{
		Use:   "mdts",
		Short: "Show on one host that several MDTs share no bottleneck",
		Long: `Starts strake with several numbers of MDTs, each in a process of its own without replicas (TCP on loopback). 256 simulated tasks make empty
files, each in its own directory, which the file system places, or all in one striped directory. One host cannot show a real speed-up, and no network
or second disk is measured.

  count     Creates, looks up and removes files on 1, 2, 4 and 8 MDTs, and prints each server's work for a file. No MDT may get over 1.1 times its
            share of the requests, and MDT 0 may get at most one request for 100 files of another MDT.
  confine   Gives each MDS the same small share of one processor, and compares the creates of 1, 2 and 4 in shuffled rounds. Four must reach 3.4
            times one. A round counts only if every MDS that has tasks was throttled in 90 % of its periods, and the host was a quarter idle.
            Controls: four MDTs with all tasks on one, one MDS with four shares, and renames across MDTs.
  capacity  Fills 1 and 4 MDTs on small disks in memory until the first create fails. Four must hold 3.6 times the files of one.

confine and capacity need root.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.validate(); err != nil {
				return err
			}
			return o.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	o.flags(f)
	f.StringSliceVar(&o.parts, "parts", []string{partCount, partConfine, partCapacity}, "what to measure")
	f.Var(countFlag(&o.files, 51200, spreadTasks, 1<<30), "files", "files for each arm of count")
	f.Var(units.NewDurationFlag(&o.slice, 4*time.Second), "slice", "time of one arm in one round of confine")
	f.Var(units.NewDurationFlag(&o.quota, 1500*time.Microsecond), "quota", "processor time of each MDS in 10 ms")
	f.Var(sizeFlag(&o.diskBytes, 320<<20, 260<<20, mostBytes), "disk", "size of each disk for capacity, of which an MDT keeps 256 MiB in reserve")
	return cmd
}

func (o *mdtsOptions) validate() error {
	for _, part := range o.parts {
		if !slices.Contains([]string{partCount, partConfine, partCapacity}, part) {
			return fmt.Errorf("bench: --parts has %q: choose among %s, %s and %s", part, partCount, partConfine, partCapacity)
		}
		if part != partCount && os.Geteuid() != 0 {
			return fmt.Errorf("bench: %s needs root: use sudo, or say --parts %s", part, partCount)
		}
	}
	if o.quota < time.Millisecond || o.quota > cpuPeriod/4 {
		return fmt.Errorf("bench: --quota is %v: give a time from 1ms to %v", o.quota, cpuPeriod/4)
	}
	return atLeast1(map[string]int64{"rounds": int64(o.rounds), "slice": o.slice.Milliseconds(), "parts": int64(len(o.parts))})
}

func (o *mdtsOptions) run(ctx context.Context, out io.Writer) error {
	r := &mdtsReport{QuotaMS: o.quota.Seconds() * 1000, PeriodMS: cpuPeriod.Seconds() * 1000, Tasks: spreadTasks}
	measure := map[string]func(context.Context, *mdtsReport) error{partCount: o.count, partConfine: o.confine, partCapacity: o.capacity}
	for _, part := range o.parts {
		if err := measure[part](ctx, r); err != nil {
			return fmt.Errorf("%s: %w", part, err)
		}
	}
	r.Missed = r.missed()
	return o.publish(out, r, textOf(r), missedIf(len(r.Missed) > 0, "mdts: %s", strings.Join(r.Missed, "; ")))
}

// spreadSystem is a system with several MDTs, and its tasks.
type spreadSystem struct {
	*spreadCrowd
	mdses  []*process
	groups []*cpuGroup
}

// withSpread runs work on one system for each number of MDTs, all started like d.
func (o *mdtsOptions) withSpread(ctx context.Context, d deployment, counts []int, work func([]*spreadSystem) error) (machine, error) {
	starters := func(ctx context.Context, base string) (all []starter, err error) {
		for _, d.mdts = range counts {
			all = append(all, d.starter(ctx, filepath.Join(base, fmt.Sprint(d.mdts))))
		}
		return all, nil
	}
	return withSystems(ctx, o.dir, starters, func(list []*system) error {
		var systems []*spreadSystem
		for i, s := range list {
			c, err := newCrowd(ctx, s)
			if err != nil {
				return err
			}
			defer c.close()
			spread := &spreadSystem{mdses: append(s.list[:1:1], s.list[len(s.list)-counts[i]+1:]...)}
			if spread.spreadCrowd, err = newSpreadCrowd(ctx, c, counts[i]); err != nil {
				return err
			}
			systems = append(systems, spread)
		}
		return work(systems)
	})
}

// work returns what each MDS has done since its start.
func (s *spreadSystem) work(ctx context.Context) ([]mdtWork, error) {
	all := make([]mdtWork, len(s.mdses))
	for i, p := range s.mdses {
		cpu, err := cpuOf([]*process{p})
		if err != nil {
			return nil, err
		}
		all[i].CPUMicros = float64(cpu.Microseconds())
		err = p.ask(ctx, func(socket *param.Process) error {
			requests, noRequests := sumOfRows(socket, "rpc.server.stats")
			periodic, noPeriodic := sumOfRows(socket, "rpc.server.stats", "ping", "report", "config", "tell", "peer")
			commits, noCommits := sumOf(socket, "osd-strake.*.txg_commits")
			all[i].Requests = float64(requests)
			all[i].Commits = float64(commits)
			all[i].Periodic = float64(periodic)
			return errors.Join(noRequests, noPeriodic, noCommits)
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (o *mdtsOptions) count(ctx context.Context, r *mdtsReport) (err error) {
	for _, mdts := range []int{1, 2, 4, 8} {
		ways := map[int][]spreading{1: {ownDirs}, 2: {ownDirs, stripedDir, allOnMDTOne}}[mdts]
		if ways == nil {
			ways = []spreading{ownDirs, stripedDir}
		}
		r.Machine, err = o.withSpread(ctx, deployment{}, []int{mdts}, func(systems []*spreadSystem) error {
			for _, how := range ways {
				row, err := o.countOne(ctx, systems[0], how)
				if err != nil {
					return err
				}
				r.Counts = append(r.Counts, row)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// countOne does what mdtest-easy does.
func (o *mdtsOptions) countOne(ctx context.Context, s *spreadSystem, how spreading) (row countRow, err error) {
	dirs, err := s.makeDirs(ctx, how)
	if err != nil {
		return row, err
	}
	before, err := s.work(ctx)
	if err != nil {
		return row, err
	}
	row = countRow{MDTs: len(s.mdses), Where: how}
	for _, call := range []fileCall{createCall, statCall, unlinkCall} {
		if row.Files, err = s.onFiles(ctx, dirs, func(step int) bool { return step < o.files/spreadTasks }, call); err != nil {
			return row, err
		}
	}
	if err := s.commit(ctx, dirs); err != nil {
		return row, err
	}
	after, err := s.work(ctx)
	for i := range after {
		row.PerFile = append(row.PerFile, after[i].since(before[i], float64(row.Files)))
	}
	return row, err
}

func (o *mdtsOptions) confine(ctx context.Context, r *mdtsReport) (err error) {
	counts := []int{1, 2, 4}
	arms := confinedArms()
	r.Machine, err = o.withSpread(ctx, deployment{mdsEnv: []string{"GOMAXPROCS=1"}}, counts, func(systems []*spreadSystem) (err error) {
		for _, s := range systems {
			for _, p := range s.mdses {
				g, failure := newCPUGroup(p)
				if failure != nil {
					return failure
				}
				defer func() { err = errors.Join(err, g.remove()) }()
				s.groups = append(s.groups, g)
			}
		}
		order := shuffled(len(arms), rand.New(rand.NewPCG(rand.Uint64(), 0)))
		return schedule{order: order, while: upTo(o.rounds)}.run(func(_, arm int) error {
			a := arms[arm]
			slice, err := o.confinedSlice(ctx, systems[slices.Index(counts, a.MDTs)], a)
			a.Slices = append(a.Slices, slice)
			return err
		})
	})
	r.Confined = rated(arms)
	return err
}

// confinedSlice runs an arm once. The quota holds only meanwhile, so that no system has work left when another is measured.
func (o *mdtsOptions) confinedSlice(ctx context.Context, s *spreadSystem, a *confinedArm) (slice confinedSlice, err error) {
	dirs, err := s.makeDirs(ctx, a.Where)
	if err == nil && a.Renames {
		_, err = s.onFiles(ctx, dirs, func(step int) bool { return step == 0 }, createCall)
	}
	if err = errors.Join(err, s.setQuota(time.Duration(a.Shares)*o.quota)); err != nil {
		return slice, err
	}
	before, err := s.sample()
	if err != nil {
		return slice, err
	}
	more := func(int) bool { return time.Since(before.at) < o.slice }
	var done int64
	if a.Renames {
		done, err = s.moveAcross(ctx, dirs, more)
	} else {
		done, err = s.onFiles(ctx, dirs, more, createCall)
	}
	after, noSample := s.sample()
	if err = errors.Join(err, noSample, s.setQuota(0)); err != nil {
		return slice, err
	}
	elapsed := after.at.Sub(before.at)
	slice = confinedSlice{Rate: float64(done) / elapsed.Seconds(), Throttled: 1, Idle: float64(after.idle-before.idle) / float64(max(after.all-before.all, 1))}
	for mdt := range s.groups {
		if a.Where != allOnMDTOne || mdt == 1 {
			slice.Throttled = min(slice.Throttled, float64(after.throttled[mdt]-before.throttled[mdt])/float64(elapsed/cpuPeriod))
		}
	}
	return slice, s.commit(ctx, dirs)
}

func (s *spreadSystem) setQuota(quota time.Duration) (err error) {
	for _, g := range s.groups {
		err = errors.Join(err, g.setQuota(quota))
	}
	return err
}

// loadSample is the counters by which a slice is judged.
type loadSample struct {
	at        time.Time
	idle, all int64
	throttled []int64
}

func (s *spreadSystem) sample() (now loadSample, err error) {
	now.at = time.Now()
	now.idle, now.all, err = hostTicks()
	for _, g := range s.groups {
		periods, failure := g.throttledPeriods()
		now.throttled = append(now.throttled, periods)
		err = errors.Join(err, failure)
	}
	return now, err
}

func (o *mdtsOptions) capacity(ctx context.Context, r *mdtsReport) error {
	for _, mdts := range []int{1, 4} {
		files, err := o.fill(ctx, r, mdts)
		if err != nil {
			return err
		}
		r.Capacity = append(r.Capacity, capacityRow{MDTs: mdts, DiskBytes: o.diskBytes, Files: files})
	}
	return nil
}

// fill counts the files that fit before the first create fails for lack of space.
func (o *mdtsOptions) fill(ctx context.Context, r *mdtsReport, mdts int) (files int64, err error) {
	base, err := makeBase(o.dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(base)) }()
	d := deployment{mdtDisks: base}
	for mdt := range mdts {
		disk := filepath.Dir(d.mdtDir("", mdt))
		if err := errors.Join(os.Mkdir(disk, 0o700), unix.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", o.diskBytes))); err != nil {
			return 0, fmt.Errorf("bench: a disk in memory on %s: %w", disk, err)
		}
		defer unmount(disk)
	}
	r.Machine, err = o.withSpread(ctx, d, []int{mdts}, func(systems []*spreadSystem) error {
		dirs, err := systems[0].makeDirs(ctx, ownDirs)
		if err != nil {
			return err
		}
		files, err = systems[0].onFiles(ctx, dirs, func(int) bool { return true }, createCall)
		if status.Of(err) == status.NoSpace {
			return nil
		}
		return err
	})
	return files, err
}
