package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/bench/load"
)

// mdTool is `strake bench md`.
type mdTool struct {
	tool
	md                  load.MD
	dirsOnly, filesOnly bool
}

func newMD() *cobra.Command {
	o := &mdTool{}
	cmd := &cobra.Command{
		Use:   "md DIR...",
		Short: "Run mdtest's phases on any file system",
		Long: `Creates, stats, renames and removes directories, then creates, stats, reads and removes files, in a new directory below DIR, and prints
mdtest's summary. Several DIRs are the same directory on several mounts, which the tasks use in turn. With -N 1 each phase then
reaches an item through another mount than the phase before.`,
		Example: "  strake bench md --tasks 16 -n 375 -u /mnt/strake\n  strake bench md --tasks 4 -F -N 1 /mnt/a /mnt/b",
	}
	f, m := o.bind(cmd, 1, true), &o.md
	f.VarP(countFlag(&m.Items, 1500, 1, mostItems), "items", "n", "directories and files of each task")
	f.BoolVarP(&m.Unique, "unique", "u", false, "a tree for each task instead of one for all")
	f.VarP(countFlag(&m.Shift, 0, 0, mostTasks), "shift", "N", "with each phase, move on to the items of the task so many further")
	f.BoolVarP(&o.dirsOnly, "dirs-only", "D", false, "no files")
	f.BoolVarP(&o.filesOnly, "files-only", "F", false, "no directories")
	f.VarP(countFlag(&m.Depth, 0, 0, 256), "depth", "z", "levels of the tree below its top")
	f.VarP(countFlag(&m.Branch, 1, 1, mostFolders), "branch", "b", "directories in each directory of the tree")
	f.VarP(sizeFlag(&m.WriteBytes, 0, 0, mostTransfer), "write", "w", "bytes written to each new file")
	f.VarP(sizeFlag(&m.ReadBytes, 0, 0, mostTransfer), "read", "e", "bytes read from each file and compared")
	f.BoolVarP(&m.Fsync, "fsync", "y", false, "fsync each new file")
	cmd.MarkFlagsMutuallyExclusive("dirs-only", "files-only")
	o.valid, o.iterate, o.summary = o.check, o.once, o.table
	return cmd
}

func (o *mdTool) check() error {
	if o.md.ReadBytes > o.md.WriteBytes {
		return errors.New("-e reads more than -w writes")
	}
	folders := 1
	for range o.md.Depth {
		if folders = folders*o.md.Branch + 1; folders > mostFolders {
			return fmt.Errorf("-z and -b give a tree of more than %d folders", mostFolders)
		}
	}
	return nil
}

func (o *mdTool) once(ctx context.Context, dirs []string) error {
	m := o.md
	m.Dirs, m.Tasks, m.Done = dirs, o.tasks, &o.done
	for _, p := range load.Phases(!o.filesOnly, !o.dirsOnly) {
		total := int64(m.Tasks) * int64(m.Items)
		if p == load.TreeCreation || p == load.TreeRemoval {
			total = 0
		}
		if err := o.phase(string(p), inOps, total, func() (Rate, error) { return m.Run(ctx, p) }); err != nil {
			return err
		}
	}
	return nil
}

// table has mdtest's order, where the tree's creation is the last line but one.
func (o *mdTool) table(w io.Writer) {
	r, last := o.report, len(o.report.Results)-1
	r.Results = slices.Concat(r.Results[1:last], r.Results[:1], r.Results[last:])
	r.table(w)
}
