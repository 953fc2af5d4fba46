package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/ui/terminal"
)

// The units of rates.
const (
	inOps = "ops/s"
	inMiB = "MiB/s"
)

// tool is a command that measures a folder which its user names. All that it makes is below one new folder, and it removes nothing else.
type tool struct {
	tasks, iterations int
	json, keep        bool
	drop              bool   // the kernel's caches, before what is to be cold
	remount           string // a shell command for the same moment

	valid   func() error // says whether the flags go together; may be nil
	iterate func(ctx context.Context, dirs []string) error
	summary func(w io.Writer) // nil: the report's table

	out    io.Writer
	line   *terminal.Line
	done   atomic.Int64 // of the phase that runs
	report toolReport
}

// newTools are the commands for any mounted folder.
func newTools() []*cobra.Command {
	return []*cobra.Command{newCreateMany(), newMD(), newStream(), newRand(), newSmall(), newLs()}
}

// bind makes cmd run the tool, on one folder or on several mounts of one, and returns its flags.
func (t *tool) bind(cmd *cobra.Command, tasks int, severalMounts bool) *pflag.FlagSet {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || slices.Contains(args, "") || len(args) > 1 && !severalMounts {
			return fmt.Errorf("bench: name the folder to measure, and nothing else: %s", cmd.UseLine())
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := t.run(cmd, args); err != nil {
			return fmt.Errorf("bench %s: %w", cmd.Name(), err)
		}
		return nil
	}
	f := cmd.Flags()
	f.VarP(countFlag(&t.tasks, tasks, 1, mostTasks), "tasks", "p", "threads that work at once (also --threads, --jobs)")
	f.VarP(countFlag(&t.iterations, 1, 1, mostItems), "iterations", "i", "how often everything is run")
	f.BoolVar(&t.json, "json", false, "print JSON instead of text")
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "threads" || name == "jobs" {
			return "tasks"
		}
		return pflag.NormalizedName(name)
	})
	return f
}

func (t *tool) coldFlags(f *pflag.FlagSet) {
	f.BoolVar(&t.drop, "drop-caches", true, "drop the clean caches of this whole host before reading, if root")
	f.StringVar(&t.remount, "remount", "", "shell `command` to run before reading, such as one that mounts anew")
}

func (t *tool) run(cmd *cobra.Command, mounts []string) error {
	if t.valid != nil {
		if err := t.valid(); err != nil {
			return err
		}
	}
	ctx := cmd.Context()
	t.line = terminal.NewLine(cmd.OutOrStdout(), cmd.ErrOrStderr())
	t.out = t.line.Over(cmd.OutOrStdout())
	t.report = toolReport{Command: cmd.Name(), Dirs: mounts, Options: flagValues(cmd)}
	s, err := startGiven(mounts)
	if s == nil {
		return fmt.Errorf("cannot work in %s: %w", mounts[0], rootCause(err))
	}
	for i := 0; i < t.iterations && err == nil; i++ {
		err = t.iteration(ctx, s, i)
	}
	if err == nil && t.keep {
		t.report.Kept = s.base
	} else if err = errors.Join(err, t.remove(s.base)); err != nil {
		return err
	}
	t.report.Machine = describe(ctx, mounts[0])
	if t.json {
		return printJSON(t.out, t.report)
	}
	return t.report.print(t.out, t.summary)
}

// rootCause is the innermost of wrapped errors.
func rootCause(err error) error {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err
}

func (t *tool) iteration(ctx context.Context, s *system, index int) error {
	var dirs []string
	for _, mnt := range s.mnts {
		dirs = append(dirs, filepath.Join(mnt, strconv.Itoa(index)))
	}
	if err := os.Mkdir(dirs[0], 0o755); err != nil {
		return err
	}
	if err := t.iterate(ctx, dirs); err != nil || t.keep {
		return err
	}
	return t.remove(dirs[0])
}

func (t *tool) remove(dir string) error {
	defer t.line.Show(func() string { return "removing " + dir })()
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("%s is left behind: %w", dir, err)
	}
	return nil
}

// watch shows how far run is, which counts in t.done up to total; 0 if that is not known.
func (t *tool) watch(name, unit string, total int64, run func() (Rate, error)) (Rate, error) {
	t.done.Store(0)
	runtime.GC() // Now, and not within a phase of a few milliseconds.
	defer t.line.Show(func() string {
		done := t.done.Load()
		switch {
		case unit == inMiB:
			return name + ": " + terminal.Bytes(done, total)
		case total > 0:
			return fmt.Sprintf("%s: %d of %d, %d %%", name, done, total, 100*done/total)
		case done > 0:
			return fmt.Sprintf("%s: %d", name, done)
		}
		return name
	})()
	rate, err := run()
	if err != nil {
		return rate, fmt.Errorf("%s: %w", name, err)
	}
	return rate, nil
}

// phase is watch for what is reported.
func (t *tool) phase(name, unit string, total int64, run func() (Rate, error)) error {
	rate, err := t.watch(name, unit, total, run)
	t.report.add(name, unit, rate)
	return err
}

// chill empties the caches that it is told to and may, and lets the report say which.
func (t *tool) chill(ctx context.Context) error {
	defer t.line.Show(func() string { return "emptying caches" })()
	t.report.Cold = &toolCold{Remounted: t.remount != ""}
	if t.remount != "" {
		if err := shell(ctx, t.remount); err != nil {
			return err
		}
	}
	t.report.Cold.Dropped = t.drop && dropHostCaches() == nil
	return nil
}

// dropHostCaches makes the kernel forget the pages, names and inodes of all file systems. It needs root.
func dropHostCaches() error {
	f, err := os.OpenFile("/proc/sys/vm/drop_caches", os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	unix.Sync() // Only what is clean is dropped.
	_, err = f.WriteString("3")
	return errors.Join(err, f.Close())
}
