package bench

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/bench/load"
)

// createManyTool is `strake bench createmany`.
type createManyTool struct {
	tool
	mknod, mkdir, unlink bool
	count                int
	limit, interval      secondsFlag
}

func newCreateMany() *cobra.Command {
	o := &createManyTool{interval: secondsFlag(10 * time.Second)}
	cmd := &cobra.Command{
		Use:   "createmany DIR",
		Short: "Create many names in one directory of any file system",
		Long: `Creates empty files or directories in a new directory below DIR, and prints the rate every 10 seconds and at the end. They stay, unless -u
removes them in a second phase, or the run fails or is interrupted. Nothing that was there before is touched.`,
		Example: "  strake bench createmany -o -u -n 100000 --threads 4 /mnt/strake",
	}
	f := o.bind(cmd, 1, false)
	f.BoolP("open", "o", false, "create by open and close (the default)")
	f.BoolVarP(&o.mknod, "mknod", "m", false, "create by mknod")
	f.BoolVarP(&o.mkdir, "mkdir", "d", false, "create directories")
	f.BoolVarP(&o.unlink, "unlink", "u", false, "then remove what was created, and measure that too")
	f.VarP(countFlag(&o.count, 10_000, 1, mostItems), "count", "n", "names, of all threads together")
	f.VarP(&o.limit, "time", "t", "stop creating after this time; without -n, go on until then")
	f.Var(&o.interval, "interval", "time between two lines of progress")
	cmd.MarkFlagsMutuallyExclusive("open", "mknod", "mkdir")
	cmd.PreRun = func(*cobra.Command, []string) {
		o.keep = !o.unlink
		if o.limit > 0 && !f.Changed("count") {
			o.count = mostItems
		}
	}
	o.iterate, o.summary = o.once, func(io.Writer) {} // Each phase has printed its total.
	return cmd
}

func (o *createManyTool) once(ctx context.Context, dirs []string) error {
	name, create, remove := "open/close", load.Create, load.Unlink
	switch {
	case o.mknod:
		name, create = "create", load.Mknod
	case o.mkdir:
		name, create, remove = "mkdir", load.Mkdir, load.Rmdir
	}
	files := load.Files{Dir: dirs[0], Count: o.count, Tasks: o.tasks, Limit: time.Duration(o.limit), Done: &o.done}
	if err := o.logged(ctx, name, files, create); err != nil || !o.unlink {
		return err
	}
	files.Count, files.Limit = int(o.done.Load()), 0
	return o.logged(ctx, string(remove), files, remove)
}

// logged runs a phase with the lines that Lustre's createmany prints.
func (o *createManyTool) logged(ctx context.Context, name string, files load.Files, op load.Op) error {
	total := int64(files.Count)
	if files.Limit > 0 {
		total = 0
	}
	return o.phase(name, inOps, total, func() (Rate, error) {
		if o.json {
			return files.Run(ctx, op)
		}
		var ticking sync.WaitGroup
		over := make(chan struct{})
		ticking.Go(func() { o.tick(name, over) })
		rate, err := files.Run(ctx, op)
		close(over)
		ticking.Wait()
		fmt.Fprintf(o.out, "total: %d %s in %.2f seconds: %.2f ops/second\n", rate.Count, name, rate.Elapsed.Seconds(), rate.PerSecond())
		return rate, err
	})
}

// tick prints the count, the time of day, the seconds so far and the rate since the line before, until over is closed.
func (o *createManyTool) tick(name string, over <-chan struct{}) {
	ticker := time.NewTicker(time.Duration(o.interval))
	defer ticker.Stop()
	began := time.Now()
	for last, was := began, int64(0); ; {
		select {
		case <-over:
			return
		case <-ticker.C:
		}
		now, done := time.Now(), o.done.Load()
		fmt.Fprintf(o.out, " - %s %d (time %.2f total %.2f last %.2f)\n",
			name, done, float64(now.UnixMilli())/1000, now.Sub(began).Seconds(), float64(done-was)/now.Sub(last).Seconds())
		last, was = now, done
	}
}
