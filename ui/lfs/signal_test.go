package lfs

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/ui/cli"
)

// asTool in the environment makes the test's binary act as lfs, as main does.
const asTool = "STRAKE_TEST_LFS"

func TestMain(m *testing.M) {
	if args := os.Getenv(asTool); args != "" {
		for range 100 { // A main goroutine that is not locked changes threads.
			runtime.Gosched()
		}
		os.Exit(cli.Main(cli.Deps{Args: strings.Split(args, "\n"), Stdout: os.Stdout, Stderr: os.Stderr, Tools: []*cobra.Command{NewCommand()}}))
	}
	os.Exit(m.Run())
}

// ending reports whether a process is being ended: it has left, but for threads that wait in the kernel.
func ending(t *testing.T, pid int) bool {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(b), "State:\tZ")
}

// TestSignalEndsAWaitingTool: a tool that waits for a file system which does not answer takes signals all the same. The kernel gives them to the
// process's first thread, which therefore must not be the one that waits.
func TestSignalEndsAWaitingTool(t *testing.T) {
	m := newMount(t)
	held := make(chan struct{})
	m.mu.Lock()
	m.held = held
	m.mu.Unlock()
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		asked := m.waiting.Load()
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), asTool+"="+strings.Join([]string{"lfs", "project", "-d", m.dir}, "\n"))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		limit := time.Now().Add(time.Minute)
		for m.waiting.Load() == asked && time.Now().Before(limit) {
			<-time.After(5 * time.Millisecond)
		}
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		for !ending(t, cmd.Process.Pid) {
			if time.Now().After(limit) {
				t.Errorf("%v does not end it", sig)
				break
			}
			<-time.After(5 * time.Millisecond)
		}
		defer func() { _ = cmd.Wait() }()
	}
	close(held) // Wait returns when the last thread is gone.
}
