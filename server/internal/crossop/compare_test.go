package crossop

import (
	"fmt"
	"maps"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

// facts counts what MDTs have, by descriptions without stamps and cookies. So the facts of several MDTs add up to those of a single one.
type facts map[string]int64

func (c *cluster) scan(m *mdt, table store.Table, visit func(key, value []byte)) {
	c.must(m.device.Scan(env.New(), table, nil, nil, func(key, value []byte) bool {
		visit(key, value)
		return true
	}))
}

func (c *cluster) addRecords(to facts, m *mdt) {
	add := func(owner fid.FID, what ...any) {
		if !m.Core.NS.Has(owner) {
			c.t.Errorf("a record of %v is on another MDT: %v", owner, what)
		}
		to[fmt.Sprintf("%v %+v", owner, what)]++
	}
	c.scan(m, tableInode, func(key, value []byte) {
		var n record.Inode
		c.must(n.DecodeRecord(key, value))
		add(n.FID, "inode", n.Attr, n.State, n.Entries, n.Links, n.Trash)
	})
	c.scan(m, tableDirent, func(key, value []byte) {
		var d record.Dirent
		c.must(d.Decode(key, value))
		add(c.fidOf(key), "entry", string(d.Name), d.Child, d.Kind)
	})
	c.scan(m, tableOrphan, func(key, _ []byte) { add(c.fidOf(key), "orphan") })
	c.scan(m, tableTrash, func(key, value []byte) {
		entry, err := record.DecodeTrashed(key, value)
		c.must(err)
		add(entry.FID, "trash", entry)
	})
	c.scan(m, tableChangelog, func(_, value []byte) {
		var r changelog.Record
		c.must(r.Decode(value))
		to[fmt.Sprint("changelog ", r.Type, r.Flags, r.Time, r.UID, r.Target, r.Parent, r.Name, r.Source, r.SourceParent, r.SourceName)]++
	})
}

func (c *cluster) fidOf(key []byte) fid.FID {
	f, err := fid.FromKey(key)
	c.must(err)
	return f
}

func (c *cluster) factsOf(mdts ...*mdt) facts {
	all := facts{}
	for _, m := range mdts {
		c.addRecords(all, m)
		c.scan(m, tableUsage, func(key, value []byte) {
			owner, usage, err := quota.ParseUsage(key, value)
			c.must(err)
			all[fmt.Sprint("stored usage of ", owner)] += usage.Inodes
		})
		for uid := range uint32(userCount) {
			all[fmt.Sprint("counted usage of ", uid)] += accountOf(m, uid).Count.Load()
		}
	}
	return all
}

func accountOf(m *mdt, uid uint32) *quota.Account {
	return m.Core.NS.Usage.Of(quota.Owner{UID: uid}).Of[0]
}

// compare ends the test unless the several MDTs together have what the single one has.
func (c *cluster) compare() {
	c.t.Helper()
	c.settle()
	got, want := c.factsOf(c.mdts[0].Load(), c.mdts[1].Load(), c.mdts[2].Load()), c.factsOf(c.single)
	both := maps.Clone(got)
	maps.Copy(both, want)
	for fact := range both {
		if got[fact] != want[fact] {
			c.t.Errorf("%d times on several MDTs, %d times on one: %q", got[fact], want[fact], fact)
		}
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}
