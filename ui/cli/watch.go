package cli

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
)

// This file ends the mounts of a process that is killed or crashes.
//
// The kernel does that by itself when the last thread has gone. But a thread that takes something back from the kernel's caches may be waiting for one of
// the process's own answers, beyond the reach of any signal. Then the process would stay for ever, and its applications would hang. So a child waits for
// the death of one other thread, and aborts the connections.

// watchName is the child's. It is not ours, so that pkill strake spares it.
const watchName = "fuse-watch"

// watchArg is the child's argument. It needs one: a test binary that stands in for strake runs its tests if it has none.
const watchArg = "stdin"

// deathSignal is a real-time one, which nobody sends by habit.
const deathSignal = syscall.Signal(44)

// childWatcher has one child watch all mounts: a process for each would take more memory than an idle mount does.
//
// The child's standard input is a socket. Each byte on it carries the descriptor of one mount's abort file.
type childWatcher struct {
	log *slog.Logger

	mu sync.Mutex
	// socket is this process's end, or noChild. It is closed only when the child has gone. guarded by mu
	socket int
}

const noChild = -1

func newChildWatcher(log *slog.Logger) *childWatcher {
	return &childWatcher{log: log, socket: noChild}
}

func (w *childWatcher) Watch(m mounttab.Entry) {
	if err := w.watchMount(m); err != nil {
		w.log.Warn("if this process is killed, its mounts may hang until umount -f", "error", err)
	}
}

func (w *childWatcher) watchMount(m mounttab.Entry) error {
	abort, err := mounttab.OpenAbort(m.Device)
	if err != nil {
		return err
	}
	defer abort.Close()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.socket != noChild {
		if err := sendAbortFile(w.socket, abort); !errors.Is(err, unix.EPIPE) {
			return err
		}
		w.log.Warn(watchName + " has ended: if this process is killed, its earlier mounts may hang until umount -f")
		_ = unix.Close(w.socket)
	}
	if w.socket, err = startWatching(); err != nil {
		return err
	}
	return sendAbortFile(w.socket, abort)
}

// sendAbortFile does not wait for the child: the descriptor stays in the socket even if this process dies.
func sendAbortFile(socket int, abort *os.File) error {
	for {
		err := unix.Sendmsg(socket, []byte{0}, unix.UnixRights(int(abort.Fd())), nil, unix.MSG_NOSIGNAL)
		if !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("sendmsg", err)
		}
	}
}

// startWatching starts the child. It lives as long as this process: who gives up a stop needs it too.
func startWatching() (socket int, err error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return noChild, os.NewSyscallError("socketpair", err)
	}
	theirs := os.NewFile(uintptr(ends[1]), watchName)
	defer theirs.Close()
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{watchName, watchArg}, Env: []string{"GOMAXPROCS=1"}, Dir: "/",
		Stdin: theirs, SysProcAttr: &syscall.SysProcAttr{Setsid: true, Pdeathsig: deathSignal}}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // The signal comes at this thread's end.
		started <- cmd.Start()
		_ = cmd.Wait()
	}()
	if err := <-started; err != nil {
		_ = unix.Close(ends[0])
		return noChild, err
	}
	return ends[0], nil
}

// watch is the child.
func watch(args []string) error {
	if _, err := unix.Getsockname(unix.Stdin); err != nil || !slices.Equal(args, []string{watchArg}) {
		return usageError{errors.New("a client starts this by itself")}
	}
	dead := make(chan os.Signal, 1)
	signal.Notify(dead, deathSignal)
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGABRT) // systemd sends them to the whole unit.
	_ = os.WriteFile("/proc/self/comm", []byte(watchName), 0)
	abortAfterDeath(unix.Stdin, dead)
	return nil
}

// abortAfterDeath receives abort files until dead has a signal or the socket's other end is closed, and then writes to each. The second covers
// a parent that has gone before the signal was listened for.
func abortAfterDeath(socket int, dead <-chan os.Signal) {
	go func() {
		<-dead
		_ = unix.Shutdown(socket, unix.SHUT_RD) // What was sent before is still received, so no mount is missed.
	}()
	for _, abort := range receiveAbortFiles(socket) {
		_, _ = unix.Write(abort, []byte("1"))
		_ = unix.Close(abort)
	}
}

// receiveAbortFiles blocks until the socket's end, and returns all descriptors that came on it.
func receiveAbortFiles(socket int) (files []int) {
	data, control := make([]byte, 1), make([]byte, unix.CmsgSpace(4))
	for {
		n, controlBytes, _, _, err := unix.Recvmsg(socket, data, control, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || n == 0 {
			return files
		}
		messages, _ := unix.ParseSocketControlMessage(control[:controlBytes]) // The kernel has written them.
		for i := range messages {
			received, _ := unix.ParseUnixRights(&messages[i])
			files = append(files, received...)
		}
	}
}
