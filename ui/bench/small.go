package bench

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strakefs/strake/ui/bench/load"
)

// usualSmallFiles is how many files `small`, `ls` and `peers` make.
const usualSmallFiles = 3000

// smallPhase is one step in the life of small files.
type smallPhase struct {
	name string // in `small`
	row  string // in `peers`
	run  func() (Rate, error)
}

func smallPhases(ctx context.Context, f load.Files) []smallPhase {
	return []smallPhase{
		{"create+write+close", "small-create", func() (Rate, error) { return f.Run(ctx, load.Create) }},
		{"open+read+close", "small-read", func() (Rate, error) { return f.Run(ctx, load.Read) }},
		{"list+stat", "ls", func() (Rate, error) { return f.List(ctx) }},
		{"unlink", "small-unlink", func() (Rate, error) { return f.Run(ctx, load.Unlink) }},
	}
}

// smallTool is `strake bench small` or `ls`.
type smallTool struct {
	tool
	files   load.Files
	program bool
}

func (o *smallTool) fileFlags(f *pflag.FlagSet) {
	f.VarP(countFlag(&o.files.Count, usualSmallFiles, 1, mostItems), "files", "n", "files, of all tasks together")
	f.VarP(sizeFlag(&o.files.Size, SmallBlock, 0, mostTransfer), "size", "s", "bytes of a file")
}

func (o *smallTool) in(dir string) load.Files {
	f := o.files
	f.Dir, f.Tasks, f.Done = dir, o.tasks, &o.done
	return f
}

func newSmall() *cobra.Command {
	o := &smallTool{}
	cmd := &cobra.Command{
		Use:     "small DIR",
		Short:   "Write, read, list and remove small files on any file system",
		Long:    "Creates small files in a new directory below DIR, reads and compares them, lists them with their sizes, and removes them. Caches stay warm.",
		Example: "  strake bench small -n 10000 --size 16k /mnt/strake",
	}
	o.fileFlags(o.bind(cmd, 1, false))
	cmd.Flags().BoolVarP(&o.files.Fsync, "fsync", "y", false, "fsync each new file")
	o.iterate = func(ctx context.Context, dirs []string) error {
		for _, p := range smallPhases(ctx, o.in(dirs[0])) {
			if err := o.phase(p.name, inOps, int64(o.files.Count), p.run); err != nil {
				return err
			}
		}
		return nil
	}
	return cmd
}

func newLs() *cobra.Command {
	o := &smallTool{}
	cmd := &cobra.Command{
		Use:   "ls DIR...",
		Short: "List a large directory on any file system, with and without caches",
		Long: `The tasks create files in a new directory below DIR. One task then reads the directory and stats each entry, three times: just after that,
cold, and again. The last two listings go through the last DIR, which may be the same directory on a second mount: that, or --remount,
gets past the caches of a client's process too. Where no cache could be emptied, there is no cold listing.`,
		Example: "  strake bench ls -n 1000000 --size 0 --tasks 8 /mnt/a /mnt/b",
	}
	f := o.bind(cmd, 1, true)
	o.fileFlags(f)
	o.coldFlags(f)
	f.BoolVarP(&o.program, "long", "l", false, "run the program ls -l, which also sorts, prints and asks for ACLs")
	o.iterate = o.listings
	return cmd
}

func (o *smallTool) listings(ctx context.Context, dirs []string) error {
	f, other := o.in(dirs[0]), o.in(dirs[len(dirs)-1])
	if err := o.phase("create", inOps, int64(f.Count), func() (Rate, error) { return f.Run(ctx, load.Create) }); err != nil {
		return err
	}
	if err := o.list(ctx, "list, just created", f); err != nil {
		return err
	}
	if err := o.chill(ctx); err != nil {
		return err
	}
	if cold := o.report.Cold; cold.Dropped || cold.Remounted || len(dirs) > 1 {
		if err := o.list(ctx, "list, cold", other); err != nil {
			return err
		}
	}
	return o.list(ctx, "list, warm", other)
}

func (o *smallTool) list(ctx context.Context, name string, f load.Files) error {
	if !o.program {
		return o.phase(name, inOps, int64(f.Count), func() (Rate, error) { return f.List(ctx) })
	}
	if err := shell(ctx, "ls -ld /"); err != nil { // The program itself is not to be cold.
		return err
	}
	return o.phase(name, inOps, 0, func() (Rate, error) { return load.ListLong(ctx, f.Dir, f.Count, int64(f.Size)) })
}
