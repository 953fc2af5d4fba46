package client

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
)

func TestAListingTellsAgainWhatTheKernelHasLost(t *testing.T) {
	f := fid.FromIno(fid.Root.Ino() + 1)
	for how, lose := range map[string]func(*Client, *node){
		"forgotten":   func(c *Client, _ *node) { c.Untold(f) },
		"new epoch":   func(c *Client, _ *node) { c.UntoldNames() },
		"changed":     func(c *Client, _ *node) { c.stale(f.Ino()) },
		"called back": func(c *Client, n *node) { c.revoke(n, ldlm.Update, false) },
		"old":         func(_ *Client, n *node) { n.toldAt = n.toldAt.Add(-toldFresh) },
	} {
		c, e := believer(), lookedUp(f)
		e.Attr.Mode, e.Attr.Nlink, e.Attr.SizeValid = attr.TypeFile, 1, true
		c.keep(&asked{at: c.changes.now()}, e, false, name{1, "f"})
		n := c.nodes.find(f.Ino())
		if n.fresh(c.freshSince()) {
			t.Fatal("fresh before it was told")
		}
		if c.Tell(&e.Attr, 1, "f"); !n.fresh(c.freshSince()) {
			t.Fatal("not fresh after it was told")
		}
		if lose(c, n); n.fresh(c.freshSince()) {
			t.Errorf("%s: still fresh", how)
		}
	}
}
