package lfs

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/ui/internal/jsontext"
	"github.com/strakefs/strake/ui/terminal"
)

// duFlags is the command line of du.
type duFlags struct {
	summarize, human, asJSON bool
	depth                    int
	by                       string
	// terminal says that people read the output.
	terminal bool
}

func newDu() *cobra.Command {
	c := &cobra.Command{
		Use:   "du [-s] [--depth N] [--by user] [-h | --json] [PATH...]",
		Short: "show what fills a directory",
		Long: `du prints the space in KiB that each directory takes with all that is below it, as du(1) does. It reads several directories at once, and gets
the sizes with their entries. A mirrored file counts with one copy, while lfs quota counts all.
--json also has the sum of the files' sizes, and the number of inodes.

Each PATH is counted by itself. A file with several links counts once, in the first of its directories by name. Other file systems that
are mounted below are left out. With --by user there is a line for each owner in each directory, the largest first.`,
		Example: "  lfs du -h --depth 1 /mnt/strake\n  lfs du -s --by user /mnt/strake/scratch",
	}
	var f duFlags
	flags := c.Flags()
	flags.Bool("help", false, "help for du")
	flags.BoolVarP(&f.summarize, "summarize", "s", false, "print only the total of each PATH")
	flags.IntVarP(&f.depth, "depth", "d", 0, "print directories only down to `N` levels below PATH")
	flags.StringVar(&f.by, "by", "", "divide each total by `user`")
	flags.BoolVarP(&f.human, "human-readable", "h", false, "sizes with a suffix, powers of 1024")
	flags.BoolVar(&f.asJSON, "json", false, "print one JSON object a line")
	c.RunE = run(0, -1, func(s *session, paths []string) error {
		switch {
		case f.depth < 0:
			return usagef("--depth is %d: give 0 or more", f.depth)
		case f.summarize && f.depth > 0:
			return usagef("-s means --depth 0: give only one of them")
		case flags.Changed("by") && f.by != "user":
			return usagef("--by is %q: give user", f.by)
		case !f.summarize && !flags.Changed("depth"):
			f.depth = math.MaxInt
		}
		if len(paths) == 0 {
			paths = []string{"."}
		}
		f.terminal = terminal.Is(c.OutOrStdout())
		defer s.count()()
		for _, path := range paths {
			if err := s.du(path, &f); err != nil {
				return err
			}
		}
		return nil
	})
	return c
}

func (s *session) du(path string, f *duFlags) error {
	tally := newSpaceTally(f.depth, f.by != "")
	add := action{needAttr | needNow, func(b []byte, e *found) []byte {
		tally.add(e)
		return b
	}}
	if err := s.search(&query{paths: []string{path}, maxDepth: math.MaxInt, actions: []action{add}}); err != nil {
		return err
	}
	users := map[uint32]string{}
	for _, row := range tally.rows() {
		if f.by != "" && users[row.uid] == "" {
			users[row.uid] = nameOf(virtual.QuotaUser, row.uid)
		}
		name := path
		if row.dir != "" {
			name = join(path, row.dir)
		}
		if err := s.printSpace(f, &row, name, users[row.uid]); err != nil {
			return fmt.Errorf("writing the output: %w", err)
		}
	}
	return nil
}

// printSpace prints one line. user is empty unless totals are divided by user.
func (s *session) printSpace(f *duFlags, row *spaceRow, path, user string) error {
	if f.asJSON {
		object := map[string]any{"path": jsontext.String(path), "space": row.space, "size": row.size, "inodes": row.inodes}
		if user != "" {
			object["user"] = jsontext.String(user)
			object["uid"] = row.uid
		}
		return json.NewEncoder(s.out).Encode(object)
	}
	line := strconv.FormatUint((row.space+1023)/1024, 10)
	if f.human {
		line = human(row.space, 1024)
	}
	if user != "" {
		line += "\t" + safe(user)
	}
	if f.terminal {
		path = safe(path)
	}
	_, err := fmt.Fprintf(s.out, "%s\t%s\n", line, path)
	return err
}
