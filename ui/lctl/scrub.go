package lctl

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/ui/param"
	"github.com/strakefs/strake/ui/terminal"
)

// scrubStatus is a target's parameter scrub_status.
type scrubStatus struct {
	text string // the JSON itself

	Target, State, Error string
	Yielding             bool
	ReadBytes            int64 `json:"read_bytes"`
	TotalBytes           int64 `json:"total_bytes"`
	Percent              int
	Last                 struct{ Completed time.Time }
	Next                 time.Time
	DamagedFiles         int `json:"damaged_files"`
	DamagedRanges        int `json:"damaged_ranges"`
	Damaged              []struct{ Kind, FID, Object, Detail string }
}

func newScrubStart(h *host) *cobra.Command {
	var reset, wait bool
	c := &cobra.Command{
		Use: "scrub_start [--reset] [--wait] [TARGET ...]", Short: "verify everything that targets store against its checksums, now",
		Long: `scrub_start begins a scrub on each target of this host, or on those named. A scrub that was stopped goes on where it was. Each target
also scrubs by itself, once a week. A scrub reads at a bounded rate, slows down while applications use the server, and continues after
a restart.

With --wait the exit status is 1 if a target knows of damage afterwards. Ctrl-C ends the wait, not the scrub.`,
		Example: "  lctl scrub_start\n  lctl scrub_start --wait strake-OST0002",
		RunE: run(h, func(s *session, targets []string) error {
			verb := "start"
			if reset {
				verb = "reset"
			}
			all := s.scrub(targets, verb)
			if wait {
				all = s.awaitScrub(all)
			}
			for i := range all {
				s.printScrub(&all[i])
				if t := &all[i]; wait && s.code == 0 && (t.State != "idle" || t.DamagedFiles+t.DamagedRanges > 0) {
					s.code = 1
				}
			}
			return nil
		}),
	}
	c.Flags().BoolVarP(&reset, "reset", "r", false, "start from the beginning, even if a scrub is under way")
	c.Flags().BoolVarP(&wait, "wait", "w", false, "show the progress until the scrub is complete")
	return c
}

func newScrubStop(h *host) *cobra.Command {
	return &cobra.Command{
		Use: "scrub_stop [TARGET ...]", Short: "halt the scrub of targets",
		Long: `scrub_stop halts the scrub of each target of this host, or of those named. It goes on with scrub_start, or by itself after
osd-strake.*.scrub_interval.`,
		RunE: run(h, func(s *session, targets []string) error {
			for _, t := range s.scrub(targets, "stop") {
				s.printScrub(&t)
			}
			return nil
		}),
	}
}

func newScrubStatus(h *host) *cobra.Command {
	asJSON := false
	c := &cobra.Command{
		Use: "scrub_status [--json] [TARGET ...]", Short: "show how far the scrub of targets is, and what is damaged",
		Long: `scrub_status shows the scrub of each target of this host, or of those named, and the oldest damage that the target knows of.
lfs find MOUNT --damaged lists all damaged files by path.`,
		RunE: run(h, func(s *session, targets []string) error {
			for _, t := range s.scrub(targets, "status") {
				if asJSON {
					s.printf("%s\n", t.text)
				} else {
					s.printScrub(&t)
				}
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON, a line for each target")
	return c
}

// scrub sends a command to the scrubbers of targets, or of all if none is named, and returns their states in order of name.
func (s *session) scrub(targets []string, verb string) (all []scrubStatus) {
	if len(targets) == 0 {
		targets = []string{"*"}
	}
	for _, target := range targets {
		failed := s.code
		nodes := s.ask(func(p *param.Process) ([]param.Node, error) { return p.Set("osd-strake."+target+".scrub", verb) })
		switch {
		case len(nodes) > 0 || s.code != failed:
		case target == "*":
			s.fail(int(status.NoDevice), "no process of this host serves a target: run this on a server")
		default:
			s.fail(int(status.NoDevice), "no process of this host serves a target %s: see lctl dl", target)
		}
		for _, n := range nodes {
			t := scrubStatus{text: n.Text}
			if n.Err == nil {
				n.Err = json.Unmarshal([]byte(n.Text), &t)
			}
			if n.Err != nil {
				s.fail(codeOf(n.Err), "%s: %v", deviceOf(n.Name), n.Err)
				continue
			}
			all = append(all, t)
		}
	}
	slices.SortStableFunc(all, func(a, b scrubStatus) int { return strings.Compare(a.Target, b.Target) })
	return all
}

// awaitScrub shows the progress until none of the scrubs runs any more, or a server does not reply.
func (s *session) awaitScrub(all []scrubStatus) []scrubStatus {
	var targets []string
	for i := range all {
		targets = append(targets, all[i].Target)
	}
	targets = slices.Compact(targets)
	var read, total atomic.Int64
	defer s.line.Show(func() string { return "scrub: " + terminal.Bytes(read.Load(), total.Load()) })()
	for pause := time.Millisecond; s.code == 0; pause = min(2*pause, lookEvery) {
		var done, sum int64
		running := false
		for i := range all {
			t := &all[i]
			sum += t.TotalBytes
			if t.State == "running" {
				running = true
				done += t.ReadBytes
			} else {
				done += t.TotalBytes
			}
		}
		if !running {
			break
		}
		read.Store(done)
		total.Store(sum)
		time.Sleep(pause)
		all = s.scrub(targets, "status")
	}
	return all
}

func (s *session) printScrub(t *scrubStatus) {
	words := []string{t.State}
	if t.State != "idle" {
		words = append(words, fmt.Sprintf("%d %% (%s of %s)", t.Percent, terminal.Bytes(t.ReadBytes, 0), terminal.Bytes(t.TotalBytes, 0)))
	}
	if t.Yielding {
		words = append(words, "yielding to applications")
	}
	if t.Error != "" {
		words = append(words, t.Error)
	}
	if !t.Last.Completed.IsZero() {
		words = append(words, "last completed "+t.Last.Completed.Local().Format(time.DateTime))
	}
	if !t.Next.IsZero() {
		words = append(words, "next "+t.Next.Local().Format(time.DateTime))
	}
	damage := "no damage known"
	if t.DamagedFiles+t.DamagedRanges > 0 {
		damage = fmt.Sprintf("damaged files: %d, damaged parts of the database: %d", t.DamagedFiles, t.DamagedRanges)
	}
	s.printf("%s: %s; %s\n", printable(t.Target), printable(strings.Join(words, ", ")), damage)
	for _, d := range t.Damaged {
		if d.Object != "" {
			d.Object = "object " + d.Object
		}
		s.printf("  %s: %s\n", printable(strings.Join(strings.Fields(d.Kind+" "+d.FID+" "+d.Object), " ")), printable(d.Detail))
	}
}
