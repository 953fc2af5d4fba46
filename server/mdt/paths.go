package mdt

import (
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// Paths returns the paths of an inode from the file system's root, without a leading slash but for the root itself, as far
// as its names are known: for who shows a FID in this process. It is not bound by permissions, and may wait for the disk.
func (h *Handler) Paths(f fid.FID) (paths []string, err error) {
	if f == rootFID {
		return []string{"/"}, nil
	}
	var n record.Inode
	var found [][]byte
	t := h.ns.NewTxn()
	if err = t.Get(f, &n); err == nil {
		found, err = t.Paths(&attr.Cred{}, n.Links, rootFID, 0)
	}
	for _, p := range found {
		paths = append(paths, string(p))
	}
	if err != nil {
		err = fmt.Errorf("mdt: paths of %v: %w", f, err)
	}
	return paths, err
}
