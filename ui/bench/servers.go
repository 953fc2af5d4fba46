package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/ui/param"
)

// errNoSocket is a process without a parameter socket.
var errNoSocket = errors.New("it has no parameter socket")

// paramsOf connects to the parameter socket of a process. Close it.
func paramsOf(ctx context.Context, pid int) (*param.Process, error) {
	for _, path := range param.Sockets(param.Folders()) {
		if !strings.Contains(filepath.Base(path), fmt.Sprintf("-%d", pid)) {
			continue // Sockets are named after their processes. Others may hang.
		}
		p, err := param.Dial(ctx, path)
		if err != nil {
			continue // Another process's, which ends or hangs.
		}
		if p.PID == pid {
			return p, nil
		}
		_ = p.Close()
	}
	return nil, fmt.Errorf("bench: process %d: %w", pid, cmp.Or(ctx.Err(), errNoSocket))
}

// ask runs do on a new connection to the process's parameter socket. Connections are not kept: the process closes idle ones.
func (p *process) ask(ctx context.Context, do func(*param.Process) error) error {
	socket, err := paramsOf(ctx, p.cmd.Process.Pid)
	if err != nil {
		return err
	}
	defer socket.Close()
	return do(socket)
}

// setParam sets the parameters that match a pattern, of which there must be one at least.
func setParam(p *param.Process, pattern, value string) error {
	nodes, err := p.Set(pattern, value)
	for _, n := range nodes {
		err = errors.Join(err, n.Err)
	}
	if err == nil && len(nodes) == 0 {
		err = errNoParam
	}
	if err != nil {
		return fmt.Errorf("bench: set %s: %w", pattern, err)
	}
	return nil
}

const unusedLocks = "ldlm.namespaces.*.lru_size"

// dropLocks lets clients give back all locks that they do not use, and waits until they have, for ten seconds at most: what was made
// before is known to nobody then.
func dropLocks(ctx context.Context, clients []*process) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, c := range clients {
		if err := c.ask(ctx, func(p *param.Process) error { return dropLocksOf(ctx, p) }); err != nil {
			return fmt.Errorf("bench: unused locks of %s: %w", c.name, err)
		}
	}
	return nil
}

func dropLocksOf(ctx context.Context, p *param.Process) error {
	for { // A clear leaves the locks that are in use at that moment, such as those of files that are being closed.
		if _, err := p.Set(unusedLocks, "clear"); err != nil {
			return err
		}
		left, err := sumOf(p, unusedLocks)
		if err != nil || left == 0 {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%d are left: %w", left, ctx.Err())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// errNoParam is a parameter that the process does not have.
var errNoParam = errors.New("the process has no such parameter")

// countOf is the sum of a counter of an MDS's targets.
func countOf(p *param.Process, counter string) (int64, error) { return sumOf(p, "mdt.*."+counter) }

// sumOf is the sum of the numbers that match a pattern, of which there must be one at least.
func sumOf(p *param.Process, pattern string) (int64, error) {
	nodes, err := p.Get(pattern, false)
	if err == nil && len(nodes) == 0 {
		err = errNoParam
	}
	sum := int64(0)
	for _, n := range nodes {
		v, bad := strconv.ParseInt(strings.TrimSpace(n.Text), 10, 64)
		err = errors.Join(err, bad)
		sum += v
	}
	if err != nil {
		return 0, fmt.Errorf("bench: %s: %w", pattern, err)
	}
	return sum, nil
}

// sumOfRows is the sum of the samples in the named rows of the stats files that match a pattern, or without names in all rows.
func sumOfRows(p *param.Process, pattern string, names ...string) (sum int64, err error) {
	nodes, err := p.Get(pattern, false)
	for _, n := range nodes {
		for line := range strings.Lines(n.Text) {
			var count int64
			var name string
			if _, err := fmt.Sscanf(line, "%s %d samples", &name, &count); err == nil && (len(names) == 0 || slices.Contains(names, name)) {
				sum += count
			}
		}
	}
	return sum, err
}

// cpuOf is the CPU time of processes, user and system, since each began.
func cpuOf(list []*process) (time.Duration, error) {
	sum := time.Duration(0)
	for _, p := range list {
		var t unix.Timespec
		if err := unix.ClockGettime(cpuClock(p.worker()), &t); err != nil {
			return 0, fmt.Errorf("bench: CPU time of %s: %w", p.name, err)
		}
		sum += time.Duration(t.Nano())
	}
	return sum, nil
}

// cpuClock is the clock that clock_getcpuclockid(3) gives for a process: its number inverted, and in the low three bits that the scheduler's
// own count of nanoseconds is meant (CPUCLOCK_SCHED of Linux's posix-timers).
func cpuClock(pid int) int32 { return ^int32(pid)<<3 | 2 }
