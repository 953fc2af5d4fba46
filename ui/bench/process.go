package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/ui/internal/supervisor"
	"golang.org/x/sys/unix"
)

const (
	startLimit = 60 * time.Second // for a mount to appear, MGS and targets included
	stopLimit  = 15 * time.Second // for a process to leave after SIGTERM
)

// process is one running command with its log.
type process struct {
	name string
	log  string
	cmd  *exec.Cmd
	done chan error // gets the result of the wait, once
}

// startProcess runs args with stdout and stderr in a file of dir, and files as its descriptors from 3 on.
func startProcess(dir, name string, files []*os.File, args []string) (*process, error) {
	log, err := os.Create(filepath.Join(dir, name+".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = log, log, files
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // an interrupt at the terminal reaches only the bench
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("bench: start %s: %w", name, err)
	}
	p := &process{name: name, log: log.Name(), cmd: cmd, done: make(chan error, 1)}
	go func() { p.done <- cmd.Wait() }()
	return p, nil
}

// ended returns an error with the end of the log when the process has ended.
func (p *process) ended() error {
	select {
	case err := <-p.done:
		p.done <- err
		text, _ := os.ReadFile(p.log)
		return fmt.Errorf("bench: %s has ended (%w): %s", p.name, cmp.Or(err, errExit0), bytes.TrimSpace(text[max(0, len(text)-2000):]))
	default:
		return nil
	}
}

var errExit0 = errors.New("exit status 0")

// stop sends SIGTERM and, past the limit, SIGKILL.
func (p *process) stop() error {
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case err := <-p.done:
		if err != nil {
			return fmt.Errorf("bench: %s: %w", p.name, err)
		}
		return nil
	case <-time.After(stopLimit):
		_ = p.cmd.Process.Kill()
		<-p.done
		return fmt.Errorf("bench: %s did not leave within %v", p.name, stopLimit)
	}
}

// await polls until ready says so, the limit is over, ctx ends or a process of the list has ended.
func await(ctx context.Context, what string, list []*process, ready func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !ready() {
		for _, p := range list {
			if err := p.ended(); err != nil {
				return err
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("bench: wait for %s: %w", what, ctx.Err())
		}
	}
	return nil
}

// mounted says whether a file system is mounted on dir, without touching it.
func mounted(dir string) bool {
	_, ok := mounttab.At(dir)
	return ok
}

// unmount detaches whatever is left on dir.
func unmount(dir string) {
	for mounted(dir) && unix.Unmount(dir, unix.MNT_DETACH) == nil {
	}
}

// listening says whether something accepts connections at addr.
func listening(addr string) bool {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return false
	}
	return conn.Close() == nil
}

// freePorts is n different HOST:PORT on loopback that were free a moment ago. They lie below those that the kernel gives to outgoing connections.
func freePorts(n int) (ports []string, err error) {
	const least, most = 2000, 9000
	syscall.ForkLock.RLock() // A child that is forked meanwhile would keep them until its exec.
	defer syscall.ForkLock.RUnlock()
	for range 100 * n {
		var l net.Listener
		if l, err = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", least+rand.N(most-least))); err != nil {
			continue
		}
		defer l.Close()
		if ports = append(ports, l.Addr().String()); len(ports) == n {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("bench: no %d free ports from %d to %d: %w", n, least, most, err)
}

// children lists the ids of the process's children.
func (p *process) children() (pids []string) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", p.cmd.Process.Pid))
	for _, name := range threads {
		text, _ := os.ReadFile(name) // A thread may have ended.
		pids = append(pids, strings.Fields(string(text))...)
	}
	return pids
}

// worker is the process that does the work: that of a client is a child of the one that was started.
func (p *process) worker() int {
	for _, child := range p.children() {
		line, _ := os.ReadFile("/proc/" + child + "/cmdline") // The child may have ended.
		if pid, err := strconv.Atoi(child); err == nil && supervisor.IsWorker(strings.Split(string(line), "\x00")[1:]) {
			return pid
		}
	}
	return p.cmd.Process.Pid
}
