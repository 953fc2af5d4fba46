package client

import (
	"bytes"
	"errors"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// process is a thread group, by its id in this process's pid namespace.
type process int

// processOf finds the process of a thread. known is false for thread 0, which is how the kernel names a caller outside this pid namespace, and where
// /proc is missing or belongs to another namespace.
//
// It reads status, because stat and syscall in /proc wait for a lock that the thread holds while execve(2) closes its descriptors.
func processOf(thread uint32) (p process, known bool) {
	text, err := os.ReadFile("/proc/" + strconv.FormatUint(uint64(thread), 10) + "/status")
	if err != nil {
		return 0, false
	}
	_, text, _ = bytes.Cut(text, []byte("\nTgid:\t"))
	text, _, _ = bytes.Cut(text, []byte("\n"))
	id, err := strconv.Atoi(string(text))
	return process(id), err == nil && process(id).has(thread)
}

// sameProcess reports whether two threads are known to be of one process.
func sameProcess(a, b uint32) bool {
	if a == b {
		return a != 0
	}
	p, known := processOf(a)
	return known && p.has(b)
}

// has reports whether a thread is one of p's. Signal 0 is not delivered: the kernel only looks for its receiver.
func (p process) has(thread uint32) bool { return receiverFound(unix.Tgkill(int(p), int(thread), 0)) }

// threadExists reports whether a thread of any process has this id.
func threadExists(thread uint32) bool {
	return int32(thread) > 0 && receiverFound(unix.Kill(int(thread), 0))
}

// receiverFound interprets the result of sending signal 0: permission is checked only for a receiver that exists.
func receiverFound(err error) bool { return err == nil || errors.Is(err, os.ErrPermission) }
