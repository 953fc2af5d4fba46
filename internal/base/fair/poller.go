package fair

import (
	"encoding/binary"
	"os"

	"golang.org/x/sys/unix"
)

// poller waits until Go's scheduler has polled the sockets, which a processor does when it has no goroutine left to run.
// It is an eventfd that the scheduler watches together with them.
type poller struct{ event *os.File }

// newPoller returns a poller that does not wait if the process is out of file descriptors. Requests are then served as they come.
func newPoller() poller {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return poller{}
	}
	return poller{os.NewFile(uintptr(fd), "poller")}
}

// await signals the eventfd, and sleeps until the scheduler has seen that.
func (p poller) await() {
	raw, err := p.event.SyscallConn()
	if err != nil {
		return
	}
	signalled := false
	_ = raw.Read(func(fd uintptr) (done bool) { // It fails only if the scheduler cannot watch the eventfd.
		if signalled {
			return true
		}
		signalled = true
		var one [8]byte
		binary.NativeEndian.PutUint64(one[:], 1)
		_, err := unix.Write(int(fd), one[:])
		return err != nil
	})
}

func (p poller) close() { _ = p.event.Close() } // Nothing is buffered.
