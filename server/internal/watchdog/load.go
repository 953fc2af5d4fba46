package watchdog

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// A disk is busy in a step in which it completes this much. One spinning disk that only seeks does twice the writes.
const (
	busyWrites = 10
	busyBytes  = 1 << 20
)

// load tells whether a disk is busy, with whichever program's writes. Reads do not count: a frozen file system still reads.
type load struct {
	statPath atomic.Pointer[string]
	written  func() int64 // Options.Written
	stat     *os.File     // of statPath; kept open, since opening it costs more than all else in a step
	// The counters at the last step.
	writes, bytes int64
}

func (l *load) setDevice(dir os.FileInfo) {
	device := dir.Sys().(*syscall.Stat_t).Dev
	l.statPath.Store(new(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device))))
}

// busy reports on the time since its last call.
func (l *load) busy() bool {
	writes, bytes := l.counters()
	busy := writes-l.writes >= busyWrites || bytes-l.bytes >= busyBytes
	l.writes = writes
	l.bytes = bytes
	return busy
}

func (l *load) counters() (writes, bytes int64) {
	if path := l.statPath.Load(); path != nil {
		if l.stat == nil || l.stat.Name() != *path {
			l.close()
			l.stat, _ = os.Open(*path)
		}
		var text [256]byte
		n, _ := l.stat.ReadAt(text[:], 0) // Without the file the scan fails.
		var skip, sectors int64
		if _, err := fmt.Sscan(string(text[:n]), &skip, &skip, &skip, &skip, &writes, &skip, &sectors); err == nil {
			return writes, sectors * 512
		}
	}
	if l.written != nil {
		return 0, l.written()
	}
	return 0, 0
}

func (l *load) close() { _ = l.stat.Close() } // The methods of a nil file only fail.
