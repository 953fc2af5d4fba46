package metacache

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

func TestAListingTellsAgainWhatTheKernelHasLost(t *testing.T) {
	f := fid.FromIno(fid.Root.Ino() + 1)
	for how, lose := range map[string]func(*Cache, *inode){
		"forgotten":   func(c *Cache, _ *inode) { c.KernelDroppedAttr(f) },
		"new epoch":   func(c *Cache, _ *inode) { c.KernelDroppedNames() },
		"changed":     func(c *Cache, _ *inode) { c.Invalidate(f) },
		"called back": func(c *Cache, n *inode) { c.Revoke(n.fid, ldlm.Update, false) },
		"old":         func(_ *Cache, n *inode) { n.allowedAt = n.allowedAt.Add(-freshTime) },
	} {
		c, e := newCache(), lookedUp(f)
		e.Attr.Mode, e.Attr.Nlink, e.Attr.SizeValid = attr.TypeFile, 1, true
		c.keep(&Request{at: c.changes.now()}, e, false, name{1, "f"})
		n := c.inodes.find(f)
		if n.fresh(c.FreshSince()) {
			t.Fatal("fresh before it was told")
		}
		c.Allow(&e.Attr, 1, "f")
		if !n.fresh(c.FreshSince()) {
			t.Fatal("not fresh after it was told")
		}
		lose(c, n)
		if n.fresh(c.FreshSince()) {
			t.Errorf("%s: still fresh", how)
		}
	}
}
