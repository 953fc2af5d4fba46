package suite

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
)

// referenceRoot is the directory that holds the reference directories of this process. A shell removes it when the process has ended, in whatever way:
// the shell waits for the end of a pipe that only this process holds open.
var referenceRoot = sync.OnceValues(func() (string, error) {
	root, err := os.MkdirTemp(os.Getenv("STRAKE_SUITE_REF"), "strake-reference-")
	if err != nil {
		return "", err
	}
	var pipe [2]int // The writing end stays a bare descriptor, which no finalizer closes.
	if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC); err != nil {
		return "", err
	}
	reader := os.NewFile(uintptr(pipe[0]), "pipe")
	defer reader.Close()
	// Some tests mount on a reference directory. A session of its own keeps the shell out of a kill of the test's process group.
	cmd := exec.Command("sh", "-c", `read -r _; exec rm -rf --one-file-system -- "$0"`, root)
	cmd.Stdin, cmd.SysProcAttr = reader, &syscall.SysProcAttr{Setsid: true}
	return root, errors.Join(os.Chmod(root, 0o755), cmd.Start())
})

// A test process that is killed or times out runs no cleanups, and may hold hundreds of reference directories at that moment.
func TestKilledTestLeavesNoReferenceDirectory(t *testing.T) {
	const victim = "STRAKE_SUITE_VICTIM"
	if os.Getenv(victim) != "" {
		must(t, os.WriteFile(filepath.Join(reference(t), "file"), nil, 0o644))
		must(t, syscall.Kill(os.Getpid(), syscall.SIGKILL))
		select {}
	}
	self, err := os.Executable()
	must(t, err)
	parent := t.TempDir()
	cmd := exec.Command(self, "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), victim+"=1", "STRAKE_SUITE_REF="+parent)
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != -1 {
		t.Fatalf("the process was not killed: %v\n%s", cmd.ProcessState, out)
	}
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		left, err := os.ReadDir(parent)
		must(t, err)
		if len(left) == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%v is left", left)
		}
	}
}
