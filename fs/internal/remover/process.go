package remover

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"github.com/strakefs/strake/fs/internal/procfs"
	"golang.org/x/sys/unix"
)

// task is a thread or a process. Its start tells it from an earlier one with the same id, and its program from what
// it was before an execve(2).
type task struct {
	id         uint32
	startTicks uint64
	program    string
}

// readTask returns false for a thread that cannot be seen, and for the kernel's own: those of nfsd serve anybody.
// It waits for a thread that is in execve(2).
func readTask(proc *procfs.FS, id uint32) (task, bool) {
	const (
		flagsField   = 6 // of proc_pid_stat(5), counted from the state
		startField   = 19
		kernelThread = 0x200000
	)
	text, _ := proc.Read(id, fmt.Sprintf("task/%d/stat", id))
	from := bytes.IndexByte(text, '(')
	to := bytes.LastIndexByte(text, ')')
	fields := bytes.Fields(text[to+1:])
	if from < 0 || to < from || len(fields) <= startField {
		return task{}, false
	}
	flags, _ := strconv.ParseUint(string(fields[flagsField]), 10, 64)
	start, err := strconv.ParseUint(string(fields[startField]), 10, 64)
	return task{id, start, string(text[from+1 : to])}, err == nil && flags&kernelThread == 0
}

// status is a part of proc_pid_status(5), which never waits. It is zero for a thread that cannot be seen.
type status struct {
	program     string
	pid, parent uint32
}

func readStatus(proc *procfs.FS, id uint32) status {
	text, _ := proc.Read(id, "status")
	pid := procfs.StatusNumbers(text, "\nTgid:")
	parent := procfs.StatusNumbers(text, "\nPPid:")
	if len(pid) == 0 || len(parent) == 0 {
		return status{}
	}
	name, _, _ := bytes.Cut(bytes.TrimPrefix(text, []byte("Name:\t")), []byte("\n"))
	return status{string(name), pid[0], parent[0]}
}

// hasThread reports whether a thread is of process pid. Signal 0 is not delivered.
func hasThread(pid, thread uint32) bool {
	if pid == thread {
		return true
	}
	err := unix.Tgkill(int(pid), int(thread), 0)
	return err == nil || errors.Is(err, unix.EPERM)
}

// isLauncher reports whether a program spreads one command over many processes.
func isLauncher(program string) bool {
	switch program {
	case "find", "bfs", "fd", "fdfind", "xargs", "parallel":
		return true
	}
	return false
}

// isTool reports whether a program removes only what its command line asks for.
func isTool(program string) bool {
	return program == "rm" || program == "rmdir" || program == "unlink" || isLauncher(program)
}

// isWrapper reports whether a process only passes a command on. A shell that runs a script does more.
func isWrapper(proc *procfs.FS, s status) bool {
	switch s.program {
	case "sudo", "timeout":
		return true
	case "sh", "ash", "dash", "bash", "ksh", "zsh":
		text, _ := proc.Read(s.pid, "cmdline")
		args := bytes.SplitN(text, []byte{0}, 3)
		return len(args) == 3 && bytes.HasPrefix(args[1], []byte("-")) && bytes.HasSuffix(args[1], []byte("c"))
	}
	return false
}

// commandOf returns the process that answers for what a thread removes: its own, or the launcher of a tool.
func commandOf(proc *procfs.FS, thread uint32) (task, bool) {
	const ancestorsMax = 6
	s := readStatus(proc, thread)
	pid := s.pid
	if isTool(s.program) {
		for range ancestorsMax {
			s = readStatus(proc, s.parent)
			if isLauncher(s.program) {
				pid = s.pid
			} else if !isWrapper(proc, s) {
				break
			}
		}
	}
	return readTask(proc, pid)
}
