//go:build !race

package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

// stepMountsVariable makes a test process run steps. It has the two mount points, one a line.
const stepMountsVariable = "STRAKE_TEST_STEP_MOUNTS"

// TestServeSteps is the process of startSteps. It reads steps from its standard input, and repeats each on descriptor 3 when it is done.
func TestServeSteps(t *testing.T) {
	here, there, ok := strings.Cut(os.Getenv(stepMountsVariable), "\n")
	if !ok {
		t.Skip("serves other tests")
	}
	f := stepFile{mounts: [2]string{here, there}}
	done, b := os.NewFile(3, "done"), make([]byte, 1)
	for {
		if _, err := os.Stdin.Read(b); err != nil {
			return
		}
		must(t, f.run(step(b[0])))
		_, err := done.Write(b)
		must(t, err)
	}
}

// startSteps starts a process that works on the mounts. run returns when a step is done.
func startSteps(t *testing.T, here, there string) (run func(step)) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestServeSteps$")
	// The runtime's signals would interrupt FUSE requests.
	cmd.Env = append(os.Environ(), stepMountsVariable+"="+here+"\n"+there, "GODEBUG=asyncpreemptoff=1")
	steps, err := cmd.StdinPipe()
	must(t, err)
	done, childEnd, err := os.Pipe()
	must(t, err)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = os.Stderr, os.Stderr, []*os.File{childEnd}
	must(t, cmd.Start())
	must(t, childEnd.Close())
	t.Cleanup(func() { must(t, errors.Join(steps.Close(), cmd.Wait(), done.Close())) })
	b := make([]byte, 1)
	return func(s step) {
		b[0] = byte(s)
		_, err := steps.Write(b)
		if err == nil {
			_, err = io.ReadFull(done, b)
		}
		if err != nil {
			t.Fatalf("step %d: %v", s, err)
		}
	}
}

// stepFile is the file that steps work on.
type stepFile struct {
	mounts [2]string
	dir    string
	number int
}

func (f *stepFile) path(mount int) string {
	return fmt.Sprintf("%s/%s/%06d", f.mounts[mount], f.dir, f.number)
}

func (f *stepFile) run(s step) error {
	switch s {
	case createEmpty:
		return f.create(0)
	case write4KiB:
		return f.create(4 << 10)
	case write1MiB:
		return f.create(1 << 20)
	case openAndClose:
		return withDescriptor(f.path(0), unix.O_RDWR, func(int) error { return nil })
	case readThere:
		return withDescriptor(f.path(1), unix.O_RDONLY, read4KiB)
	case unlinkHere:
		return unix.Unlink(f.path(0))
	case unlinkThere:
		return unix.Unlink(f.path(1))
	case nextDir:
		f.dir = fmt.Sprint("d", f.number)
		return unix.Mkdir(f.mounts[0]+"/"+f.dir, 0o755)
	case nextFile:
		f.number++
		return nil
	case searchDir:
		return unix.Access(f.mounts[0]+"/"+f.dir, unix.X_OK)
	case syncBoth:
		_, first := unix.Getxattr(f.mounts[0], virtual.Sync, make([]byte, 64))
		_, second := unix.Getxattr(f.mounts[1], virtual.Sync, make([]byte, 64))
		return errors.Join(first, second)
	}
	return fmt.Errorf("no step %d", s)
}

func (f *stepFile) create(size int) error {
	return withDescriptor(f.path(0), unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, func(fd int) error {
		if size == 0 {
			return nil
		}
		n, err := unix.Write(fd, stepData(size))
		if err == nil && n != size {
			return io.ErrShortWrite
		}
		return err
	})
}

// read4KiB reads as a program does that does not know the size: until a read returns nothing.
func read4KiB(fd int) error {
	b := make([]byte, 8<<10)
	n, err := unix.Read(fd, b)
	if err != nil || !bytes.Equal(b[:n], stepData(4<<10)) {
		return fmt.Errorf("%d bytes that were not written, error %v", n, err)
	}
	_, err = unix.Read(fd, b)
	return err
}

// withDescriptor avoids package os, which adds system calls of its own.
func withDescriptor(path string, flags int, use func(fd int) error) error {
	fd, err := unix.Open(path, flags, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(use(fd), unix.Close(fd))
}

func stepData(size int) []byte { return bytes.Repeat([]byte{'x'}, size) }
