package metacache

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/lmv"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/mdc"
)

// newCache returns a cache whose MDT has no connection and no lock cache.
func newCache() *Cache { return New(Options{MDTs: lmv.New(new(lmv.MDT))}) }

// lookedUp is the answer to a lookup: f, under a new lock with all bits.
func lookedUp(f fid.FID) *mdc.Entry {
	return &mdc.Entry{Attr: attr.Attr{FID: f}, Lock: ldlm.Handle(f.OID), Bits: Wanted}
}

// believes reports whether e is answered from the cache with f.
func (c *Cache) believes(e name, f fid.FID) bool {
	n := c.inodes.byName(e)
	if n == nil || n.fid != f {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.valid&ldlm.Lookup != 0 && n.leadsLocked(e)
}

var (
	dir   = fid.FID{Seq: 7, OID: 1}
	one   = fid.FID{Seq: 7, OID: 2}
	two   = fid.FID{Seq: 7, OID: 3}
	here  = name{dir.Ino(), "here"}
	there = name{dir.Ino(), "there"}
)

// TestALookupBesideAnOwnChangeIsNotBelieved: whatever order the answers to a lookup and to this client's own change of that name
// come in, the cache does not lead to what was removed.
func TestALookupBesideAnOwnChangeIsNotBelieved(t *testing.T) {
	for _, known := range []bool{false, true} {
		for _, late := range []bool{false, true} {
			c := newCache()
			if known {
				c.keep(&Request{at: c.changes.now()}, lookedUp(one), false, here)
				if !c.believes(here, one) {
					t.Fatal("a lookup that nothing disturbs is not believed")
				}
			}
			k := Request{at: c.changes.now()} // the lookup is sent
			c.inodes.hide(here)               // the change is sent
			if !late {
				c.keep(&k, lookedUp(one), false, here)
			}
			pk := c.BeginEntries(dir)
			c.EntriesChanged(&pk, dir, &attr.Attr{FID: dir}, 1)
			c.Removed(HiddenName{entry: here})
			if late {
				c.keep(&k, lookedUp(one), false, here)
			}
			if c.believes(here, one) {
				t.Errorf("known %v, lookup late %v: the entry that was removed is believed", known, late)
			}
		}
	}
}

// TestAGetattrBesideAnOwnChangeIsNotBelieved: the getattr brings the lock and the old mode, so the reply to the chmod brings no lock.
func TestAGetattrBesideAnOwnChangeIsNotBelieved(t *testing.T) {
	for _, known := range []bool{false, true} {
		c := newCache()
		if known {
			c.keep(&Request{}, &mdc.Entry{Attr: attr.Attr{FID: one}, Lock: 1, Bits: ldlm.Lookup}, false, here)
		}
		getattr, chmod := c.BeginReport(one), c.BeginReport(one)
		c.Invalidate(one)
		c.Keep(&getattr, lookedUp(one), Entry{})
		c.KeepChange(&chmod, &mdc.Entry{Attr: attr.Attr{FID: one, Mode: 0o600}}, Entry{})
		var a attr.Attr
		if c.Peek(one, &a) && a.Mode != 0o600 {
			t.Errorf("known %v: the mode from before the chmod is believed", known)
		}
	}
}

// TestARenameMovesOnlyWhatTheServerMoved: another client may have exchanged the names before the server came to a rename.
func TestARenameMovesOnlyWhatTheServerMoved(t *testing.T) {
	rename := func(c *Cache, moved fid.FID, meanwhile func()) {
		from, to := c.inodes.hide(here), c.inodes.hide(there)
		meanwhile()
		pk := c.BeginEntries(dir)
		c.EntriesChanged(&pk, dir, &attr.Attr{FID: dir}, 1)
		c.Renamed(from, to, &mdc.Renamed{Moved: attr.Attr{FID: moved}}, false)
	}
	tests := []struct {
		name      string
		moved     fid.FID
		meanwhile func(c *Cache)
		want      bool
	}{
		{"alone", one, func(*Cache) {}, true},
		{"another inode was moved", two, func(*Cache) {}, false},
		{"the lock went and came back", one, func(c *Cache) {
			c.Revoke(one, Wanted, true)
			c.keep(&Request{at: c.changes.now()}, lookedUp(one), false, name{dir.Ino(), "elsewhere"})
		}, false},
	}
	for _, tt := range tests {
		c := newCache()
		c.keep(&Request{at: c.changes.now()}, lookedUp(one), false, here)
		rename(c, tt.moved, func() { tt.meanwhile(c) })
		if got := c.believes(there, one); got != tt.want {
			t.Errorf("%s: the new name leads to the inode: %v, want %v", tt.name, got, tt.want)
		}
		if c.believes(here, one) {
			t.Errorf("%s: the old name is believed", tt.name)
		}
	}
}

func TestChangesAreSeenAfterTheirMark(t *testing.T) {
	c := &newCache().changes
	before := c.now()
	c.mark(42)
	if !c.since(42, before) {
		t.Fatal("a change after the fetch is not seen")
	}
	if c.since(42, c.now()) {
		t.Fatal("a change before the fetch is taken for later")
	}
}
