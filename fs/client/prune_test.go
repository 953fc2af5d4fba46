package client

import (
	"strconv"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
)

// pruningKernel counts what it is told.
type pruningKernel struct {
	Kernel
	lacks           bool
	dropped, unused int
}

func (k *pruningKernel) DropAttr(fid.FID, bool)             { k.dropped++ }
func (k *pruningKernel) DropEntries(fid.FID, []Entry, bool) { k.dropped++ }
func (k *pruningKernel) Unused(fid.FID)                     { k.unused++ }
func (k *pruningKernel) Lacks(fid.FID, time.Time) bool      { return k.lacks }

func TestFilesOfLargeDirectoriesLeaveTheKernel(t *testing.T) {
	for how, v := range map[string]struct {
		files           int
		pages           bool
		lacks           bool
		dropped, unused int
	}{
		"small directory": {files: 10, dropped: 2},
		"in the kernel":   {files: largeDirectory, dropped: 2, unused: 1},
		"with pages":      {files: largeDirectory, pages: true, dropped: 2},
		"pruned already":  {files: largeDirectory, lacks: true},
	} {
		c, k := believer(), &pruningKernel{lacks: v.lacks}
		c.kernel.Store(&kernelRef{k})
		var n *node
		for i := range v.files {
			e := lookedUp(fid.FromIno(fid.Root.Ino() + 1 + uint64(i)))
			e.Attr.Mode, e.Attr.Nlink, e.Attr.SizeValid = attr.TypeFile, 1, true
			c.keep(&asked{at: c.changes.now()}, e, false, name{1, strconv.Itoa(i)})
			c.Tell(&e.Attr, 1, strconv.Itoa(i))
			n = c.nodes.find(e.Attr.FID.Ino())
		}
		n.cookie.Store(3)
		n.pages = v.pages
		if c.revoke(n, wanted, false); k.dropped != v.dropped || k.unused != v.unused {
			t.Errorf("%s: %+v", how, k)
		}
	}
}
