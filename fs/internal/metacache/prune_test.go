package metacache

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
		c, k := newCache(), &pruningKernel{lacks: v.lacks}
		c.SetKernel(k)
		var n *inode
		for i := range v.files {
			e := lookedUp(fid.FromIno(fid.Root.Ino() + 1 + uint64(i)))
			e.Attr.Mode, e.Attr.Nlink, e.Attr.SizeValid = attr.TypeFile, 1, true
			c.keep(&Request{at: c.changes.now()}, e, false, name{1, strconv.Itoa(i)})
			c.Allow(&e.Attr, 1, strconv.Itoa(i))
			n = c.inodes.find(e.Attr.FID)
		}
		n.cookie.Store(3)
		n.hasPages = v.pages
		c.Revoke(n.fid, Wanted, false)
		if k.dropped != v.dropped || k.unused != v.unused {
			t.Errorf("%s: %+v", how, k)
		}
	}
}
