package bench

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/bench/load"
)

// The workloads of files whose bytes lie on the MDT.
const (
	SmallCreates Workload = "small files: create, write, close"
	SmallReads   Workload = "small files: open, read, close, cold"
)

func newLayouts() *cobra.Command {
	o := locksOptions{}
	cmd := &cobra.Command{
		Use:   "layouts",
		Short: "Compare small files in the default layout with go-fuse's loopback on the same disk",
		Long: `Starts strake and go-fuse's loopback example as "bench locks" does. In each round one task creates, writes and closes small files;
then, cold as there, it opens, reads and closes them, and compares what it reads. Needs root, /dev/fuse and setpriv.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			counts := map[string]int64{"rounds": int64(o.rounds), "files": int64(o.files), "bytes": int64(o.bytes)}
			if err := errors.Join(atLeast1(counts), o.validCold()); err != nil {
				return err
			}
			e := o.experiment()
			e.name, e.prepare, e.round = "layouts", nil, o.smallRound
			e.bars = []bar{{SmallCreates, 0.9, false}, {SmallReads, 1, false}}
			e.conditions = append(e.conditions[:1], fmt.Sprintf("a round: %d files of %d bytes, cold by %s", o.files, o.bytes, o.coldness()))
			return e.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	o.common.flags(f)
	o.example.flags(f)
	f.IntVar(&o.files, "files", 10_000, "files of a round")
	f.Var(scaledFlag(&o.bytes, SmallBlock, 1), "bytes", "size of a file")
	f.StringVar(&o.cold, "cold", coldDrop, "how reading is made cold: remount, or drop (a remount and drop_caches)")
	return cmd
}

// smallRound writes and reads small files in a fresh folder. They stay, as those of CreateMany do.
func (o locksOptions) smallRound(ctx context.Context, s *system, _ uint64, found results) error {
	folder, err := os.MkdirTemp(s.mnts[0], "small-")
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	files := load.Files{Dir: folder, Count: o.files, Size: o.bytes}
	created, err := files.Run(ctx, load.Create)
	if err != nil {
		return err
	}
	found.add(s.name, SmallCreates, created)
	if err := syncFile(files.Path(o.files - 1)); err != nil { // so that none is read from a transaction group in memory
		return err
	}
	if err := o.chill(ctx, s); err != nil {
		return err
	}
	read, err := files.Run(ctx, load.Read)
	found.add(s.name, SmallReads, read)
	return err
}
