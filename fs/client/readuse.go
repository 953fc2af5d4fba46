package client

import "os"

// This file estimates how much of what the kernel reads into its pages an application has asked for. The kernel reports
// no hit in its cache.

// FillKind says why the kernel has read pages.
type FillKind uint32

// The values of FillKind.
const (
	// FillUnknown: the reader was not seen asleep.
	FillUnknown FillKind = iota
	FillByCall
	FillByFault
)

// ReadUse divides bytes that were read.
type ReadUse struct {
	// Used were asked for. Again were given to a handle that had got as many bytes as the file has. Around lie around a
	// page fault at a scattered place, and nothing shows that they were used.
	Used, Again, Around uint64
}

// Job names the job that has opened the file, and is empty for none. It must not be changed.
func (h *Handle) Job() []byte { return h.job }

// JudgeFill divides the n bytes that Read has just returned from an offset. look tells why the kernel wants them, at
// the cost of a system call.
func (h *Handle) JudgeFill(off, n uint64, look func() FillKind) ReadUse {
	page := uint64(os.Getpagesize())
	if h.bytesRead.Load()-n >= h.in.file.Size() {
		return ReadUse{Again: n}
	}
	if off == 0 || n <= page || h.reader.InStream() {
		return ReadUse{Used: n}
	}
	if FillKind(h.fillKind.Load()) == FillUnknown {
		h.fillKind.Store(uint32(look()))
	}
	if FillKind(h.fillKind.Load()) != FillByFault {
		return ReadUse{Used: n}
	}
	h.in.aroundFaults.Add(n - page)
	return ReadUse{Used: page, Around: n - page}
}
