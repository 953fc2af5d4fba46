package suite

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// launcher is a thread with a descriptor table of its own, in which no file of a mount is open. A child of any other thread closes such
// files at its exec, and so waits for the very cluster that it may be meant to start. TestMain makes the thread, which never ends,
// so that PDEATHSIG means the end of this process.
var launcher = sync.OnceValue(func() chan<- func() {
	time.Sleep(time.Nanosecond) // The first timer opens the runtime's own descriptors, which the thread needs too.
	work, ready := make(chan func()), make(chan struct{})
	var serve func()
	serve = func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() { // /proc/PID/fd shows the table of the main thread.
			go serve()
			<-ready
			runtime.UnlockOSThread()
			return
		}
		_ = unix.Unshare(unix.CLONE_FILES) // Where that is forbidden, mounts are too.
		close(ready)
		for f := range work {
			f()
		}
	}
	go serve()
	<-ready
	return work
})

// launch starts a command from the launcher, in a process group of its own, with its output appended to a file.
func launch(args, env []string, outputPath string) (*exec.Cmd, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = env
	var pid int
	started := make(chan error)
	launcher() <- func() {
		var err error
		pid, err = forkExec(cmd, outputPath)
		started <- err
	}
	err := <-started
	if err == nil {
		cmd.Process, err = os.FindProcess(pid)
	}
	return cmd, err
}

func forkExec(cmd *exec.Cmd, outputPath string) (pid int, err error) {
	in, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(in)
	out, err := unix.Open(outputPath, unix.O_WRONLY|unix.O_APPEND|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(out)
	return syscall.ForkExec(cmd.Path, cmd.Args, &syscall.ProcAttr{
		Env: cmd.Environ(), Files: []uintptr{uintptr(in), uintptr(out), uintptr(out)},
		Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true},
	})
}

// launchedOutput is output for a command that has to run while mounts wait.
func launchedOutput(args ...string) (string, error) {
	fd, err := unix.MemfdCreate("output", unix.MFD_CLOEXEC)
	if err != nil {
		return "", err
	}
	f := os.NewFile(uintptr(fd), "output")
	defer f.Close()
	cmd, err := launch(args, nil, fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return "", err
	}
	limit := time.AfterFunc(10*time.Minute, func() { _ = cmd.Process.Kill() })
	defer limit.Stop()
	ended := cmd.Wait()
	text, err := io.ReadAll(f)
	if err != nil {
		return "", err
	}
	return string(text), ended
}
