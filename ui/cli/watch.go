package cli

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"github.com/strakefs/strake/fs/mounttab"
)

// This file ends the mounts of a process that is killed or crashes.
//
// The kernel does that by itself when the last thread has gone. But a thread that takes something back from the kernel's caches may be waiting for one of
// the process's own answers, beyond the reach of any signal. Then the process would stay for ever, and its applications would hang. So a child waits for
// the death of one other thread, and aborts the connections.

// watchName is the child's. It is not ours, so that pkill strake spares it.
const watchName = "fuse-watch"

// deathSignal is a real-time one, which nobody sends by habit.
const deathSignal = syscall.Signal(44)

// childWatcher starts a child for each mount.
type childWatcher struct{ log *slog.Logger }

func (w childWatcher) Watch(m mounttab.Entry) {
	if err := watchMount(m); err != nil {
		w.log.Warn("if this process is killed, its mounts may hang until umount -f", "error", err)
	}
}

// watchMount starts the child. It lives as long as this process: who gives up a stop needs it too.
func watchMount(m mounttab.Entry) error {
	abort, err := mounttab.OpenAbort(m.Device)
	if err != nil {
		return err
	}
	defer abort.Close()
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{watchName, "1"}, Env: []string{"GOMAXPROCS=1"}, Dir: "/",
		ExtraFiles: []*os.File{abort}, SysProcAttr: &syscall.SysProcAttr{Setsid: true, Pdeathsig: deathSignal}}
	if _, err := cmd.StdinPipe(); err != nil {
		return err
	}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // The signal comes at this thread's end.
		started <- cmd.Start()
		_ = cmd.Wait()
	}()
	return <-started
}

// watch is the child. Its argument is the number of its files behind the three usual ones.
func watch(deps Deps, args []string) error {
	if len(args) != 1 {
		return usageError{errors.New("a client starts this by itself")}
	}
	count, err := strconv.Atoi(args[0])
	if err != nil {
		return usageError{err}
	}
	dead := make(chan os.Signal, 1)
	signal.Notify(dead, deathSignal)
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGABRT) // systemd sends them to the whole unit.
	_ = os.WriteFile("/proc/self/comm", []byte(watchName), 0)
	go func() { // The parent may have gone before the signal was listened for.
		_, _ = io.Copy(io.Discard, deps.Stdin)
		dead <- nil
	}()
	<-dead
	for i := range count {
		_, _ = syscall.Write(3+i, []byte("1"))
	}
	return nil
}
