package mdt

import (
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/store"
)

func eachRecord(t *testing.T, dev store.Device, table string, fn func(key, value []byte)) {
	t.Helper()
	index := slices.IndexFunc(testSpecs(), func(spec store.Spec) bool { return spec.Name == table })
	succeeds(t, dev.Scan(env.New(), store.Table(index), nil, nil, func(key, value []byte) bool {
		fn(key, value)
		return true
	}))
}

// checkKeptAreOrphans checks that no file has an object that a recovery has kept as an orphan. Such objects may exist after complete
// replays too: a create that fails gives its objects back, while another create has taken later ones.
func checkKeptAreOrphans(t *testing.T, dev store.Device) {
	t.Helper()
	var ranges []osp.Kept
	eachRecord(t, dev, "kept_objects", func(key, value []byte) {
		kept, _, err := osp.DecodeKept(key, value)
		succeeds(t, err)
		ranges = append(ranges, kept)
	})
	eachRecord(t, dev, "inode", func(key, value []byte) {
		var n record.Inode
		var l layout.Layout
		succeeds(t, n.DecodeRecord(key, value))
		if !n.IsFile() || len(n.Layout) == 0 {
			return
		}
		succeeds(t, n.DecodeLayout(&l))
		for o := range l.Objects {
			for _, kept := range ranges {
				if kept.OST == o.OST && kept.First <= o.Object.ID && o.Object.ID <= kept.Last {
					t.Errorf("object %v of %v is kept as an orphan", o.Object, n.FID)
				}
			}
		}
	})
}

func TestReplayKeepsAnObjectThatWasGivenBack(t *testing.T) {
	c := newCluster(t, windowed)
	cl := c.keeper()
	everywhere := layout.Plain(layout.CountAll, 0)
	cl.laidOut("first", everywhere.Append(nil))
	c.commit()
	unused := got(c.set.Reserve(t.Context(), osp.CopyWish{}))(t)
	object := unused.Stripes()[0]
	cl.laidOut("second", everywhere.Append(nil))
	unused.Cancel()
	c.restart(true)
	succeeds(t, cl.keeps.replay())
	found := false
	eachRecord(t, c.dev, "kept_objects", func(key, value []byte) {
		kept, _, _ := osp.DecodeKept(key, value)
		found = found || kept == osp.Kept{OST: object.OST, First: object.Object.ID, Last: object.Object.ID}
	})
	if !found {
		t.Errorf("%v is not kept, so nothing would destroy it", object)
	}
	checkKeptAreOrphans(t, c.dev)
}

// A message that a request owns must not get into the pool, whose next user would share it.
func TestReplayPoolsNoPartOfItsRequest(t *testing.T) {
	q := requestOf(env.New())
	q.rep.attr.Uid = 7
	q.rep.unlink.Attr = &q.rep.attr
	q.rep.rename.Moved = &q.rep.attr
	q.rep.xattr.Attr = &q.rep.attr
	for _, op := range []wire.Op{wire.OpUnlink, wire.OpRename, wire.OpSetxattr} {
		got(q.decodeFirstReply(op, nil))(t)
		if q.rep.attr.Uid != 7 { // The pool clears what it takes.
			t.Fatalf("a replay of %v has given the request's attributes to the pool", op)
		}
	}
}
