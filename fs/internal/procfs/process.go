package procfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// ProcessOf finds the process of a thread. known is false for thread 0, which is how the kernel names a caller outside this pid namespace, and where
// /proc is missing or belongs to another namespace.
//
// It reads status, because stat and syscall in /proc wait for a lock that the thread holds while execve(2) closes its descriptors.
func (p *FS) ProcessOf(thread uint32) (process uint32, known bool) {
	status, err := p.Read(thread, "status")
	ids := StatusNumbers(status, "\nTgid:")
	if err != nil || len(ids) != 1 {
		return 0, false
	}
	return ids[0], p.HasThread(ids[0], thread)
}

// HasThread reports whether a thread belongs to a process. Signal 0 is not delivered: the kernel only looks for its receiver.
func (*FS) HasThread(process, thread uint32) bool {
	return receiverFound(unix.Tgkill(int(process), int(thread), 0))
}

// ThreadExists reports whether a thread of any process has this id.
func (*FS) ThreadExists(thread uint32) bool {
	return int32(thread) > 0 && receiverFound(unix.Kill(int(thread), 0))
}

// receiverFound interprets the result of sending signal 0: permission is checked only for a receiver that exists.
func receiverFound(err error) bool { return err == nil || errors.Is(err, os.ErrPermission) }

// NameOf returns the name that a thread has from its program, or has given itself. It returns nil for a thread that cannot be seen.
func (p *FS) NameOf(thread uint32) []byte {
	name, _ := p.Read(thread, "comm")
	return name
}
