package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/mountpoint"
	"github.com/strakefs/strake/ui/param"
)

const restartLong = `restart replaces the process that serves a mount, under running programs. Open files, mappings, locks and parameters that were set by
hand stay. Programs wait for a moment, and the kernel's caches of the mount are empty afterwards. A client with several mounts restarts
them all. It reads its configuration again.

The new process runs the program that is now at the path from which the client was last started, or the one that --binary names. If that
cannot take the mount over, or a server that the mount needs is down, the old one goes on, and the command says why and exits with 1.

A process that has servers too cannot be restarted in this way.`

// NewClient returns the client command.
func NewClient() *cobra.Command {
	var binary string
	var all bool
	var pid int
	restart := &cobra.Command{
		Use: "restart [--binary PATH] DIR | --all", Short: "replace a mount's client under running programs", Long: restartLong,
		Example: "  strake client restart /mnt/strake\n  strake client restart --binary /opt/strake/new/strake --all",
		Args: func(_ *cobra.Command, args []string) error {
			if everyOf := all || pid != 0; len(args) > 1 || everyOf == (len(args) == 1) {
				return usageError{errors.New("give one mount point, or --all; see strake client restart --help")}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cmd.Flags().Changed("binary") {
				if binary == "" {
					return usageError{errors.New("--binary is empty: name the new program, or leave the flag out")}
				}
				if binary, err = filepath.Abs(binary); err != nil {
					return err
				}
			}
			supervisors := param.Supervisors()
			mounts, err := chooseMounts(args, supervisors, pid)
			if err != nil {
				return err
			}
			if pid != 0 && len(mounts) == 0 {
				return keepProgram(cmd.OutOrStdout(), pid, supervisors)
			}
			return restartClients(cmd.OutOrStdout(), mounts, supervisors, binary)
		},
	}
	restart.Flags().StringVar(&binary, "binary", "", "the program of the new process, which later restarts take too")
	restart.Flags().BoolVar(&all, "all", false, "restart every client of this host, one after the other")
	restart.Flags().IntVar(&pid, "pid", 0, "restart the client with this process id; do nothing if it has servers too (for systemd's units)")
	c := &cobra.Command{Use: "client", Short: "restart the clients of this host", Args: noArgs}
	c.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	c.AddCommand(restart)
	return c
}

// keepProgram handles --pid for a process that is no supervisor. One with servers is no error, because a unit's reload does not know its roles.
func keepProgram(out io.Writer, pid int, supervisors []param.Supervisor) error {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return fmt.Errorf("there is no process %d: give the mount point instead", pid)
	}
	for _, s := range supervisors {
		if strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", s.PID)) {
			return fmt.Errorf("process %d is a child of the client: give --pid %d, or the mount point", pid, s.PID)
		}
	}
	fmt.Fprintf(out, "process %d keeps its program: it has servers too, or is of a version that needs systemctl restart\n", pid)
	return nil
}

// chooseMounts returns the mount at the directory in args, or else those of the process pid, or else all.
func chooseMounts(args []string, supervisors []param.Supervisor, pid int) ([]mounttab.Entry, error) {
	if len(args) == 1 {
		dir, err := mountpoint.Resolve(args[0])
		if err != nil {
			return nil, err
		}
		if e, _ := mounttab.At(dir); e.Type == mounttab.Strake {
			return []mounttab.Entry{e}, nil
		}
		return nil, fmt.Errorf("%s: no strake file system is mounted there; give the mount point, as findmnt -t %s shows it", args[0], mounttab.Strake)
	}
	return slices.DeleteFunc(mounttab.All(), func(e mounttab.Entry) bool {
		s := supervisorOf(e, supervisors)
		isOfAnother := pid != 0 && (s == nil || s.PID != pid)
		return e.Type != mounttab.Strake || isOfAnother
	}), nil
}

// supervisorOf returns nil for a mount without one.
func supervisorOf(e mounttab.Entry, supervisors []param.Supervisor) *param.Supervisor {
	for i := range supervisors {
		if slices.Contains(supervisors[i].Devices, e.Device) {
			return &supervisors[i]
		}
	}
	return nil
}

// restartClients restarts each client once, and goes on after a failure.
func restartClients(out io.Writer, mounts []mounttab.Entry, supervisors []param.Supervisor, binary string) error {
	var errs []error
	var seen []string
	for _, e := range mounts {
		if slices.Contains(seen, e.Device) {
			continue
		}
		seen = append(seen, e.Device)
		s := supervisorOf(e, supervisors)
		if s == nil {
			errs = append(errs, whyNoSupervisor(e))
			continue
		}
		seen = append(seen, s.Devices...)
		done, err := s.Restart(binary)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", e.Dir, err))
			continue
		}
		fmt.Fprintf(out, "%s: restarted from %s to %s; programs waited %v\n", e.Dir, done.From, done.To, done.Pause.Round(time.Millisecond))
	}
	if len(mounts) == 0 {
		fmt.Fprintln(out, "no client to restart")
	}
	var all error
	for _, err := range errs { // Not errors.Join, whose lines the report would run together.
		if all == nil {
			all = err
		} else {
			all = fmt.Errorf("%w; %w", all, err)
		}
	}
	return all
}

func whyNoSupervisor(e mounttab.Entry) error {
	switch {
	case e.Dead():
		return fmt.Errorf("%s: its client has ended; start it again", e.Dir)
	case os.Geteuid() != 0 && !mountpoint.MountedBy(e.Dir, os.Geteuid()):
		return fmt.Errorf("%s: only root, or the user who has mounted it, may restart its client", e.Dir)
	}
	return fmt.Errorf("%s: its process has servers too, is of an older version, is stopped, or runs in a container; unmount and mount it instead", e.Dir)
}
