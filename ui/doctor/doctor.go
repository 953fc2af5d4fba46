package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/strakefs/strake/ui/internal/jsontext"
)

const doctorLong = `doctor looks at this host's clock, kernel, limits, disks, network, configuration files and mounts, compares versions and clocks with
the other nodes, and says what to do about each thing that is wrong. It changes nothing. It finds data directories and servers by the running
processes and by the files in /etc/strake; before the first start, name them with --data and --mgs. Run it as root.

The exit status is 0 when there are notes at most, 1 with a warning, 2 with a failure.`

// level is how bad a finding is.
type level string

const (
	ok   level = "ok"
	note level = "note" // could be better
	warn level = "warn" // will hurt
	fail level = "fail" // keeps work from being done
)

type finding struct {
	Level  level  `json:"level"`
	Area   string `json:"area"`
	What   string `json:"what"`
	Remedy string `json:"remedy,omitempty"`
}

// exam is one run over a host.
type exam struct {
	version string
	root    string // stands before /proc, /sys and /etc; empty but in tests

	// What the flags name, and then what is found too.
	fsname                      string
	sockets, configs, data, mgs []string

	mounts   bool // something here mounts, or is to
	area     string
	findings []finding
}

// say adds a finding of the area at hand.
func (e *exam) say(l level, remedy, format string, args ...any) {
	f := finding{l, e.area, printable(fmt.Sprintf(format, args...)), printable(remedy)}
	if !slices.Contains(e.findings, f) {
		e.findings = append(e.findings, f)
	}
}

// printable replaces what a terminal would act on: findings hold words of other hosts.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

// read is a small file's text, empty if there is none.
func (e *exam) read(path string) string {
	text, _ := os.ReadFile(e.root + path)
	return strings.TrimSpace(string(text))
}

// areas is the order in which findings are shown.
var areas = []string{"clock", "kernel", "limits", "disk", "network", "versions", "config", "mounts", "health"}

func (e *exam) run(ctx context.Context) {
	e.checkConfigs()
	e.checkMounts()
	e.checkProcesses(ctx)
	e.checkClock()
	e.checkKernel()
	e.checkLimits()
	e.checkDisks()
	e.checkNetwork(ctx)
	slices.SortStableFunc(e.findings, func(a, b finding) int { return slices.Index(areas, a.Area) - slices.Index(areas, b.Area) })
}

func (e *exam) count(l level) int {
	return len(slices.DeleteFunc(slices.Clone(e.findings), func(f finding) bool { return f.Level != l }))
}

func (e *exam) text() string {
	var b strings.Builder
	for _, f := range e.findings {
		fmt.Fprintf(&b, "%-4s  %-8s  %s\n", f.Level, f.Area, f.What)
		if f.Remedy != "" {
			fmt.Fprintf(&b, "%16s-> %s\n", "", f.Remedy)
		}
	}
	fmt.Fprintf(&b, "failures: %d, warnings: %d, notes: %d\n", e.count(fail), e.count(warn), e.count(note))
	return b.String()
}

// ended is an exit status, after all has been said.
type ended int

func (e ended) Error() string { return "" }
func (e ended) ExitCode() int { return int(e) }

// addFlags adds the flags that say what to look at.
func (e *exam) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&e.data, "data", nil, "look at this data `directory` too; it need not exist yet")
	f.StringSliceVar(&e.mgs, "mgs", nil, "try to reach this `HOST[:PORT]` too")
	f.StringArrayVar(&e.configs, "config", nil, "this configuration `file`, in place of those in /etc/strake")
	f.StringVar(&e.fsname, "fsname", "", "ask only the processes of the file system of this `name`")
	f.StringArrayVar(&e.sockets, "sock", nil, "ask only the process of this `socket`")
}

// NewCommand returns the doctor command. version is this binary's.
func NewCommand(version string) *cobra.Command {
	e, asJSON := &exam{version: version}, false
	c := &cobra.Command{
		Use: "doctor", Short: "examine this host, and say what to do", Long: doctorLong, Args: cobra.NoArgs,
		Example: "  strake doctor\n  strake doctor --data /srv/ost0 --mgs mds1",
		RunE: func(c *cobra.Command, _ []string) (err error) {
			e.run(c.Context())
			if asJSON {
				err = json.NewEncoder(c.OutOrStdout()).Encode(jsontext.Exact(e.findings))
			} else {
				_, err = io.WriteString(c.OutOrStdout(), e.text())
			}
			switch {
			case err == nil && e.count(fail) > 0:
				return ended(2)
			case err == nil && e.count(warn) > 0:
				return ended(1)
			}
			return err
		},
	}
	e.addFlags(c)
	c.Flags().BoolVar(&asJSON, "json", false, "print the findings as a JSON list of level, area, what and remedy")
	return c
}
