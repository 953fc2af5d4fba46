package osc

import (
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lockcache"
)

// After a swap of layouts, a prefetch may still name the object's former file. A recall has to drop the pages of the present one.
func TestPrefetchLeavesALockWithItsFile(t *testing.T) {
	former, present := fid.FID{Seq: fid.SeqFirst, OID: 1}, fid.FID{Seq: fid.SeqFirst, OID: 2}
	v := new(cover)
	v.home.Store(&home{file: present})
	o := &Object{file: former, comp: new(layout.Component), prefetches: true}
	new(Pin).take(o, &lockcache.Grant{Data: v})
	if got := v.home.Load().file; got != present {
		t.Errorf("the lock covers the pages of %v, want %v", got, present)
	}
}
