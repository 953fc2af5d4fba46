package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/internal/base/units"
	"github.com/strakefs/strake/ui/terminal"
)

// seed is one of the findings that the design rests on (docs/experiments.md), and the experiment that repeats it.
type seed struct {
	ticket, title string
	parts         int // of the time
	mounts        int
	measure       func(r *seedRun, ctx context.Context) error
}

// allSeeds are in the order in which they run. Time that one does not need goes to those after it.
func allSeeds() []seed {
	return []seed{
		{"LU-11164", "environments are reused", 8, 1, (*seedRun).envs},
		{"LU-7689", "a client's hash tables are small", 35, 0, (*seedRun).tables},
		{"LU-13239", "attributes are set at creation", 12, 1, (*seedRun).attributes},
		{"LU-3966", "quota has no global lock", 30, 1, (*seedRun).quota},
		{"COS", "commit on share is free where nothing is shared", 15, 2, (*seedRun).sharing},
	}
}

// What --full means.
const (
	fullFiles   = 1_000_000
	fullMinutes = 120
	fullListing = 10 // times the files
)

// seedRun is `strake bench seeds` at work.
type seedRun struct {
	pairing
	files      int
	writeSlice time.Duration
	only       string
	full       bool
	output

	// Of the experiment that runs:
	s     *system
	crowd *crowd
	found *seedReport
	probe time.Duration // for a profile of one arm
}

func newSeeds() *cobra.Command {
	r := new(seedRun)
	cmd := &cobra.Command{
		Use:   "seeds DIR",
		Short: "Repeat the five experiments that the design rests on",
		Long: `Runs the experiments of LU-11164 (environments), LU-7689 (hash size), LU-13239 (attributes at creation), LU-3966 (quota) and COS (commit
on share). Each starts its own servers and clients in DIR, an empty directory. They speak TLS unless --tls=false is given. It needs root.

Strake and a control, which does the same work the plain way, take turns in short slices on the same processes. Rounds go on until the 95 %
limits of every ratio are narrow, or the time is over. Counted quantities, such as allocations, puts, commits and bytes, have to meet their
bars. A ratio of rates fails only when both of its limits are below its bar, after 40 rounds or more. One that is below its bar when the
time is over is measured further before it fails.
A slice that changes the file system includes the commit of its changes, except where commit on share is compared.

Prints for each experiment the ticket's figures beside ours, the ratios with their limits, whether all of its conditions hold, and a verdict:
"reproduced" (the control loses, beyond the limits), "no cost found" or "inconclusive".`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, given := cmd.Context(), cmd.Flags().Changed
			if !given("tls") {
				ctx = context.WithValue(ctx, tlsKey{}, true)
			}
			if r.full && !given("files") {
				r.files = fullFiles
			}
			if r.full && !given("minutes") {
				r.minutes = fullMinutes
			}
			line := terminal.NewLine(cmd.OutOrStdout(), cmd.ErrOrStderr())
			defer line.Show(r.now.text)()
			return r.run(ctx, args[0], line.Over(cmd.OutOrStdout()))
		},
	}
	f := cmd.Flags()
	r.flags(f, 2)
	f.Var(units.NewDurationFlag(&r.writeSlice, writeSliceDefault), "write-slice", "how long an arm changes the file system before it waits for its commit; 0: for --slice, without waiting")
	f.IntVar(&r.files, "files", 40_000, "files in a directory that is listed, and locks in the resource table")
	f.BoolVar(&r.full, "full", false, "the tickets' sizes: 1 million files for 120 minutes, and listings of 10 million besides")
	f.StringVar(&r.only, "only", "", "run the experiment of this `TICKET` alone")
	f.BoolVar(&r.check, "check", false, "exit status 1 when an experiment does not hold")
	f.BoolVar(&r.json, "json", false, "print JSON instead of tables")
	return cmd
}

// chosen checks the command line and returns the experiments to run.
func (r *seedRun) chosen(dir string) ([]seed, error) {
	seeds := slices.DeleteFunc(allSeeds(), func(s seed) bool { return r.only != "" && !strings.EqualFold(s.ticket, r.only) })
	switch {
	case len(seeds) == 0:
		return nil, fmt.Errorf("bench: --only is LU-11164, LU-7689, LU-13239, LU-3966 or COS, not %q", r.only)
	case r.files < 2:
		return nil, errors.New("bench: --files is at least 2")
	case r.writeSlice < 0:
		return nil, errors.New("bench: --write-slice is at least 0")
	case os.Geteuid() != 0:
		return nil, errors.New("bench: seeds compares root with an ordinary user: run it as root")
	}
	return seeds, errors.Join(atLeast1(map[string]int64{"slice": r.slice.Milliseconds()}), mustBeEmpty(dir))
}

// run prints each experiment when it has ended, or JSON when all have.
func (r *seedRun) run(ctx context.Context, dir string, out io.Writer) error {
	seeds, err := r.chosen(dir)
	if err != nil {
		return err
	}
	all, began, parts := seedsReport{Files: r.files, Same: r.same, Holds: true}, time.Now(), 0
	for _, s := range seeds {
		parts += s.parts
	}
	left, least := r.length(), r.length()/time.Duration(parts)
	for _, s := range seeds {
		// An experiment that has overrun its time takes none from those after it.
		start, share := time.Now(), max(left/time.Duration(parts), least)*time.Duration(s.parts)
		r.deadline, r.probe = start.Add(share), share/16
		if all.Machine, err = r.one(ctx, dir, s); err != nil {
			return fmt.Errorf("%s: %w", s.ticket, err)
		}
		took := time.Since(start)
		if r.full {
			took = min(took, share) // The longest listings take their own time.
		}
		left, parts = left-took, parts-s.parts
		all.Experiments, all.Holds = append(all.Experiments, r.found), all.Holds && r.found.Holds
		if !r.json {
			fmt.Fprintln(out, r.found)
		}
	}
	all.Seconds = time.Since(began).Seconds()
	return r.publish(out, all, textOf(all), missedIf(!all.Holds, "seeds: not all experiments hold"))
}

// one runs an experiment on a file system of its own, and leaves its report in r.found.
func (r *seedRun) one(ctx context.Context, dir string, sd seed) (machine, error) {
	began := time.Now()
	r.now.begin("%s", sd.ticket)
	t := trial{dir: dir, clients: sd.mounts, flags: []string{faultInjection, "--quota-accounting=switch"}, clientFlags: singleRequests()}
	return t.run(ctx, func(s *system) (err error) {
		r.s, r.servers, r.found = s, s.list[:3], &seedReport{Ticket: sd.ticket, Title: sd.title}
		if r.crowd, err = newCrowd(ctx, s); err != nil {
			return err
		}
		defer r.crowd.close()
		if err := sd.measure(r, ctx); err != nil {
			return err
		}
		r.found.conclude(time.Since(began))
		return nil
	})
}

// countedMax bounds the operations that a quantity is counted over.
const countedMax = 8192

// counted is the number of operations that a quantity is counted over. It does not depend on the host's speed, so what timers add is a small
// part also on a slow one.
func (r *seedRun) counted() int { return min(r.files, countedMax) }

func (r *seedRun) mds() *process { return r.servers[0] }

// mounters are the client processes.
func (r *seedRun) mounters() []*process { return r.s.list[len(r.servers):] }
