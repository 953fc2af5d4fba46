package procfs

import (
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// callFile keeps the file "syscall" of one thread open: to look it up and open it costs several times as much as to read it.
type callFile struct {
	mu sync.Mutex
	// thread is 0 while no file is open. guarded by mu
	thread uint32
	fd     int
}

// callTextMax holds a call's number and its eight words.
const callTextMax = 256

// read reads a thread's call into b.
func (f *callFile) read(p *FS, thread uint32, b []byte) (int, error) {
	if !f.mu.TryLock() { // The other read may wait for its thread, and that for the request in hand.
		text, err := p.Read(thread, "syscall")
		return copy(b, text), err
	}
	defer f.mu.Unlock()
	if thread != 0 && f.thread == thread {
		// The file belongs to the thread and not to its number, so the read fails if another thread has that number now.
		if n, err := unix.Pread(f.fd, b, 0); err == nil {
			return n, nil
		}
	}
	f.closeLocked()
	fd, err := p.Open(strconv.FormatUint(uint64(thread), 10) + "/syscall")
	if err != nil {
		return 0, err
	}
	f.thread = thread
	f.fd = fd
	return unix.Pread(fd, b, 0)
}

// Trim closes the files that are kept for threads, so that an idle mount has none. It waits for no read.
func (p *FS) Trim() {
	if p == nil {
		return
	}
	for i := range p.calls {
		if f := &p.calls[i]; f.mu.TryLock() {
			f.closeLocked()
			f.mu.Unlock()
		}
	}
}

func (f *callFile) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeLocked()
}

func (f *callFile) closeLocked() {
	if f.thread != 0 {
		_ = unix.Close(f.fd)
		f.thread = 0
	}
}
