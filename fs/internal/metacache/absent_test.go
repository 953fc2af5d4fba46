package metacache

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/ldlm"
)

// newCacheOf returns a cache that holds all locks of these directories.
func newCacheOf(dirs ...fid.FID) *Cache {
	c := New(Options{MDTs: lmv.New(new(lmv.MDT)), NamesMax: 100})
	for _, f := range dirs {
		c.Keep(&Request{at: c.changes.now()}, lookedUp(f), Entry{})
	}
	return c
}

func TestAbsentNamesOfOneDirectoryMakeRoomForAnother(t *testing.T) {
	c := newCacheOf(one, two)
	probe := func(e Entry) {
		request := c.BeginLookup(e.Parent)
		c.KeepAbsent(&request, e)
	}
	for i := range absentMax {
		probe(Entry{Parent: one, Name: fmt.Sprint(i)})
	}
	module := Entry{Parent: two, Name: "module.so"}
	probe(module)
	if count := c.absentCount.Load(); !c.wasNotFound(module) || count > absentMax {
		t.Errorf("cached: %v, among %d names", c.wasNotFound(module), count)
	}
}

func TestListingHidesNoNewName(t *testing.T) {
	made := Entry{Parent: dir, Name: "new"}
	nothing := func(*Cache) {}
	send := func(c *Cache) { c.WillName(made) }
	reply := func(c *Cache) {
		request := c.BeginEntries(dir)
		c.EntriesChanged(&request, dir, &attr.Attr{FID: dir}, 1)
		c.ForgetAbsent(made)
	}
	recall := func(c *Cache) { c.Revoke(dir, ldlm.Update, false) }
	for name, test := range map[string]struct {
		before, during, after func(*Cache)
		absent                bool
	}{
		"nothing changes":            {nothing, nothing, nothing, true},
		"own create ends meanwhile":  {send, reply, nothing, false},
		"own create ends afterwards": {send, nothing, reply, false},
		"own create begins later":    {nothing, nothing, send, false},
		"lock goes meanwhile":        {nothing, recall, nothing, false},
		"lock goes afterwards":       {nothing, nothing, recall, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCacheOf(dir)
			test.before(c)
			listing := c.BeginLookup(dir)
			test.during(c)
			c.KeepNames(&listing, dir, []string{"old"})
			test.after(c)
			if got := c.Names.Absent(dir.Ino(), made.Name); got != test.absent {
				t.Errorf("the new name is absent: %v", got)
			}
			if c.Names.Absent(dir.Ino(), "old") {
				t.Error("the listed name is absent")
			}
		})
	}
}
