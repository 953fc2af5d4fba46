package client

import (
	"context"

	"github.com/strakefs/strake/fs/status"
)

// seekDamaged is Seek where the targets cannot tell data from holes: the rest of the file counts as data, so that a read meets the damage.
// tar --sparse would take an error of lseek(2) for the end of the data, and archive zeros.
func (h *Handle) seekDamaged(ctx context.Context, off uint64, hole bool) (uint64, error) {
	size, err := h.c.Size(ctx, h.in.fid)
	switch {
	case err != nil:
		return 0, err
	case off >= size:
		return 0, status.NoDevice
	case hole:
		return size, nil
	}
	return off, nil
}
