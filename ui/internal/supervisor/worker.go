package supervisor

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/strakefs/strake/internal/takeover"
	"golang.org/x/sys/unix"
)

// zombiePoll is how often a worker is looked at that may have died without exiting. One of its threads can wait in the kernel for a request
// that only a successor will answer.
const zombiePoll = time.Second

// worker is a child process.
type worker struct {
	cmd     *exec.Cmd
	channel channel
	// messages is closed after the last one. dead is closed when no code of the worker runs any more, and reaped when it has exited.
	messages     chan *message
	dead, reaped chan struct{}
	// exit is its last message, nil after a crash.
	exit *message
}

// spawn starts a worker. Precondition: the calling goroutine stays on its thread, whose end kills the worker.
func (s *supervisor) spawn(binary string, reason takeover.Reason) (*worker, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(pair[1])
	c, err := openChannel(pair[0])
	if err != nil {
		return nil, err
	}
	// Not as one of exec's extra files, which would replace a descriptor that the command line names.
	_, _ = unix.FcntlInt(uintptr(pair[1]), unix.F_SETFD, 0)
	cmd := &exec.Cmd{
		Path: binary, Args: []string{"strake", workerFlag + strconv.Itoa(pair[1])}, Env: s.o.Environ,
		Stdin: s.o.Stdin, Stdout: s.o.Stdout, Stderr: s.o.Stderr, SysProcAttr: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	}
	for _, m := range s.mounts { // For those who read the list of processes.
		cmd.Args = append(cmd.Args, m.Dir)
	}
	if err := cmd.Start(); err != nil {
		_ = c.conn.Close()
		return nil, err
	}
	w := &worker{cmd: cmd, channel: c, messages: make(chan *message, 8), dead: make(chan struct{}), reaped: make(chan struct{})}
	go w.read(s.o.Notify)
	go w.watch()
	w.send(&message{Kind: kindStart, Reason: reason, Number: os.Getpid(), Note: s.note, descriptors: s.descriptors})
	return w, nil
}

// sendTime bounds the wait for a worker that is stopped, and whose socket is full.
const sendTime = time.Second

// send drops a message that the worker cannot take. Its end is noticed by watch.
func (w *worker) send(m *message) {
	_ = w.channel.conn.SetWriteDeadline(time.Now().Add(sendTime))
	_ = w.channel.send(m)
}

func (w *worker) read(notify func(string)) {
	defer close(w.messages)
	defer w.channel.conn.Close()
	for {
		m, err := w.channel.receive()
		switch {
		case err != nil:
			<-w.dead
			return
		case m.Kind == kindNotify:
			notify(m.Text)
		default:
			w.messages <- m
		}
	}
}

func (w *worker) watch() {
	go func() {
		_ = w.cmd.Wait() // describeEnd has the result.
		close(w.reaped)
	}()
	defer w.channel.conn.CloseRead() // What it has sent is still read.
	defer close(w.dead)
	tick := time.NewTicker(zombiePoll)
	defer tick.Stop()
	for zombie := false; ; {
		select {
		case <-w.reaped:
			return
		case <-tick.C:
		}
		if zombie { // For a whole period, so it is not just exiting.
			return
		}
		zombie = isZombie(w.cmd.Process.Pid)
	}
}

// isZombie reports whether a process's first thread has ended.
func isZombie(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" Z"))
}

func (w *worker) isDead() bool {
	select {
	case <-w.dead:
		return true
	default:
		return false
	}
}

// kill ends the worker, and waits until it is dead.
func (w *worker) kill() {
	_ = w.cmd.Process.Kill()
	for range w.messages {
	}
}

// describeEnd says why a dead worker has ended.
func (w *worker) describeEnd() string {
	if w.exit != nil && w.exit.Text != "" {
		return w.exit.Text
	}
	select {
	case <-w.reaped:
		return "it has ended with " + w.cmd.ProcessState.String()
	default:
		return "it has died"
	}
}
