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
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/param"
)

// way is how an MDT charges inodes: a value of its parameter quota_accounting.
type way string

// The ways that take turns.
const (
	quotaOff     way = "off"  // neither accounting nor limits
	quotaOn      way = "on"   // as everywhere
	quotaControl way = "lock" // all ids behind one lock
)

// quotaWays are all of them.
var quotaWays = [...]way{quotaOff, quotaOn, quotaControl}

// quotaThreads are the numbers of threads in the report.
var quotaThreads = [...]int{1, 2, 4, 8, 16}

// What quota may cost, and how well that has to be known.
const (
	quotaBar   = 0.98
	quotaWidth = 0.01 // of the limits to both sides of a ratio
	// quotaRounds is how many there are at least: limits from fewer are narrow by chance.
	quotaRounds = 12
)

// quotaOptions are the flags of `strake bench quota`.
type quotaOptions struct {
	dir     string
	minutes float64
	slice   time.Duration
	dbench  int
	seed    uint64
	output
}

func newQuota() *cobra.Command {
	o := quotaOptions{}
	cmd := &cobra.Command{
		Use:   "quota [DIR]",
		Short: "Measure what accounting and limits cost creates and unlinks",
		Long: `Starts strake as one MDS, two OSS and one client (TCP on loopback) in DIR, an empty directory (default: a new one in the temporary
directory). 1, 2, 4, 8 and 16 threads of an ordinary user, whose limits are far above its use, create files for a fixed time and
then unlink them, each in a fresh directory of its own. While they do, three ways take turns in pieces of 25 ms, in random order: off
(neither accounting nor limits), on (as everywhere) and control (one lock for all ids). A slice is all pieces of one way in one run.
Rounds go on until the 95 % limits (bootstrap over the rounds) of every point are within 1 % of it, or --minutes have passed.

Prints for each point the median of the rounds' ratios on/off, and the same of the MDS's CPU time for an operation. The bar is 0.98 at every point. Below that, the accountant alone.

--dbench N runs Debian's dbench besides (8 processes, 30 seconds), N times without accounting and limits and N times with them.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				o.dir = args[0]
			}
			if err := o.valid(); err != nil {
				return err
			}
			return o.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.Float64Var(&o.minutes, "minutes", 15, "end after the round in which so much time has passed")
	f.Var(units.NewDurationFlag(&o.slice, 750*time.Millisecond), "slice", "length of a slice")
	f.IntVar(&o.dbench, "dbench", 0, "pairs of runs of dbench")
	f.Uint64Var(&o.seed, "seed", 1, "seed of the bootstrap and of the order of the slices")
	f.BoolVar(&o.check, "check", false, "exit status 1 when a ratio is below the bar")
	f.BoolVar(&o.json, "json", false, "print JSON instead of a table")
	return cmd
}

// errNotEmpty is a folder that holds something already.
var errNotEmpty = errors.New("the folder is not empty")

// valid checks what can be checked before anything starts.
func (o quotaOptions) valid() error {
	if err := atLeast1(map[string]int64{"slice": int64(o.slice / time.Millisecond)}); err != nil {
		return err
	}
	if o.minutes < 0 || o.dbench < 0 {
		return errors.New("bench: --minutes and --dbench are at least 0")
	}
	if o.dbench > 0 {
		if _, err := exec.LookPath("dbench"); err != nil {
			return fmt.Errorf("bench: --dbench needs the program dbench (Debian's package of that name): %w", err)
		}
	}
	if o.dir == "" {
		return nil
	}
	return mustBeEmpty(o.dir)
}

func mustBeEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	if len(entries) > 0 {
		return fmt.Errorf("bench: %s: %w", dir, errNotEmpty)
	}
	return nil
}

// run starts the system, runs the rounds, stops it and prints the report. It blocks until done.
func (o quotaOptions) run(ctx context.Context, out io.Writer) error {
	found := quotaSamples{}
	var pairs []dbenchPair
	setUp := trial{dir: o.dir, clients: 1, flags: []string{"--quota-accounting=switch"}, clientFlags: singleRequests()}
	machine, err := setUp.run(ctx, func(s *system) error {
		f, err := newQuotaField(s)
		if err != nil {
			return err
		}
		defer f.top.Close()
		if err := o.rounds(ctx, f, found); err != nil {
			return err
		}
		pairs, err = o.dbenches(ctx, f)
		return err
	})
	if err != nil {
		return err
	}
	r := found.report(o)
	r.Machine, r.Accountant, r.Dbench = machine, accountants(), dbenchReportOf(pairs, o.seed)
	missed := missedIf(r.Worst < quotaBar, "quota: the worst ratio is %.3f, the bar %.2f", r.Worst, quotaBar)
	return o.publish(out, r, r.print, missed)
}

// rounds measures every point in every way, again and again, until all are known well enough or the time is over.
func (o quotaOptions) rounds(ctx context.Context, f *quotaField, found quotaSamples) error {
	if err := f.limit(ctx, true); err != nil {
		return err
	}
	f.random = rand.New(rand.NewPCG(o.seed, 0))
	threads := quotaThreads
	warm := quotaSamples{} // Sequences, objects made ahead, maps that grow.
	if err := f.round(ctx, threads[len(threads)-1], o.slice, warm); err != nil {
		return err
	}
	began := time.Now()
	needsMore := func(done int) bool {
		hasTime := time.Since(began).Minutes() < o.minutes
		return done == 0 || (hasTime && !found.settled(done, o.seed))
	}
	err := schedule{order: shuffled(len(threads), f.random), while: needsMore}.run(func(round, point int) error {
		if err := f.round(ctx, threads[point], o.slice, found); err != nil {
			return fmt.Errorf("round %d, %d threads: %w", round, threads[point], err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return f.even(ctx)
}

// quotaField is the system that the ways take turns on.
type quotaField struct {
	s      *system
	top    *os.File // a folder of the file system that the ordinary user may change
	slices int
	random *rand.Rand
}

func newQuotaField(s *system) (*quotaField, error) {
	dir := filepath.Join(s.mnts[0], "quota")
	err := os.Mkdir(dir, 0o777)
	if err == nil {
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	top, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	return &quotaField{s: s, top: top}, nil
}

// servers are the system's: the MDS and two OSS.
func (f *quotaField) servers() []*process { return f.s.list[:3] }

// closed waits until the MDT has heard that nothing is open that was removed: such an inode is charged as long.
func (f *quotaField) closed(ctx context.Context, mds *param.Process) error {
	var bad error
	err := await(ctx, "removed files to be closed", f.s.list, func() bool {
		left, err := sumOf(mds, "mdt.*.orphans")
		bad = err
		return err != nil || left == 0
	})
	return errors.Join(err, bad)
}

// turn lets all servers charge in one way, once all that was done before is over.
func (f *quotaField) turn(ctx context.Context, w way) error {
	err := f.servers()[0].ask(ctx, func(p *param.Process) error {
		if err := f.closed(ctx, p); err != nil {
			return err
		}
		return setParam(p, "mdt.*.quota_accounting", string(w))
	})
	if w == quotaControl {
		w = quotaOn // An OST has nothing to do with creates and unlinks of empty files.
	}
	if err != nil {
		return err
	}
	return setOnAll(ctx, f.servers()[1:], "obdfilter.*.quota_accounting", string(w))
}

// limit sets limits far above what the ordinary user and its group will use, or takes them away.
func (f *quotaField) limit(ctx context.Context, on bool) error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	limits := []string{"-b", "0", "-B", "0", "-i", "0", "-I", "0"}
	if on {
		limits = []string{"-b", "100T", "-B", "200T", "-i", "1000000000", "-I", "2000000000"}
	}
	for _, kind := range []string{"-u", "-g"} {
		args := slices.Concat([]string{"lfs", "setquota", kind, strconv.Itoa(ordinary)}, limits, []string{f.s.mnts[0]})
		if out, err := exec.CommandContext(ctx, binary, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("bench: strake %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
		}
	}
	return nil
}

// round lets threads create files, and then unlink them, while the ways take turns, each for length.
func (f *quotaField) round(ctx context.Context, threads int, length time.Duration, found quotaSamples) (err error) {
	f.slices++
	c, err := newCrew(int(f.top.Fd()), threads, fmt.Sprintf("s%d", f.slices))
	defer func() { err = errors.Join(err, c.leave()) }()
	if err != nil {
		return err
	}
	made, err := f.measure(ctx, c, length, c.create)
	if err != nil {
		return err
	}
	var gone []piece
	for spare := made[0].count / int64(threads); ; spare = 4*spare + 100 { // Unlinks may be faster.
		if err := c.level(ctx, spare); err != nil {
			return err
		}
		gone, err = f.measure(ctx, c, length, c.unlink)
		if err == nil {
			break
		}
		if !errors.Is(err, errNoTurns) || spare > 100_000 {
			return err
		}
	}
	for i, w := range quotaWays {
		found.add(quotaPoint{opCreate, threads}, w, quotaSample{made[i].rate(), made[i].cpuPerOp()})
		found.add(quotaPoint{opUnlink, threads}, w, quotaSample{gone[i].rate(), gone[i].cpuPerOp()})
	}
	return nil
}

// forever is longer than any measurement.
const forever = 24 * time.Hour

// measure lets a crew work until every way of quotaWays has had length, in turns.
func (f *quotaField) measure(ctx context.Context, c *crew, length time.Duration, work func(context.Context, time.Duration) (Rate, error)) (sums []piece, err error) {
	if err := f.commit(); err != nil {
		return nil, err
	}
	err = f.servers()[0].ask(ctx, func(mds *param.Process) error {
		t := turns{ways: len(quotaWays), length: length, random: f.random,
			to:   func(w int) error { return setParam(mds, "mdt.*.quota_accounting", string(quotaWays[w])) },
			look: meter(c.done, f.servers()[:1]),
		}
		var err error
		sums, err = t.during(ctx, func() error { _, err := work(ctx, forever); return err }, c.end)
		c.over.Store(false)              // The work may have ended before it was told to.
		return errors.Join(err, t.to(1)) // As everywhere.
	})
	return sums, err
}

// commit puts on the MDT's disk all that was done before: fsync(2) of a folder waits for the newest change of that folder, which is made here.
func (f *quotaField) commit() error {
	if err := errors.Join(f.top.Chmod(0o777), f.top.Sync()); err != nil {
		return fmt.Errorf("bench: commit: %w", err)
	}
	return nil
}

// errUneven says that what was measured is not what the report would say.
var errUneven = errors.New("the books are not what the files are")

// even lets the MDT count anew what was made and removed while accounting was switched all the time, and checks that its books are right
// afterwards.
func (f *quotaField) even(ctx context.Context) error {
	err := f.servers()[0].ask(ctx, func(p *param.Process) error {
		err := errors.Join(f.closed(ctx, p), f.commit()) // What is counted is on disk.
		if err == nil {
			err = errors.Join(setParam(p, "osd-strake.*.quota_slave.recount", "1"), f.commit())
		}
		if err != nil {
			return err
		}
		nodes, err := p.Get("osd-strake.*.quota_slave.check", false)
		if err == nil && len(nodes) == 0 {
			err = errNoParam
		}
		for _, n := range nodes {
			if err == nil && strings.TrimSpace(n.Text) != "no drift" {
				err = fmt.Errorf("%w: %s", errUneven, n.Text)
			}
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("bench: quota: %w", err)
	}
	return nil
}
