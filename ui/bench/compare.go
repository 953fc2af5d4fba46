package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/wakeup"
	"github.com/strakefs/strake/ui/terminal"
)

// pairLife is how long one pair of clusters is measured. New processes then take over, so that what is peculiar to a process, such as the
// placement of its memory, does not count for its build.
const pairLife = 10 * time.Second

// compareRun is `strake bench compare` at work.
type compareRun struct {
	dir     string
	only    []string
	minutes float64
	items   int
	same    bool
	output

	other     string // the binary; empty with --same
	sequences []*sequenceRun
	rows      []*compareRow // the wanted ones
	deadline  time.Time
	rounds    int // begun so far; it names their directories
	now       doing
}

// sequenceRun is a sequence with wanted rows, up to the last of them.
type sequenceRun struct {
	steps sequence
	rows  map[string]*compareRow
	spent time.Duration
}

func newCompare() *cobra.Command {
	r := new(compareRun)
	cmd := &cobra.Command{
		Use:   "compare BINARY",
		Short: "Compare the speed of this build with that of another",
		Long: `Starts two clusters, one of this program and one of BINARY, another build of strake. Each has one MDS, two OSS and two clients, which
read over TCP. They speak TLS unless --tls=false is given. It needs root and /dev/fuse.

The clusters take turns in short slices of the same work. After a slice, a cluster commits its changes and becomes idle before the
next slice begins. Rounds go on until every ratio is known to 1 %, or the time is over.

Prints for each row both rates, the CPU time of clients and servers for an operation, and this build's rate over the other's with its
95 % limits. A row is slower if its ratio is below 0.98 and its upper limit below 1.

The rows are create-N, stat-N, read-N, unlink-N, mkdir-N and rmdir-N for N = 1 and 16 tasks; small-create, small-read, ls,
small-unlink; share-ls, share-handover, share-records; 1m-create, 1m-read; stream-write, stream-read and rand-read.`,
		Example: `  strake bench compare /usr/bin/strake
  strake bench compare --only 'create-*,share-handover' --minutes 2 old/strake
  strake bench compare --same`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if !cmd.Flags().Changed("tls") {
				ctx = context.WithValue(ctx, tlsKey{}, true)
			}
			if err := errors.Join(r.chooseOther(args), r.chooseRows()); err != nil {
				return err
			}
			line := terminal.NewLine(cmd.OutOrStdout(), cmd.ErrOrStderr())
			defer line.Show(r.now.text)()
			return r.run(ctx, line.Over(cmd.OutOrStdout()))
		},
	}
	f := cmd.Flags()
	f.StringVar(&r.dir, "dir", "", "directory on the disk to measure (default: a new one in the temporary directory)")
	f.StringSliceVar(&r.only, "only", nil, "`rows` to measure, with commas between them; * stands for anything (default: all)")
	f.Float64Var(&r.minutes, "minutes", 10, "time for all rounds; they end earlier once the limits are narrow")
	f.Var(countFlag(&r.items, 256, manyTasks, 1<<20), "items", "empty files in a slice; the sizes of the other rows follow it")
	f.BoolVar(&r.same, "same", false, "check the method: both clusters run this program, so every ratio should be 1")
	f.BoolVar(&r.check, "check", false, "exit status 1 when a row is slower")
	f.BoolVar(&r.json, "json", false, "print JSON instead of a table")
	return cmd
}

func (r *compareRun) chooseOther(args []string) (err error) {
	if r.same {
		return nil
	}
	if len(args) == 0 {
		return errors.New("bench: compare needs the BINARY of another build, or --same")
	}
	if r.other, err = exec.LookPath(args[0]); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	return nil
}

func (r *compareRun) chooseRows() error {
	patterns := r.only
	if len(patterns) == 0 {
		patterns = []string{"*"}
	}
	matches := func(pattern, row string) bool {
		ok, _ := path.Match(pattern, row) // A malformed pattern matches no row.
		return ok && row != ""
	}
	for _, steps := range compareSequences(r.items) {
		s := &sequenceRun{rows: map[string]*compareRow{}}
		for i, step := range steps {
			if slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, step.row) }) {
				s.steps = steps[:i+1]
				s.rows[step.row] = &compareRow{Row: step.row}
				r.rows = append(r.rows, s.rows[step.row])
			}
		}
		if len(s.steps) > 0 {
			r.sequences = append(r.sequences, s)
		}
	}
	for _, pattern := range patterns {
		if !slices.ContainsFunc(r.rows, func(row *compareRow) bool { return matches(pattern, row.Row) }) {
			return fmt.Errorf("bench: --only: no row is called %q; --help lists them", pattern)
		}
	}
	return nil
}

func (r *compareRun) run(ctx context.Context, out io.Writer) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("bench: compare mounts file systems: run it as root")
	}
	awake, release := keepAwake(wakeup.Device)
	defer release()
	began := time.Now()
	r.deadline = began.Add(time.Duration(r.minutes * float64(time.Minute)))
	report := compareReport{Experiment: "compare", Against: "itself (--same)", Rows: r.rows, Slower: []string{}}
	report.Conditions = []string{"each build: 1 MDS, 2 OSS and 2 clients as processes, with their defaults and near_reads=0", awake}
	if !r.same {
		report.Against = versionOf(ctx, r.other)
	}
	for first := rand.IntN(2); r.next() != nil; first = 1 - first {
		if report.Machine, err = r.measurePair(ctx, first); err != nil {
			return err
		}
	}
	report.Seconds = time.Since(began).Seconds()
	for _, row := range r.rows {
		if row.Verdict == rowSlower {
			report.Slower = append(report.Slower, row.Row)
		}
	}
	missed := missedIf(len(report.Slower) > 0, "slower than %s: %s", report.Against, strings.Join(report.Slower, ", "))
	return r.publish(out, report, textOf(report), missed)
}

// next is the sequence that has had the least time, of those that need more rounds; nil if none does. Each gets one round however late it is.
func (r *compareRun) next() *sequenceRun {
	late := time.Now().After(r.deadline)
	open := slices.DeleteFunc(slices.Clone(r.sequences), func(s *sequenceRun) bool { return s.spent > 0 && (late || s.settled()) })
	if len(open) == 0 {
		return nil
	}
	return slices.MinFunc(open, func(a, b *sequenceRun) int { return cmp.Compare(a.spent, b.spent) })
}

func (s *sequenceRun) settled() bool {
	for _, row := range s.rows {
		if !row.calls.Settled {
			return false
		}
	}
	return true
}

// measurePair starts a cluster of each build, that of the arm first before the other, runs rounds on them for pairLife, and stops them.
func (r *compareRun) measurePair(ctx context.Context, first int) (machine, error) {
	r.now.begin("starting the clusters")
	var pair clusterPair
	with := func(arm int, use func() error) (machine, error) {
		binary := [2]string{armControl: r.other}[arm]
		return trial{dir: r.dir, binary: binary, clients: 2}.run(ctx, func(s *system) error {
			pair[arm] = s
			_, clients := s.serversAndClients()
			if err := setOnAll(ctx, clients, "osc.*.near_reads", "0"); err != nil {
				return err
			}
			return use()
		})
	}
	return with(first, func() error {
		_, err := with(1-first, func() error { return r.measure(ctx, pair) })
		return err
	})
}

func (r *compareRun) measure(ctx context.Context, pair clusterPair) error {
	for began := time.Now(); time.Since(began) < pairLife; {
		s := r.next()
		if s == nil {
			break
		}
		start := time.Now()
		if err := r.round(ctx, pair, s); err != nil {
			return err
		}
		s.spent += time.Since(start)
	}
	return nil
}

// round adds a round to each row of a sequence. A step has four slices, in the order A B B A with a coin to say which cluster is A,
// and each slice has a directory of its own.
func (r *compareRun) round(ctx context.Context, pair clusterPair, s *sequenceRun) error {
	r.rounds++
	var dirs [2][2]sliceDirs // by arm and slice
	for arm, cluster := range pair {
		for i := range dirs[arm] {
			name := fmt.Sprintf("round%d.%d", r.rounds, i)
			dirs[arm][i] = sliceDirs{filepath.Join(cluster.mnts[0], name), filepath.Join(cluster.mnts[1], name)}
		}
	}
	if err := pair.untimed(ctx, dirs, makeDirs); err != nil {
		return err
	}
	for _, step := range s.steps {
		row := s.rows[step.row]
		if row == nil {
			if err := pair.untimed(ctx, dirs, step.run); err != nil {
				return err
			}
			continue
		}
		r.now.begin("%s: %d rounds", row.Row, row.Rounds)
		var costs [2][]sliceCost
		err := schedule{order: paired, while: upTo(1)}.run(func(_, arm int) error {
			own := dirs[arm][len(costs[arm])]
			cost, err := pair.slice(ctx, arm, func() (Rate, error) { return step.run(ctx, own) })
			costs[arm] = append(costs[arm], cost)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", row.Row, err)
		}
		row.add(costs)
	}
	return pair.untimed(ctx, dirs, removeDirs)
}
