package service

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/server/config"
)

// notRunning is the status of systemctl(1) for a unit that is not active.
const notRunning = 3

func newStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status [NAME...]", Short: "say which of this host's nodes run, and why the others do not",
		Long: `status prints a line for each node that has a file in /etc/strake, or for those named. The exit status is 0 when all of them run,
3 when one does not or there is none. How the file system itself is, lctl health says.`,
		RunE: func(c *cobra.Command, names []string) error {
			if len(names) == 0 {
				files, _ := filepath.Glob(configOf("*"))
				for _, f := range files {
					if f != config.DefaultFile { // that of a node started by hand
						names = append(names, strings.TrimSuffix(filepath.Base(f), ".yaml"))
					}
				}
			}
			if len(names) == 0 {
				return coded{errors.New("no node is installed on this host; see strake service install --help"), notRunning}
			}
			return status(c.OutOrStdout(), names)
		},
	}
}

func status(out io.Writer, names []string) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tSTATE\tAT BOOT\tPID\tRESTARTS\tSINCE\tNOTE")
	var down []string
	for _, name := range names {
		text, err := tool("systemctl", "show", unitOf(name))
		if err != nil {
			return err
		}
		p := map[string]string{}
		for line := range strings.SplitSeq(text, "\n") {
			key, value, _ := strings.Cut(line, "=")
			p[key] = value
		}
		note := p["StatusText"]
		if p["ActiveState"] != "active" {
			down, note = append(down, name), ""
		}
		if p["Result"] == "exit-code" || p["Result"] == "start-limit-hit" {
			note = lastWords(unitOf(name), "@0")
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", name, p["SubState"], p["UnitFileState"], p["MainPID"], p["NRestarts"], p["StateChangeTimestamp"], note)
	}
	if err := w.Flush(); err != nil || len(down) == 0 {
		return err
	}
	return coded{fmt.Errorf("not running: %s; see journalctl -u %s", strings.Join(down, ", "), unitOf(down[0])), notRunning}
}
