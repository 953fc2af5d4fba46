package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/param"
)

// faultInjection is the flag that gives a process the parameter collecting.
const faultInjection = "--fault-injection"

// collectingArms are the values of that parameter. What lies between the first two is the noise of the machine.
var collectingArms = [...]string{"off", "off", "on"}

// collectingOptions are the flags of `strake bench collecting`.
type collectingOptions struct {
	dir    string
	slices int
	slice  time.Duration
	seed   uint64
	check  bool
}

// collectingSlice is what each arm did in one run of work.
type collectingSlice []piece

func newCollecting() *cobra.Command {
	o := collectingOptions{}
	cmd := &cobra.Command{
		Use:   "collecting",
		Short: "Measure what collecting the dashboard's figures costs",
		Long: `Starts strake as one MDS, two OSS and two clients (TCP on loopback). A thread on each mount creates files. While they do, three
arms take turns in all five processes, in pieces of 25 ms and in random order: collecting off, off once more (the noise), and on.
Off means that no time or size of a request is recorded, the host is not sampled, no report goes to the MGS and no history is
kept. Plain counters and readings of the clock stay.

Prints for each arm the rate and the CPU time of all processes for a create, and their ratios to the first arm with 95 % limits.
These are means: a median would hide work that is done every few seconds. On holds when its estimate is at least 0.99 and its
lower limit at least 0.97, from 40 slices on.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := atLeast1(map[string]int64{"slices": int64(o.slices), "slice": o.slice.Milliseconds()}); err != nil {
				return err
			}
			return o.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "", "directory on the disk to measure (default: a new one in the temporary directory)")
	f.IntVar(&o.slices, "slices", cosSlices, "slices of each arm")
	f.Var(units.NewDurationFlag(&o.slice, 1200*time.Millisecond), "slice", "length of a slice")
	f.Uint64Var(&o.seed, "seed", 1, "seed of the bootstrap and of the order of the pieces")
	f.BoolVar(&o.check, "check", false, "exit status 1 when on does not hold")
	return cmd
}

// run starts the system, runs the slices, stops it and prints the report. It blocks until done.
func (o collectingOptions) run(ctx context.Context, out io.Writer) error {
	found := make([]collectingSlice, 1+o.slices)
	random := rand.New(rand.NewPCG(o.seed, 0))
	machine, err := trial{dir: o.dir, clients: 2, flags: []string{faultInjection}}.run(ctx, func(s *system) error {
		return schedule{order: rotating(1), while: upTo(len(found))}.run(func(round, _ int) (err error) {
			found[round], err = o.turn(ctx, s, random) // The arms take turns within it.
			return err
		})
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(out, machine)
	return o.report(out, found[1:]) // the first one has warmed up
}

// turn runs a slice of each arm, all in one run of work.
func (o collectingOptions) turn(ctx context.Context, s *system, random *rand.Rand) (collectingSlice, error) {
	if err := dropLocks(ctx, s.list[3:]); err != nil {
		return nil, err
	}
	work, err := newCOSSlice(s.mnts, forever, false)
	if err != nil {
		return nil, err
	}
	var all []*param.Process
	for _, process := range s.list {
		p, err := paramsOf(ctx, process.cmd.Process.Pid)
		if err != nil {
			return nil, err
		}
		defer p.Close()
		all = append(all, p)
	}
	t := turns{ways: len(collectingArms), length: o.slice, random: random,
		to: func(arm int) (err error) {
			for _, p := range all {
				err = errors.Join(err, setParam(p, "collecting", collectingArms[arm]))
			}
			return err
		},
		look: meter(work.done, s.list),
	}
	return t.during(ctx, func() error { _, err := work.run(ctx); return err }, work.end)
}

// report writes one line per arm and the verdict.
func (o collectingOptions) report(w io.Writer, found []collectingSlice) error {
	row := func(arm int, figure func(piece) float64) []float64 {
		return mapSamples(found, func(s collectingSlice) float64 { return figure(s[arm]) })
	}
	fmt.Fprintf(w, "1 MDT, 2 OSTs, two clients, a thread on each; %d slices of %v in random turns, means, ratios with 95 %% limits (seed %d)\n", len(found), o.slice, o.seed)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "collecting\top/s\tratio\tlimits\tCPU/op\tratio\tlimits\t")
	var ratio interval
	for arm, name := range collectingArms {
		rates, cpu := row(arm, piece.rate), row(arm, piece.cpuPerOp)
		ratio = ratioOf(mean, rates, row(0, piece.rate), o.seed)
		cost := ratioOf(mean, cpu, row(0, piece.cpuPerOp), o.seed)
		fmt.Fprintf(t, "%s\t%s\t%s\t%.1f µs\t%s\t\n", name, number(mean(rates)), ratio.text(), mean(cpu)*1e6, cost.text())
	}
	if err := t.Flush(); err != nil {
		return err
	}
	verdict := verdictOf(len(found), ratio)
	_, err := fmt.Fprintf(w, "on beside off, estimate at least %.2f and lower limit at least %.2f: %s\n", cosEstimate, cosLow, verdict)
	if err == nil && o.check && verdict != verdictHolds {
		err = fmt.Errorf("bench: collecting: %s", verdict)
	}
	return err
}

func mean(v []float64) (m float64) {
	for _, x := range v {
		m += x / float64(len(v))
	}
	return m
}
