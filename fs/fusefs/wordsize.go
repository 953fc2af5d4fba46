package fusefs

import (
	"encoding/binary"
	"errors"

	"golang.org/x/sys/unix"
)

// takesWideOffsets reports whether a thread is sure to take directory offsets of 63 bits: one of a 64-bit program, or of the kernel, such as nfsd. A
// request does not tell, so this looks at the thread's auxiliary vector. It is false for a thread that this process may not look at.
func (p *procfs) takesWideOffsets(thread uint32) bool {
	vector, err := p.read(thread, "auxv")
	if errors.Is(err, unix.ESRCH) || err == nil && len(vector) == 0 { // It has no memory of its own.
		return true
	}
	// The vector is pairs of words, a small type and a value. In a 32-bit program the first eight bytes are both, and the value is not 0.
	const typeMax = 1 << 16
	return err == nil && len(vector) >= 8 && binary.NativeEndian.Uint64(vector) < typeMax
}
