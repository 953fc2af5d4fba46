package check

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/server/check"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/ui/internal/jsontext"
	"github.com/strakefs/strake/ui/nodes"
	"github.com/strakefs/strake/ui/terminal"
)

// Exit statuses of check.
const (
	exitClean    = 0
	exitLeft     = 1
	exitRepaired = 2
	exitFailed   = 4
)

const checkLong = `check holds the records of a file system's targets against each other: names and inodes, link counts, directories' counts, parent links,
files and the objects that they list, sizes, owners, usage, the logs between MDT and OSTs. Of stopped targets it also verifies the databases and objects against their
checksums; of running ones it reports the damage that they know of.

  strake check --data /srv/mdt --data /srv/ost0 --data /srv/ost1             # stopped targets: only looks
  strake check --data /srv/strake --repair                                   # all targets below a base directory, and mends
  strake check --mgs mds1:9880 --repair                                      # a running file system, while clients work

Data directories are read only without --repair, and one in use is refused. With directories of OSTs alone, or some of them only, what needs
the others is left out, and the last line says so.

A running file system is checked on the host of its first MDS, which lends the check a certificate.
It is looked at again until what is wrong is certain: work that goes on gives no false alarm. Its targets mend
themselves: each looks at what was found once more, under its own locks, before it changes anything.

--repair destroys nothing that holds bytes: an inode without a name gets its old one back or goes into /lost+found of the file
system, as do objects without a file. A damaged database is rebuilt from what can be read, which needs stopped targets. What is
lost is listed as [lost], and gives EIO until it is overwritten or removed. Run the repair again after an interruption.

After a crash start the targets first: their clients bring back what they had not lost. What they may still bring back is
counted as waiting, and never touched.

Each finding is one line: kind, target, FID or object, path, what is wrong, what was done. The kinds are explained in docs/check.md.

Exit status: 0 nothing found, 1 findings are left (lost files count), 2 all that was found is repaired, 4 the check could not be made.`

// ended is an error whose words are out: it carries the exit status.
type ended struct {
	code int
	err  error
}

func (e ended) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e ended) Unwrap() error { return e.err }
func (e ended) ExitCode() int { return e.code }

// sources are the flags that say what is looked at.
type sources struct {
	data         []string
	mgs, fsname  string
	mount        string
	insecure     bool
	forceReplica bool
}

// NewCommand returns the check command.
func NewCommand() *cobra.Command {
	var (
		from           sources
		repair, asJSON bool
	)
	c := &cobra.Command{
		Use:   "check --data DIR [--data DIR]... | --mgs HOST[:PORT] | --mount DIR [--repair]",
		Short: "check the records of a file system, and mend them",
		Long:  checkLong,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runCheck(cmd, &from, repair, asJSON)
		},
	}
	c.DisableFlagsInUseLine = true
	f := c.Flags()
	f.StringArrayVar(&from.data, "data", nil, "data `directory` of a stopped target, or a base directory of several; again and again")
	f.StringVar(&from.mgs, "mgs", "", "`address` of the MGS of a running file system")
	f.StringVar(&from.fsname, "fsname", "strake", "name of the file system, for --mgs")
	f.StringVar(&from.mount, "mount", "", "mount `point` of a running file system on this host")
	f.BoolVar(&from.insecure, "insecure", false, "ask over plain TCP, where the servers run with --insecure")
	f.BoolVar(&repair, "repair", false, "mend what is found")
	f.BoolVar(&from.forceReplica, "force-replica", false, "with --repair: make the newest of the given stopped replicas a group of one, and repair it")
	f.BoolVar(&asJSON, "json", false, "print one JSON object a line, the summary last")
	return c
}

func runCheck(cmd *cobra.Command, from *sources, repair, asJSON bool) error {
	line := terminal.NewLine(cmd.OutOrStdout(), cmd.ErrOrStderr())
	now := far{what: "waiting for the targets"}
	defer line.Show(now.String)()
	set, err := from.open(cmd, repair)
	if err != nil {
		return ended{exitFailed, err}
	}
	out := bufio.NewWriter(line.Over(cmd.OutOrStdout()))
	report := func(f check.Finding) { printFinding(out, &f) }
	if asJSON {
		report = func(f check.Finding) { printJSON(out, f) }
	}
	sum, err := set.Check(cmd.Context(), check.Options{Repair: repair, ForceReplica: from.forceReplica, Report: report, Progress: now.tell})
	if bad := set.Close(); err == nil {
		err = bad
	}
	if err == nil && asJSON {
		printJSON(out, struct {
			Summary check.Summary `json:"summary"`
		}{sum})
	} else if err == nil {
		printSummary(out, &sum)
	}
	if bad := out.Flush(); err == nil && bad != nil {
		err = fmt.Errorf("writing the report: %w", bad)
	}
	switch {
	case err != nil:
		return ended{exitFailed, err}
	case sum.Left > 0:
		return ended{code: exitLeft}
	case sum.Findings > 0:
		return ended{code: exitRepaired}
	}
	return nil
}

// far is how far a command is: what it does, and how much of it is behind it.
type far struct {
	mu   sync.Mutex
	what string // guarded by mu
	n    uint64 // guarded by mu
}

// tell notes how far it is.
func (f *far) tell(what string, n uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.what, f.n = what, n
}

// String says it.
func (f *far) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.n == 0 {
		return f.what
	}
	return fmt.Sprintf("%s: %d", f.what, f.n)
}

// open opens what the flags name.
func (s *sources) open(cmd *cobra.Command, write bool) (*check.Set, error) {
	given := 0
	for _, is := range []bool{len(s.data) > 0, s.mgs != "", s.mount != ""} {
		if is {
			given++
		}
	}
	switch {
	case given != 1:
		return nil, fmt.Errorf("one of --data, --mgs and --mount says what is checked; see %s --help", cmd.CommandPath())
	case len(s.data) > 0:
		return check.Open(s.data, write)
	}
	mgs, fsname := s.mgs, s.fsname
	if s.mount != "" {
		var err error
		if mgs, fsname, err = mountedFrom(s.mount); err != nil {
			return nil, err
		}
		if mgs == ownMGS {
			return s.openInside(cmd.Context(), fsname)
		}
	}
	var addresses []string
	for _, a := range strings.Split(mgs, ",") {
		address, err := config.ParseAddress(a)
		if err != nil {
			return nil, fmt.Errorf("--mgs: %w", err)
		}
		addresses = append(addresses, address)
	}
	remote := check.Remote{MGS: addresses, FSName: fsname}
	if !s.insecure {
		remote.Transport = nodes.Transport(cmd.Context(), fsname, addresses)
	}
	for _, address := range addresses {
		if remote.Transport == nil && !s.insecure && !config.IsLoopback(address) {
			return nil, fmt.Errorf("no MGS of this host answers at %s over TLS: run this as root on the host of the first MDS or of a replica, or give --insecure if the servers run with that", address)
		}
	}
	return check.Connect(cmd.Context(), remote)
}

// mountedFrom finds the MGS and the file system's name of a mount on this host, from the kernel's table alone: a mount whose servers
// are away would keep whoever touches it.
func mountedFrom(dir string) (mgs, fsname string, err error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return "", "", err
	}
	source := ""
	for _, e := range mounttab.All() {
		if e.Dir == abs && e.Type == mounttab.Strake {
			source = e.Source
		}
	}
	i := strings.Index(source, ":/")
	if i < 0 {
		return "", "", fmt.Errorf("%s is no mount point of a strake file system", abs)
	}
	mgs, fsname = source[:i], source[i+2:]
	fsname, _, _ = strings.Cut(fsname, "/")
	return mgs, fsname, nil
}

// printJSON prints one line of JSON. Writing errors come back from the last flush.
func printJSON(w io.Writer, v any) {
	b, err := json.Marshal(jsontext.Exact(v))
	if err == nil {
		_, _ = w.Write(append(b, '\n'))
	}
}

// printFinding prints a finding on one line.
func printFinding(w io.Writer, f *check.Finding) {
	words := []string{f.Kind, f.Target}
	if f.Object != "" {
		words = append(words, "object "+f.Object)
	}
	if f.FID != "" {
		words = append(words, f.FID)
	}
	if f.Path != "" {
		words = append(words, visible(f.Path))
	}
	line := strings.Join(words, " ") + ": " + visible(f.Detail)
	switch {
	case f.Repaired:
		line += " [repaired: " + visible(f.Done) + "]"
	case f.Lost:
		line += " [lost]"
	case f.Problem != "":
		line += " [not repaired: " + visible(f.Problem) + "]"
	case f.Done != "":
		line += " [still there after: " + visible(f.Done) + "]"
	}
	fmt.Fprintln(w, line)
}

// visible is text with what a terminal would act on written out.
func visible(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return s
	}
	q := strconv.Quote(s)
	return q[1 : len(q)-1]
}

func printSummary(w io.Writer, s *check.Summary) {
	fmt.Fprintf(w, "%s: %d inodes, %d files, %d objects on %d targets", s.FSName, s.Inodes, s.Files, s.Objects, len(s.Targets))
	switch {
	case s.Findings == 0:
		fmt.Fprint(w, ": nothing found")
	case s.Repair:
		fmt.Fprintf(w, ": %d found, %d repaired, %d left", s.Findings, s.Findings-s.Left, s.Left)
	default:
		fmt.Fprintf(w, ": %d found", s.Findings)
	}
	fmt.Fprintln(w)
	if s.Lost > 0 {
		fmt.Fprintf(w, "findings of lost contents: %d. No repair brings those back: restore the files from a backup, or remove them\n", s.Lost)
	}
	if s.Waiting > 0 {
		fmt.Fprintf(w, "%d records wait for clients that have still to come back: start the targets, let recovery end, check again\n", s.Waiting)
	}
	if s.Spare > 0 {
		fmt.Fprintf(w, "%d objects were made and never used: no harm\n", s.Spare)
	}
	if s.Kept > 0 {
		fmt.Fprintf(w, "%d objects of no file are kept since a restore or a crash: decide with lctl restored\n", s.Kept)
	}
	if s.Busy > 0 {
		fmt.Fprintf(w, "%d records changed too often to be judged: check again when there is less load\n", s.Busy)
	}
	for _, note := range s.Notes {
		fmt.Fprintln(w, visible(note))
	}
	if len(s.Missing) > 0 {
		fmt.Fprintf(w, "not looked at: %s\n", strings.Join(s.Missing, ", "))
	}
}
