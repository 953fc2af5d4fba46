package fusefs

import (
	"fmt"
	"os"
	"strconv"

	"github.com/strakefs/strake/fs/client"
)

// kernelWindowMax is the kernel's read-ahead for the mount, in bytes. A page fault reads that much around its page, whatever the access
// (do_sync_mmap_readahead in mm/filemap.c), and no request tells a fault from a read. Streams get their depth from the client: see fs/lov/pattern.go.
const kernelWindowMax = 512 << 10

// kernelWindow is the kernel's read-ahead under a limit for one file. With less than a page it would split even large reads into single pages.
func kernelWindow(perFile int64) int {
	return int(max(min(perFile, kernelWindowMax), int64(os.Getpagesize())))
}

// firstKernelWindow is the read-ahead that INIT asks for. c is nil for a process that only holds the mount for its successor.
func firstKernelWindow(c *client.Client) int {
	if c == nil {
		return kernelWindowMax
	}
	return kernelWindow(c.ReadAheadPerFile())
}

// setReadAhead gives files that are opened from now on the kernel's window for a limit. It is a matter of speed only: where /sys does not
// allow it, the window stays at the kernel's 128 KiB or at what INIT has asked for, whichever is less.
func (m *Mount) setReadAhead(perFile int64) {
	select {
	case <-m.served: // The device number may be another mount's by now.
		return
	default:
	}
	path := fmt.Sprintf("/sys/class/bdi/%s/read_ahead_kb", m.kernel.Device)
	if err := os.WriteFile(path, []byte(strconv.Itoa(kernelWindow(perFile)>>10)), 0); err != nil {
		m.fs.log.Debug("the kernel's read-ahead stays as it is", "err", err)
	}
}
