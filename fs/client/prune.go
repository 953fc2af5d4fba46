package client

import (
	"time"

	"github.com/strakefs/strake/fs/fid"
)

// pruner is a Kernel that can free inodes.
type pruner interface {
	// Unused tells that a listed file is unlikely to be used after its stat. It does not wait.
	Unused(file fid.FID)
	// Lacks reports whether the kernel is without a file, and so without its names and attributes. told is when it was last allowed to cache them.
	Lacks(file fid.FID, told time.Time) bool
}

// largeDirectory is how many cached entries make a directory large: about three pages of a listing.
const largeDirectory = 4096

func (c *Client) inLargeDirectory(n *node) bool {
	_, siblings := c.nodes.dirs.parent(n)
	return siblings >= largeDirectory
}

// prunableLocked reports whether a node is a listed file of a large directory, without cached pages. Others are more likely to be used again.
func (c *Client) prunableLocked(n *node) bool {
	return n.cookie.Load() != 0 && n.attr.IsFile() && !n.pages && !n.gone && c.inLargeDirectory(n)
}

// pruner is nil without a kernel.
func (c *Client) pruner() (p pruner) {
	if k := c.kernel.Load(); k != nil {
		p, _ = k.Kernel.(pruner)
	}
	return p
}

// takeBackAndPrune is takeBack for a prunable file that leaves the cache.
func (c *Client) takeBackAndPrune(f fid.FID, b belief) {
	p := c.pruner()
	if p != nil && p.Lacks(f, b.at) {
		c.recalled.remove(f, b)
		return
	}
	c.takeBack(f, b)
	if p != nil {
		p.Unused(f)
	}
}

// pruneBehind is called for each node that a listing gives to the kernel. Once the listing has outgrown the cache, its files leave the kernel before
// their locks go, so that no name has to be expired then. Precondition: d.mu is held.
func (d *Dir) pruneBehind(n *node) {
	if d.told++; d.told < largeDirectory || d.told*objectBytes < d.c.pages.limit.Load()*pagesPart {
		return
	}
	n.mu.Lock()
	prunable := d.c.prunableLocked(n)
	n.mu.Unlock()
	if p := d.c.pruner(); p != nil && prunable {
		p.Unused(n.fid)
	}
}
