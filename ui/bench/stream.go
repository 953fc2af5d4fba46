package bench

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/bench/load"
)

// streamTool is `strake bench stream`.
type streamTool struct {
	tool
	stream                                      load.Stream
	own, write, read, verify, reorder, allocate bool
}

func newStream() *cobra.Command {
	o := &streamTool{}
	cmd := &cobra.Command{
		Use:   "stream DIR...",
		Short: "Write and read large files on any file system, as IOR does",
		Long: `Each task writes its blocks to a file of its own, or to a shared one, in a new directory below DIR. Then caches are emptied and the blocks are
read. Times are from open to close. Unlike IOR, it has a file for each task and an fsync by default. Several DIRs are the same directory
on several mounts, which the tasks use in turn; with -C a task then reads what was written through another mount.`,
		Example: "  strake bench stream -b 4g -t 1m --verify /mnt/strake\n  strake bench stream --tasks 4 --shared -b 47008 -t 47008 -s 4000 -w /mnt/strake",
	}
	f, s := o.bind(cmd, 2, true), &o.stream
	f.VarP(sizeFlag(&s.BlockBytes, 512<<20, 1, mostBytes), "block", "b", "bytes of a task in each segment")
	f.VarP(sizeFlag(&s.TransferBytes, StreamBlock, 1, mostTransfer), "transfer", "t", "bytes of one read or write")
	f.VarP(countFlag(&s.Segments, 1, 1, mostItems), "segments", "s", "blocks of each task")
	f.BoolVarP(&o.own, "file-per-process", "F", true, "a file for each task")
	f.BoolVar(&s.Shared, "shared", false, "one file for all tasks")
	f.BoolVarP(&s.Direct, "direct", "B", false, "O_DIRECT")
	f.BoolVarP(&s.Fsync, "fsync", "e", true, "fsync after the last write, within the measured time")
	f.BoolVarP(&o.write, "write", "w", false, "measure writing (default: writing and reading)")
	f.BoolVarP(&o.read, "read", "r", false, "measure reading; the files are written first in any case")
	f.BoolVarP(&o.verify, "verify", "W", false, "at the end, read everything and compare each byte")
	f.BoolVarP(&o.reorder, "reorder", "C", false, "a task reads what the next one has written")
	f.BoolVar(&o.allocate, "fallocate", true, "reserve the space of a task's own file before the clock runs, as fio does")
	f.BoolVarP(&o.keep, "keep", "k", false, "leave the files")
	o.coldFlags(f)
	cmd.MarkFlagsMutuallyExclusive("file-per-process", "shared")
	cmd.PreRun = func(*cobra.Command, []string) {
		s.Shared = s.Shared || !o.own
		o.own, o.allocate = !s.Shared, o.allocate && !s.Shared
		o.write, o.read = o.write || !o.read, o.read || !o.write
	}
	o.valid, o.iterate = o.check, o.once
	return cmd
}

func (o *streamTool) check() error {
	if o.stream.BlockBytes > mostBytes/int64(o.tasks*o.stream.Segments) {
		return errors.New("-b times -s times --tasks is more than 1 PiB")
	}
	return nil
}

func (o *streamTool) once(ctx context.Context, dirs []string) error {
	s := o.stream
	s.Dirs, s.Name, s.Tasks, s.Done = dirs, "stream", o.tasks, &o.done
	if o.reorder {
		s.Shift = 1
	}
	if o.allocate {
		if err := s.Allocate(); err != nil {
			return err
		}
	}
	written, err := o.watch("write", inMiB, s.Bytes(), func() (Rate, error) { return s.Write(ctx) })
	if o.write {
		o.report.add("write", inMiB, written)
	}
	if err == nil && (o.read || o.verify) {
		err = o.chill(ctx)
	}
	if err == nil && o.read {
		err = o.phase("read", inMiB, s.Bytes(), func() (Rate, error) { return s.Read(ctx) })
	}
	if err == nil && o.verify {
		err = o.phase("verify", inMiB, s.Bytes(), func() (Rate, error) { return s.Verify(ctx) })
	}
	return err
}
