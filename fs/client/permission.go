package client

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/internal/rules/posix"
)

// This file keeps the caches from serving a caller what the MDT would refuse.

// CheckedByKernel reports whether a kernel has permitted a call before it came here. Its callers need no further check.
func CheckedByKernel(who *mdc.Caller) bool { return who.Checked() || who.Identify != nil }

// mayUseCache reports whether a call on an inode may be served from the cache. Otherwise the MDT decides.
func (c *Client) mayUseCache(who *mdc.Caller, f fid.FID, rule posix.Rule) bool {
	trusted := c.opts.Trusted != nil && c.opts.Trusted()
	a := new(attr.Attr)
	if !c.meta.Owner(f, a) {
		a = nil
	}
	return posix.Certain(&who.Cred, a, trusted, rule)
}
