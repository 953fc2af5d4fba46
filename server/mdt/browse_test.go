package mdt

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd"
)

// TestBrowsePages: pages of any size show every entry once, with its attributes.
func TestBrowsePages(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	p := cl.must(fid.Root, "p", dir|0o755)
	const files = 2 * mdd.BatchSize
	for i := range files {
		cl.must(p, fmt.Sprint(i), attr.TypeFifo|0o644)
	}
	for _, count := range []int{7, mdd.BatchSize, files, files + 1} {
		seen, pages := map[string]bool{}, 0
		for after := uint64(0); pages == 0 || after != 0; pages++ {
			b, err := c.h.Browse("/p", after, count)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range b.Below {
				if seen[e.Name] || e.Attr.FID != e.Child || e.Folder != p {
					t.Errorf("pages of %d: %+v", count, e)
				}
				seen[e.Name] = true
			}
			after = b.Next
		}
		if len(seen) != files || pages != (files+count-1)/count {
			t.Errorf("pages of %d: %d entries on %d pages", count, len(seen), pages)
		}
	}
}
