package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/param"
)

// The arms of the experiment: what runs in a slice.
const (
	armBase       = "base"
	armOff        = "COS=0"
	armOn         = "COS=1"
	armSharedBase = "shared, COS=0"
	armShared     = "shared, COS=1"
)

// arm is one way to run a slice.
type arm struct {
	name   string
	level  string // of commit_on_sharing
	shared bool   // each thread changes what the other one made
}

// cosArms are the arms in the order of the report, with or without those in which the threads share. base and COS=0 are one
// configuration: what lies between them is the noise of the machine.
func cosArms(shared bool) []arm {
	all := []arm{{armBase, "0", false}, {armOff, "0", false}, {armOn, "1", false}, {armSharedBase, "0", true}, {armShared, "1", true}}
	if !shared {
		return all[:3]
	}
	return all
}

// What commit on share may cost clients that do not share.
const (
	cosSlices   = 40 // of each arm, at least, for a verdict
	cosEstimate = 0.99
	cosLow      = 0.97
)

// cosOptions are the flags of `strake bench cos`.
type cosOptions struct {
	dir    string
	slices int
	slice  time.Duration
	seed   uint64
	shared bool
	output
}

func newCOS() *cobra.Command {
	o := cosOptions{}
	cmd := &cobra.Command{
		Use:   "cos",
		Short: "Measure what commit on share costs",
		Long: `Starts strake as one MDS, two OSS and two clients (TCP on loopback). Two threads, one on each mount, create files for a
fixed time, each in a fresh directory of its own. While they do, three arms take turns in pieces of 25 ms, in random order: base
(commit_on_sharing=0), COS=0 (the same once more, which shows the noise) and COS=1. A slice is all pieces of one arm in one run.
Then, in runs of their own, the same while each thread also changes the mode of the files that the other one has made, with
commit on share off and on. An operation is a create or a change.

Prints for each arm the median rate, the CPU time of the servers for an operation, the commits that sharing forced, and the ratio
of the medians to its base with 95 % limits (bootstrap over the turns). COS=1 holds when its estimate is at least 0.99 and its
lower limit at least 0.97, from 40 slices of each arm on.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := atLeast1(map[string]int64{"slices": int64(o.slices), "slice": int64(o.slice / time.Millisecond)})
			if err != nil {
				return err
			}
			return o.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "", "directory on the disk to measure (default: a new one in the temporary directory)")
	f.IntVar(&o.slices, "slices", cosSlices, "slices of each arm")
	f.Var(units.NewDurationFlag(&o.slice, 3*time.Second), "slice", "length of a slice")
	f.Uint64Var(&o.seed, "seed", 1, "seed of the bootstrap and of the order of the slices")
	f.BoolVar(&o.shared, "shared", true, "measure also what it costs where the threads share")
	f.BoolVar(&o.check, "check", false, "exit status 1 when COS=1 does not hold")
	f.BoolVar(&o.json, "json", false, "print JSON instead of a table")
	return cmd
}

// run starts the system, runs the slices, stops it and prints the report. It blocks until done.
func (o cosOptions) run(ctx context.Context, out io.Writer) error {
	var found cosSamples
	machine, err := trial{dir: o.dir, clients: 2, clientFlags: singleRequests()}.run(ctx, func(s *system) (err error) {
		found, err = o.measure(ctx, s)
		return err
	})
	if err != nil {
		return err
	}
	r := found.report(o)
	r.Machine = machine
	return o.publish(out, r, r.print, missedIf(r.Verdict != verdictHolds, "commit on share: %s", r.Verdict))
}

// measure runs all slices: a turn has one of each arm, in random order.
func (o cosOptions) measure(ctx context.Context, s *system) (cosSamples, error) {
	p, err := paramsOf(ctx, s.list[0].cmd.Process.Pid)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	found, arms := cosSamples{}, cosArms(o.shared)
	random := rand.New(rand.NewPCG(o.seed, 0))
	// Those that share nothing take turns within one run of work. What sharing costs would reach from one into the other.
	groups := [][]arm{arms[:3]}
	for i := range arms[3:] {
		groups = append(groups, arms[3+i:4+i])
	}
	warm, err := newCOSSlice(s.mnts, min(o.slice, time.Second), false)
	if err == nil {
		_, err = warm.run(ctx) // sequences, objects made ahead, maps that grow
	}
	if err != nil {
		return nil, err
	}
	rounds := schedule{order: shuffled(len(groups), random), while: upTo(o.slices)}
	rounds.before = func() error { return dropLocks(ctx, s.list[3:]) }
	return found, rounds.run(func(round, group int) error {
		if err := o.turn(ctx, s, p, groups[group], random, found); err != nil {
			return fmt.Errorf("slice %d of %s: %w", round, groups[group][0].name, err)
		}
		return nil
	})
}

// turn runs a slice of each arm, all in one run of work.
func (o cosOptions) turn(ctx context.Context, s *system, p *param.Process, arms []arm, random *rand.Rand, found cosSamples) error {
	work, err := newCOSSlice(s.mnts, forever, arms[0].shared)
	if err != nil {
		return err
	}
	forced, err := countOf(p, "async_commit_count")
	if err != nil {
		return err
	}
	t := turns{ways: len(arms), length: o.slice, random: random,
		to:   func(w int) error { return switchSharing(p, arms, w) },
		look: meter(work.done, s.list[:3]), // the MDS and two OSS
	}
	sums, err := t.during(ctx, func() error { _, err := work.run(ctx); return err }, work.end)
	if err != nil {
		return err
	}
	now, err := countOf(p, "async_commit_count")
	if err != nil {
		return err
	}
	if !arms[0].shared && now != forced {
		return fmt.Errorf("bench: %d commits were forced between threads that share nothing: %w", now-forced, errShares)
	}
	for i, a := range arms {
		found[a.name] = append(found[a.name], cosSample{rate: sums[i].rate(), cpu: sums[i].cpuPerOp(), forced: float64(now-forced) / sums[i].elapsed.Seconds()})
	}
	return nil
}

// switchSharing lets one of the arms that take turns begin. Raising the level commits, and what follows a commit, such as clients that let go of their
// requests, would be charged to that one arm: so every piece begins by the same three steps.
func switchSharing(p *param.Process, arms []arm, way int) error {
	levels := []string{"0", "1", arms[way].level}
	if len(arms) == 1 {
		levels = levels[2:]
	}
	for _, level := range levels {
		if err := setParam(p, "mdt.*.commit_on_sharing", level); err != nil {
			return err
		}
	}
	return nil
}

// errShares says that what was measured is not what the report would say.
var errShares = errors.New("the threads depend on each other")
