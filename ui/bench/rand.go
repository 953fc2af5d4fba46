package bench

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/bench/load"
)

// randomWork is random reads and writes, as `rand` and `peers` do them.
type randomWork struct {
	readBytes, writeBytes int64 // of a task's file
	transferBytes         int64
	limit                 secondsFlag
	direct, buffered      bool // neither: reads are direct, writes buffered
}

func usualRandomWork() randomWork {
	return randomWork{readBytes: 512 << 20, writeBytes: 128 << 20, transferBytes: RandomBlock, limit: secondsFlag(15 * time.Second)}
}

// filling writes the files that are read.
func (w randomWork) filling(dirs []string, tasks int) load.Stream {
	return load.Stream{Dirs: dirs, Name: "read", Tasks: tasks, BlockBytes: w.readBytes, TransferBytes: StreamBlock, Fsync: true}
}

func (w randomWork) reads(filling load.Stream) load.Random {
	filling.TransferBytes, filling.Direct = w.transferBytes, !w.buffered
	return load.Random{Files: filling, Limit: time.Duration(w.limit)}
}

func (w randomWork) writes(dirs []string, tasks int) load.Random {
	files := load.Stream{Dirs: dirs, Name: "write", Tasks: tasks, BlockBytes: w.writeBytes, TransferBytes: w.transferBytes, Direct: w.direct, Fsync: true}
	return load.Random{Files: files, Limit: time.Duration(w.limit)}
}

// randTool is `strake bench rand`.
type randTool struct {
	tool
	randomWork
	size        int64
	write, read bool
}

func newRand() *cobra.Command {
	o := &randTool{randomWork: usualRandomWork()}
	cmd := &cobra.Command{
		Use:   "rand DIR",
		Short: "Read and write 4 KiB at random on any file system, as fio does",
		Long: `Each task fills a file in a new directory below DIR and, after caches are emptied, reads it at random. Then it writes a second file at random,
with an fsync at the end that counts. A task has one call in flight. By default reads are direct and writes are buffered.`,
		Example: "  strake bench rand -r --jobs 16 --size 1g --time 30s /mnt/strake",
	}
	f := o.bind(cmd, 2, false)
	f.VarP(sizeFlag(&o.size, 0, 1, mostBytes), "size", "s", "bytes of a task's file (default 512m to read, 128m to write)")
	f.VarP(sizeFlag(&o.transferBytes, RandomBlock, 1, mostTransfer), "transfer", "t", "bytes of one read or write")
	f.Var(&o.limit, "time", "length of each phase")
	f.BoolVarP(&o.read, "read", "r", false, "measure reads (default: reads and writes)")
	f.BoolVarP(&o.write, "write", "w", false, "measure writes")
	f.BoolVarP(&o.direct, "direct", "B", false, "O_DIRECT for writes too")
	f.BoolVar(&o.buffered, "buffered", false, "the page cache for reads too")
	o.coldFlags(f)
	cmd.MarkFlagsMutuallyExclusive("direct", "buffered")
	cmd.PreRun = func(*cobra.Command, []string) {
		o.write, o.read = o.write || !o.read, o.read || !o.write
		if o.size > 0 {
			o.readBytes, o.writeBytes = o.size, o.size
		}
	}
	o.valid, o.iterate = o.check, o.once
	return cmd
}

func (o *randTool) check() error {
	if o.transferBytes > o.writeBytes {
		return errors.New("--transfer is larger than --size")
	}
	return nil
}

func randomName(call string, r load.Random) string {
	if r.Files.Direct {
		return call + ", direct"
	}
	return call + ", buffered"
}

func (o *randTool) once(ctx context.Context, dirs []string) error {
	if o.read {
		if err := o.fillAndRead(ctx, dirs); err != nil || !o.write {
			return err
		}
	}
	r := o.writes(dirs, o.tasks)
	r.Files.Done = &o.done
	if err := r.Files.Allocate(); err != nil {
		return err
	}
	return o.phase(randomName("write", r), inOps, 0, func() (Rate, error) { return r.Write(ctx) })
}

func (o *randTool) fillAndRead(ctx context.Context, dirs []string) error {
	s := o.filling(dirs, o.tasks)
	s.Done = &o.done
	if err := s.Allocate(); err != nil {
		return err
	}
	if _, err := o.watch("filling the files", inMiB, s.Bytes(), func() (Rate, error) { return s.Write(ctx) }); err != nil {
		return err
	}
	if err := o.chill(ctx); err != nil {
		return err
	}
	r := o.reads(s)
	return o.phase(randomName("read", r), inOps, 0, func() (Rate, error) { return r.Read(ctx) })
}
