package lfs

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/ui/internal/jsontext"
)

var (
	errNoSnapshots      = errors.New("this mount or the MDT runs a version of strake without snapshots: upgrade it")
	errSnapshotReplaced = errors.New("a snapshot was destroyed meanwhile, and another one has its name: try again")
)

func newSnapshot() *cobra.Command {
	c := &cobra.Command{
		Use:   "snapshot",
		Short: "compare snapshots",
		Long: `Snapshots are read-only copies of the whole file system, which lctl snapshot_create makes. DIR/.snapshots/NAME shows any
directory as a snapshot has it.`,
	}
	c.RunE = run(0, -1, func(_ *session, args []string) error {
		if len(args) > 0 {
			return usagef("unknown command %s: there is diff; lctl makes, lists and destroys snapshots", safe(args[0]))
		}
		return c.Help()
	})
	c.AddCommand(newSnapshotDiff())
	return c
}

func newSnapshotDiff() *cobra.Command {
	var asJSON, null bool
	c := &cobra.Command{
		Use:   "diff [--json | -0] OLD NEW [DIR]",
		Short: "list what has changed between two snapshots",
		Long: `diff prints the paths below DIR that were added (+), removed (-), or modified or replaced (M) between the snapshots OLD and NEW.
They are sorted, and relative to DIR, which is the current directory by default. Its time follows the changes, not the files.

A rename is a removal and an addition. All that lies in an added directory is listed, but a removed directory is one line.
If the MDT cannot name all hard links of a changed file, diff searches the whole of DIR for them.
The exit status is 1 if changes may be missing: in directories that you may not list, or under paths longer than 7.5 KiB.`,
		Example: `  lfs snapshot diff monday tuesday /mnt/strake/home/ann
  lfs snapshot diff -0 monday tuesday /mnt/strake >changed`,
		DisableFlagsInUseLine: true,
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print one JSON object a line, with change, type and path")
	c.Flags().BoolVarP(&null, "null", "0", false, "print only the paths, as ./PATH and a NUL, for rsync --from0 --files-from; DIR itself is left out")
	c.MarkFlagsMutuallyExclusive("json", "null")
	c.RunE = run(2, 3, func(s *session, args []string) error {
		for _, name := range args[:2] {
			if snapshots.CheckName(name) != nil {
				return usagef("%s is not the name of a snapshot: see ls %s", safe(name), fid.SnapshotsName)
			}
		}
		dir := "."
		if len(args) > 2 {
			dir = args[2]
		}
		s.each([]string{dir}, func(dir string) error {
			end := s.count()
			d, err := diffSnapshots(s, dir, snapshots.DiffQuery{Old: args[0], New: args[1]})
			end()
			if err != nil {
				return err
			}
			printDiff(s, d.changes, asJSON, null)
			if d.denied > 0 {
				return errors.New("the list is incomplete: changes in directories that you may not list, or whose paths are too long, are left out")
			}
			return nil
		})
		return nil
	})
	return c
}

func printDiff(s *session, changes map[string]pathChange, asJSON, null bool) {
	encoder := json.NewEncoder(s.out)
	for _, path := range slices.Sorted(maps.Keys(changes)) {
		c := changes[path]
		switch {
		case asJSON:
			kind := string(typeLetter(uint32(c.kind) << 12))
			// bufio keeps an error for Flush.
			_ = encoder.Encode(map[string]string{"change": string(c.change), "type": kind, "path": jsontext.String(path)})
		case !null:
			s.printf("%c %s\n", c.change, safe(path))
		case path != ".": // rsync takes "." for all entries of the directory, and a leading # or ; for a comment.
			s.printf("./%s\x00", path)
		}
	}
}

// getDiffPage asks the MDT for one page.
func getDiffPage(dir string, q snapshots.DiffQuery) (*snapshots.DiffPage, error) {
	var r snapshots.DiffResult
	switch err := getJSON(dir+"/.", virtual.SnapshotDiff+q.String(), &r); {
	case errors.Is(err, errNoValue):
		return nil, errNoSnapshots
	case err != nil:
		return nil, err
	case r.Problem != "":
		return nil, errors.New(r.Problem)
	}
	return &r.DiffPage, nil
}
