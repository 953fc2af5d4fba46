package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

// A writer changes objects as soon as it has the reply. If it then dies with the MDT, nobody replays its request.
func TestNoCrashBringsBackTheSizeOfBeforeAWriter(t *testing.T) {
	requests := map[string]func(*client, fid.FID) (*wirepb.EntryReply, error){
		"open":    func(cl *client, f fid.FID) (*wirepb.EntryReply, error) { return cl.open(root, f, posix.OWronly) },
		"O_TRUNC": func(cl *client, f fid.FID) (*wirepb.EntryReply, error) { return cl.open(root, f, posix.OTrunc) },
		"truncate": func(cl *client, f fid.FID) (*wirepb.EntryReply, error) {
			return cl.setattr(root, f, attr.ValidSize, &wirepb.Attr{Size: 1}, 0)
		},
	}
	for name, becomeWriter := range requests {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, func(c *cluster) { c.ivl = -1 })
			cl := c.client()
			f := cl.must(fid.Root, "f", reg|0o644)
			opened, err := cl.open(root, f, posix.OWronly)
			if err != nil {
				t.Fatal(err)
			}
			if err := cl.closeFile(f, opened.Handle, report(5, 6000000000, 0, true)); err != nil {
				t.Fatal(err)
			}
			c.restart(false)
			if _, err := becomeWriter(c.client(), f); err != nil {
				t.Fatal(err)
			}
			c.restart(true)
			if r, err := c.client().getattr(f); err != nil || r.Attr.SizeValid {
				t.Errorf("after the crash: %v, error %v; want a size that is not valid", r.GetAttr(), err)
			}
		})
	}
}

// After a swap, the writer of one file changes the objects of the other.
func TestNoCrashBringsBackTheSizeOfBeforeASwap(t *testing.T) {
	c := newCluster(t, func(c *cluster) { c.ivl = -1 })
	cl := c.client()
	written, _ := cl.written("written", 5, oneStripe())
	closed, _ := cl.written("closed", 7, oneStripe())
	if _, err := cl.open(root, written, posix.OWronly); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.swap(root, written, closed); err != nil {
		t.Fatal(err)
	}
	c.restart(true)
	if r, err := c.client().getattr(closed); err != nil || r.Attr.SizeValid {
		t.Errorf("after the crash: %v, error %v; want a size that is not valid", r.GetAttr(), err)
	}
}

// An evicted writer may still change a copy that the next writer does not ask for its size.
func TestSizeIsNotValidWhileTheCopiesAreInDoubt(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f := cl.laidOut("f", twoCopies())
	succeeds(t, c.h.Healing().Doubt(t.Context(), f))
	opened := got(cl.open(root, f, posix.OWronly))(t)
	succeeds(t, cl.closeFile(f, opened.Handle, report(5, 6000000000, 0, true)))
	if r, err := cl.getattr(f); err != nil || r.Attr.SizeValid {
		t.Errorf("got %v, error %v; want a size that is not valid", r.GetAttr(), err)
	}
}
