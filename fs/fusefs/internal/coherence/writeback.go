package coherence

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"golang.org/x/sys/unix"
)

// This file waits for the write-back of mapped pages on kernels without featureWritebackWait.
//
// Such a kernel writes a page back from a temporary copy, and counts the page itself as clean at once. So dropping the page does not wait for the WRITE,
// which could then arrive after the extent lock has gone, and undo what another client has stored. A read past the page cache does wait for such copies
// in its range. This process makes one with a buffer at address 0: it fails with EFAULT after the wait, and before any READ is sent.

const (
	// probeBytes is the range of one such read. The kernel shortens reads to just under 2 GiB.
	probeBytes = 1 << 30
	// probePause is the first pause before a blocked read is repeated. One that finds a copy waits for the inode's lock, whose holder may wait for the
	// extent lock that is going; a later one finds the WRITE answered and needs no lock.
	probePause = 2 * time.Millisecond
)

// awaitWriteback waits until the kernel has had replies to all WRITE requests of mapped pages that it has begun in some ranges.
// These may shrink meanwhile.
func (p *Pages) awaitWriteback(node uint64, ranges func() []extent.Extent) error {
	if len(ranges()) == 0 {
		return nil
	}
	result := make(chan error, 2)
	p.wait.Go(func() {
		result <- p.withFile(node, unix.O_RDONLY, new(internalReplies), func(fd int) error {
			reads, err := p.repeatWhileBlocked(func() error { return readNothingOf(fd, ranges()) })
			result <- err // Blocked reads wait for the inode's lock, and before Linux 5.16 so does the close.
			for _, read := range reads {
				<-read.done
			}
			return nil
		})
	})
	select {
	case err := <-result:
		return pick(errors.Is(err, unix.ESTALE), nil, err) // The kernel does not have the file.
	case <-p.life.Done():
		return context.Canceled
	}
}

// repeatWhileBlocked starts a call again each time that it blocks, and returns the first result. The other calls may still be under way.
//
// A call that is only slow is not repeated: on a busy host each further thread would slow all of them, until descriptors or threads run out.
func (m *mount) repeatWhileBlocked(call func() error) (calls []*kernelCall, err error) {
	var first sync.Once
	var result error
	returned := make(chan struct{})
	attempt := func() error {
		err := call()
		first.Do(func() {
			result = err
			close(returned)
		})
		return err
	}
	for pause := probePause; !closed(returned); pause *= 2 {
		began := time.Now()
		latest := m.startCall(attempt)
		calls = append(calls, latest)
		if err := poll(m.life, returned, func() bool { return time.Since(began) >= pause && m.blocked(latest) }); err != nil {
			return calls, err
		}
	}
	return calls, result
}

func readNothingOf(fd int, ranges []extent.Extent) error {
	st, err := cachedStat(fd)
	if err != nil {
		return err
	}
	size := pageEnd(st.Size)
	for _, e := range ranges {
		if err := readNothing(fd, int64(min(e.Start, size)), int64(min(e.End, size))); err != nil {
			return err
		}
	}
	return nil
}

func readNothing(fd int, off, end int64) error {
	for failures := 0; off < end; {
		_, _, errno := unix.Syscall6(unix.SYS_PREAD64, uintptr(fd), 0, uintptr(min(end-off, probeBytes)), uintptr(off), 0, 0)
		if errno == 0 || errno == unix.EFAULT {
			off += probeBytes
		} else if failures++; failures > 2 { // The error of an earlier WRITE ends a read before the wait, once.
			return errno
		}
	}
	return nil
}
