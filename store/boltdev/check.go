package boltdev

import (
	"fmt"

	"github.com/strakefs/strake/store/internal/boltfile"
)

// checkMeta compares a meta page with the file's size.
func checkMeta(m boltfile.Meta, path string, size uint64) error {
	pageSize := uint64(boltOptions().PageSize)
	switch {
	case m.PageSize != pageSize:
		return fmt.Errorf("%w: %s has pages of %d bytes, want %d", ErrCorrupt, path, m.PageSize, pageSize)
	case m.Pages > size/pageSize:
		return fmt.Errorf("%w: %s is truncated to %d bytes, its pages need %d", ErrCorrupt, path, size, m.Pages*pageSize)
	case m.Root >= m.Pages || m.Freelist != boltfile.NoFreelist && m.Freelist >= m.Pages:
		return fmt.Errorf("%w: %s has a meta page that points outside", ErrCorrupt, path)
	}
	return nil
}
