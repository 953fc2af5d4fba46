package lctl

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/ui/param"
)

// NewStatusCommand returns strake status, which is lctl health under the name that people try first.
func NewStatusCommand() *cobra.Command {
	h := &host{}
	c := newHealth(h)
	c.Use, c.Long = "status", "status"+strings.TrimPrefix(c.Long, "health")+"\nRun it on any host with a server or a mount."
	c.Flags().StringVar(&h.fsname, "fsname", "", "report only on the file system of this `name`")
	c.Flags().StringSliceVar(&h.sockets, "sock", nil, "ask only the process of this `socket`, or those of a directory")
	return c
}

func newHealth(h *host) *cobra.Command {
	asJSON := false
	c := &cobra.Command{
		Use: "health [--json]", Short: "say what is wrong with the file system, why, and what to do",
		Long: `health prints the findings that the dashboard shows, of the whole file system, worst first. The exit status is 0 when it is healthy, 1 when
somebody should look, 2 when something keeps work from being done. A note at the end says how many disks and servers can fail without loss.`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usagef("%s takes no argument", c.Name())
			}
			return nil
		},
		RunE: run(h, func(s *session, _ []string) error { return s.health(asJSON) }),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON, a line for each file system")
	return c
}

// health asks one process of each file system, that of the MGS if it is here: it has heard most.
func (s *session) health(asJSON bool) error {
	slices.SortStableFunc(s.procs, func(a, b *param.Process) int {
		return cmp.Or(boolCompare(b.MGS, a.MGS), strings.Compare(a.FSName, b.FSName))
	})
	asked := map[string]bool{}
	worst := 0
	for _, p := range s.procs {
		if asked[p.FSName] {
			continue
		}
		nodes, err := p.Set("health", "now")
		if err != nil || len(nodes) != 1 || nodes[0].Err != nil {
			continue // another process of the file system may answer
		}
		var w health.Report
		if err := json.Unmarshal([]byte(nodes[0].Text), &w); err != nil {
			return status.Errorf(status.Protocol, "%s: %v", p.Path, err)
		}
		asked[p.FSName] = true
		worst = max(worst, w.Exit)
		if asJSON {
			s.printf("%s\n", nodes[0].Text)
			continue
		}
		s.printf("%s: %s\n", printable(p.FSName), printable(w.Health.Title))
		for _, f := range w.Health.Findings {
			word := string(f.Severity)
			if f.Severity == admin.Hint {
				word = "hint"
			}
			s.printf("%-5s %s %s\n", word, printable(f.Subject), printable(f.Title))
			for _, t := range f.Targets {
				s.printf("      - %s %s\n", printable(t.Name), printable(t.Title))
			}
			s.printf("      %s\n", printable(f.Remedy))
			for _, e := range f.Effects {
				s.printf("      %s %s\n        %s\n", printable(e.Subject), printable(e.Title), printable(e.Remedy))
			}
		}
		if w.Redundancy != nil {
			t := w.Redundancy.Tolerance
			s.printf("note  %s\n", strings.TrimSpace(printable(t.Summary+"\n      "+t.Advice)))
		}
	}
	if len(asked) == 0 {
		return status.Errorf(status.NoDevice, "no process answered")
	}
	if worst > 0 {
		s.code = worst
	}
	return nil
}
