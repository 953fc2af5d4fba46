package client

import (
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
)

// Mover is a Kernel that follows directories to where other clients move them.
type Mover interface {
	// MayMove tells that another client has recalled the name of a directory, perhaps to rename it. It does not wait.
	MayMove(dir fid.FID)
}

// Place asks the MDT for the name of a directory. NotExist for the root, and for one that was removed.
func (c *Client) Place(ctx context.Context, dir fid.FID) (parent fid.FID, name string, err error) {
	links, err := c.mdts.Of(dir).MDC.Parents(ctx, new(mdc.Caller), dir)
	if err != nil {
		return parent, name, err
	}
	if len(links) == 0 {
		return parent, name, status.NotExist
	}
	return links[0].Parent, links[0].Name, nil
}
