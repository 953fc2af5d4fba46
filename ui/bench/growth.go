package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/bench/load"
	"github.com/strakefs/strake/ui/terminal"
)

// growthOptions are the flags of `strake bench growth`.
type growthOptions struct {
	dir                      string
	files, few, folder, walk int
	slices, list             int
	slice                    time.Duration
	own                      bool
	output
}

func newGrowth() *cobra.Command {
	var o growthOptions
	cmd := &cobra.Command{
		Use:   "growth",
		Short: "Measure whether operations get slower as directories and file systems grow",
		Long: `Starts two file systems, each one MDS, two OSS and a mount. Simulated clients fill one with 10,000 files and the other with 5 million,
1 million of them in one directory. One thread then works through the two mounts in turn:

  stat       of random files that the client has not cached (statahead off): among many at least 0.8 of the rate among few
  du, find   over 1 million files: at least 0.8 of the files per second over a tenth of them, both more than the client may cache
  create     in the large directory: at least 0.9 of the rate in an empty one

Prints rates, ratios with 95 % limits, the servers' CPU time, and the MDS's memory per inode and lock. It takes about a quarter of an hour, and 3 GiB of disk and of memory.

With --list N it does something else: it makes N empty files in one directory, restarts all processes, and times a cold "ls -l". The rate
must be at least 0.7 of that for a tenth of the files. Ten million files take 4 GiB of disk, and ls takes 3 GiB of memory to sort them.`,
		Example: `  strake bench growth --tls --check
  strake bench growth --tls --list 10000000`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.list > 0 {
				return o.runListings(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			err := atLeast1(map[string]int64{"few": int64(o.few), "folder": int64(o.folder), "slices": int64(o.slices), "slice": o.slice.Milliseconds()})
			if err != nil {
				return err
			}
			if o.walk < 10*o.few || o.files < o.folder+o.walk {
				return errors.New("bench: --walk is at least ten times --few, and --files at least --folder and --walk together")
			}
			return o.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "", "directory on the disk to measure (default: a new one in the temporary directory)")
	f.IntVar(&o.files, "files", 5_000_000, "files of the large file system")
	f.IntVar(&o.few, "few", 10_000, "files of the small file system, and of each ordinary directory")
	f.IntVar(&o.folder, "folder", 1_000_000, "files of the large directory")
	f.IntVar(&o.walk, "walk", 1_000_000, "files that du and find go through")
	f.IntVar(&o.slices, "slices", 40, "slices of creates and of find on each side; of stats there are four times as many")
	f.Var(units.NewDurationFlag(&o.slice, 3*time.Second), "slice", "time of a slice of creates")
	f.Var(countFlag(&o.list, 0, 10, batchedMax), "list", "only time a cold ls -l of so many files in one directory, and of a tenth of them")
	f.BoolVar(&o.own, "own", false, "the mount itself makes and fills the directories that it creates in, and so knows which names are free (slower)")
	f.BoolVar(&o.check, "check", false, "exit status 1 when a bar is missed")
	f.BoolVar(&o.json, "json", false, "print JSON instead of a table")
	for _, other := range []string{"files", "few", "folder", "walk", "slices", "slice", "own"} {
		cmd.MarkFlagsMutuallyExclusive("list", other)
	}
	return cmd
}

// growthRun is `strake bench growth` at work.
type growthRun struct {
	growthOptions
	now          doing
	small, large growthSide
	found        growthReport
}

// growthSide is one of the two file systems.
type growthSide struct {
	*system
	client  *simClient
	folders int // ordinary ones: d0, d1, …
	inLarge int // files in largeFolder
}

const largeFolder = "large"

func ordinaryFolder(index int) string { return "d" + strconv.Itoa(index) }

func (o growthOptions) run(ctx context.Context, out, errs io.Writer) (err error) {
	r := &growthRun{growthOptions: o, small: growthSide{folders: 1}, large: growthSide{folders: (o.files - o.folder) / o.few, inLarge: o.folder}}
	r.found = growthReport{Experiment: "growth", Own: o.own}
	end := terminal.NewLine(out, errs).Show(r.now.text)
	err = r.with(ctx, &r.small, func() error { return r.with(ctx, &r.large, func() error { return r.measure(ctx) }) })
	if end(); err != nil {
		return err
	}
	var missed error
	for _, row := range r.found.Rows {
		missed = errors.Join(missed, missedIf(!row.Holds, "below the bar: %s", row.Workload))
	}
	return o.publish(out, r.found, textOf(r.found), missed)
}

// with starts and fills a side for as long as work runs.
func (r *growthRun) with(ctx context.Context, side *growthSide, work func() error) (err error) {
	r.found.Machine, err = withSimClient(ctx, trial{dir: r.dir, clients: 1}, func(s *system, c *simClient) error {
		side.system, side.client = s, c
		if err := r.fill(ctx, side); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
		return work()
	})
	return err
}

func (r *growthRun) size(s *growthSide) int { return s.folders*r.few + s.inLarge }

func (r *growthRun) fill(ctx context.Context, s *growthSide) (err error) {
	r.now.begin("making %d files", r.size(s))
	for i := range s.folders {
		if _, err := s.client.fill(ctx, ordinaryFolder(i), r.few, &r.now.count); err != nil {
			return err
		}
	}
	if r.own {
		err = os.Mkdir(filepath.Join(s.mnts[0], largeFolder), 0o755)
		for i := 0; err == nil && i < s.inLarge; i++ {
			err = s.create(ctx, largeFolder, i)
			r.now.count.Add(1)
		}
	} else {
		_, err = s.client.fill(ctx, largeFolder, s.inLarge, &r.now.count)
	}
	return errors.Join(err, s.client.commit(ctx))
}

func (s *growthSide) create(ctx context.Context, folder string, index int) error {
	return errors.Join(ctx.Err(), load.CreateEmpty(filepath.Join(s.mnts[0], folder, simName(index))))
}

const (
	// duRounds is how often du runs at most: over a million files it takes a minute, which is steady. find takes three seconds, and runs for each slice.
	duRounds = 3
	// statSlices is how many slices of stats there are for one of creates: they end with the files of the small side.
	statSlices = 4
	// walkedPerMiB is for how many files of the shorter walk the client may cache a MiB, which holds 700.
	walkedPerMiB = 4000
)

// keepCached keeps the database of an MDS in the host's memory until release is called. Some hosts page out what was not used for a minute, however
// much memory is free: the large side would be measured cold, and the small one warm.
func keepCached(mds *process) (release func(), err error) {
	f, err := os.Open(filepath.Join(mds.cmd.Args[slices.Index(mds.cmd.Args, "--data")+1], "meta.db"))
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	b, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_LOCKED)
	if err != nil {
		return nil, fmt.Errorf("bench: keep %s in memory: %w", f.Name(), err)
	}
	return func() { _ = unix.Munmap(b) }, nil // It fails for a bad address only.
}

func (r *growthRun) measure(ctx context.Context) (err error) {
	sides, folders := [2]*growthSide{&r.small, &r.large}, [2]int{r.walk / r.few / 10, r.walk / r.few}
	for i, s := range sides {
		f, err := footprintOf(ctx, s.list[:1])
		if err != nil {
			return err
		}
		r.found.MDS[i] = growthMemory{r.size(s), f.heapBytes, f.databaseBytes}
		release, err := keepCached(s.list[0])
		if err != nil {
			return err
		}
		defer release()
	}
	// Creates come first: the others make the mount forget what it knows.
	err = r.compare(growthRow{Workload: "create", Bar: 0.9, Files: [2]int{0, r.folder}}, r.slices, func(side, round int) (piece, error) {
		return r.creates(ctx, side == 1, round)
	})
	if r.found.FolderFiles = r.large.inLarge; err != nil {
		return err
	}
	r.large.inLarge = r.folder
	err = r.compare(growthRow{Workload: "stat", Bar: 0.8, Files: [2]int{r.few, r.size(&r.large)}}, statSlices*r.slices, func(side, _ int) (piece, error) {
		return r.stats(ctx, sides[side])
	})
	if err != nil {
		return err
	}
	for _, tool := range []string{"du", "find"} {
		rounds := map[string]int{"du": min(r.slices, duRounds), "find": r.slices}[tool]
		row := growthRow{Workload: tool, Bar: 0.8, Files: [2]int{folders[0] * r.few, folders[1] * r.few}}
		if err := r.compare(row, rounds, func(side, _ int) (piece, error) { return r.walkWith(ctx, tool, folders[side]) }); err != nil {
			return err
		}
	}
	r.now.begin("weighing inodes and locks")
	r.found.Units, err = measureUnits(ctx, r.dir, 10*r.few)
	return err
}

// compare runs slices of the small side (0) and the large one (1) in turn, and adds the row to the report.
func (r *growthRun) compare(row growthRow, rounds int, slice func(side, round int) (piece, error)) error {
	err := schedule{order: rotating(2), while: upTo(rounds)}.run(func(round, side int) error {
		r.now.begin("%s: slice %d of %d", row.Workload, round+1, rounds)
		p, err := slice(side, round)
		row.Rates[side] = append(row.Rates[side], p.rate())
		row.CPU[side] = append(row.CPU[side], 1e6*p.cpuPerOp())
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", row.Workload, err)
	}
	row.judge()
	r.found.Rows = append(r.found.Rows, row)
	return nil
}

// timed measures work, which says how many operations it did.
func (s *growthSide) timed(work func() (int, error)) (piece, error) {
	before, err := cpuOf(s.list[:3])
	if err != nil {
		return piece{}, err
	}
	began := time.Now()
	n, err := work()
	elapsed := time.Since(began)
	after, failed := cpuOf(s.list[:3])
	return piece{count: int64(n), elapsed: elapsed, cpu: after - before}, errors.Join(err, failed)
}

// leadIn is how long creates run before they count: the MDT's commit interval. Until it is over they have no commit beside them.
const leadIn = 500 * time.Millisecond

// creates is a slice in the large folder, or in a new one beside it.
func (r *growthRun) creates(ctx context.Context, large bool, round int) (p piece, err error) {
	s, folder, next := &r.large, "empty"+strconv.Itoa(round), new(int)
	switch {
	case large:
		folder, next = largeFolder, &s.inLarge
	case r.own:
		err = os.Mkdir(filepath.Join(s.mnts[0], folder), 0o755)
	default:
		_, err = s.client.mkdir(ctx, fid.Root, folder)
	}
	for _, length := range []time.Duration{min(leadIn, r.slice), r.slice} {
		if err != nil {
			return p, err
		}
		p, err = s.timed(func() (n int, err error) {
			for began := time.Now(); err == nil && (n == 0 || time.Since(began) < length); n++ {
				err = s.create(ctx, folder, *next)
				*next++
			}
			return n, err
		})
	}
	return p, errors.Join(err, s.client.commit(ctx))
}

// stats is a slice of stats of different random files, half as many as the small side has. The client knows their folders and nothing else.
func (r *growthRun) stats(ctx context.Context, s *growthSide) (piece, error) {
	// Statahead would fetch all of the small side, and the client's cache would answer.
	if err := errors.Join(setOnAll(ctx, s.list[3:], "llite.*.statahead_max", "0"), dropLocks(ctx, s.list[3:])); err != nil {
		return piece{}, err
	}
	paths := map[string]bool{}
	for len(paths) < (r.few+1)/2 {
		folder, i := largeFolder, rand.IntN(r.size(s))
		if k := i - s.inLarge; k >= 0 {
			folder, i = ordinaryFolder(k/r.few), k%r.few
		}
		if _, err := os.Stat(filepath.Join(s.mnts[0], folder)); err != nil {
			return piece{}, err
		}
		paths[filepath.Join(s.mnts[0], folder, simName(i))] = true
	}
	return s.timed(func() (int, error) {
		for path := range paths {
			if _, err := os.Stat(path); err != nil {
				return 0, err
			}
		}
		return len(paths), nil
	})
}

// walkWith runs du or find over so many ordinary folders of the large side, on a new mount. Both walks are longer than the client's cache:
// past that each file makes another one leave it, which is a step in the cost of a file, and no growth.
func (r *growthRun) walkWith(ctx context.Context, tool string, folders int) (piece, error) {
	if err := r.large.remount(); err != nil {
		return piece{}, err
	}
	if err := setOnAll(ctx, r.large.list[3:], "llite.*.max_cached_objects_mb", strconv.Itoa(min(max(r.walk/10/walkedPerMiB, 1), 256))); err != nil {
		return piece{}, err
	}
	cmd := exec.CommandContext(ctx, tool)
	for i := range folders {
		cmd.Args = append(cmd.Args, filepath.Join(r.large.mnts[0], ordinaryFolder(i)))
	}
	return r.large.timed(func() (int, error) { return folders * r.few, cmd.Run() })
}
