package client

import (
	"context"

	"github.com/strakefs/strake/fs/status"
)

// Seek finds the next data or hole at or behind off. NoDevice if there is none.
//
// Where the targets cannot tell data from holes, the rest of the file counts as data, so that a read meets the error.
// tar --sparse would take an error of lseek(2) for the end of the data, and archive zeros.
func (h *Handle) Seek(ctx context.Context, off uint64, hole bool) (uint64, error) {
	at, err := h.seekAtTargets(ctx, off, hole)
	if err == nil || status.Of(err) == status.NoDevice {
		return at, err
	}
	size, sizeErr := h.c.Size(ctx, h.in.fid)
	if sizeErr != nil {
		size = h.in.lastKnownSize()
	}
	switch {
	case off >= size && sizeErr != nil:
		return 0, h.in.ioError(err)
	case off >= size:
		return 0, status.NoDevice
	case hole:
		return endOfUnreadable(off, size), nil
	}
	return off, nil
}

func (h *Handle) seekAtTargets(ctx context.Context, off uint64, hole bool) (uint64, error) {
	if err := h.alive(ctx); err != nil {
		return 0, err
	}
	at, err := h.in.file.Seek(ctx, off, hole)
	if err != nil || !hole || at != off {
		return at, err
	}
	// If the end of this hole cannot be found, off counts as data. Calling it a hole too would make cp loop.
	if _, err := h.in.file.Seek(ctx, off, false); status.Of(err) != status.NoDevice {
		return at, err
	}
	return at, nil
}

// tarBlockBytes is the unit of the data ranges in a tar archive.
const tarBlockBytes = 512

// endOfUnreadable is the reply to SEEK_HOLE in unreadable data. GNU tar takes one range over the whole file for a file
// system without SEEK_HOLE, and then searches by reads, whose error it takes for the end of the file. So there is a
// hole of no length.
func endOfUnreadable(off, size uint64) uint64 {
	if off == 0 && size > tarBlockBytes {
		return (size - 1) / tarBlockBytes * tarBlockBytes
	}
	return size
}

func (in *inode) lastKnownSize() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return max(in.last.Size, in.file.Size())
}
