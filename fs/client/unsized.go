package client

import (
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// ErrSizeUnknown is part of the error of a call that has done its work on the MDT, and got an I/O error when it asked
// the OSTs for the file's size. The call's attributes are the MDT's, and must not be cached. The file can still be
// renamed, linked and removed.
var ErrSizeUnknown = errors.New("the file's size is not known")

// markSizeUnknown adds ErrSizeUnknown to the I/O error of a glimpse. It does not for an open file: given too small a
// size, the kernel would drop pages that were stored into.
func (c *Client) markSizeUnknown(f fid.FID, err error) error {
	if status.Of(err) != status.IO || c.IsOpen(f) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrSizeUnknown, err)
}
