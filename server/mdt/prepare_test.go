package mdt

import (
	"path"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd"
	"github.com/strakefs/strake/server/internal/mdop"
	"github.com/strakefs/strake/server/quota"
)

// prepareRename prepares, without a request, root's rename of one path to another.
func (c *cluster) prepareRename(from, to string) (*mdop.Op, *mdd.Rename) {
	o := c.h.ops.Own()
	o.By.Cred = &attr.Cred{}
	r := &mdd.Rename{
		From: c.at(path.Dir(from)), FromName: []byte(path.Base(from)),
		To: c.at(path.Dir(to)), ToName: []byte(path.Base(to)),
	}
	succeeds(c.t, o.Admit(c.t.Context(), mdop.Normal))
	succeeds(c.t, o.PrepareRename(c.t.Context(), r))
	return o, r
}

// While a rename is prepared nobody sees it, and a rival for its name waits. Then the rival meets its outcome.
func TestHeldRename(t *testing.T) {
	for name, k := range map[string]struct {
		apply, publish bool
		// rival is the result of the unlink of the old name.
		rival status.Kind
	}{
		"applied":             {apply: true, publish: true, rival: status.NotExist},
		"aborted":             {},
		"aborted after apply": {apply: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			cl, locks := c.client(), c.h.ldlm.Namespace()
			c.touch(cl, root, "a/ a/old b/ b/new")
			a, b := c.at("a"), c.at("b")
			moved, replaced := c.at("a/old"), c.at("b/new")

			o, r := c.prepareRename("/a/old", "/b/new")
			rival := make(chan error, 1)
			go func() { rival <- errorOf(cl.unlink(root, a, "old", false)) }()
			until(t, "the rival's wait", func() bool { return locks.WaitingCount() == 1 })
			cl.must(b, "unrelated", reg|0o644)
			if k.apply {
				succeeds(t, o.ApplyRename(r))
			}
			if c.at("a/old") != moved || c.at("b/new") != replaced || len(rival) != 0 {
				t.Error("a rename that is not published has had an effect")
			}

			want := replaced
			if k.publish {
				got(o.Publish())(t)
				want = moved
			}
			o.End()
			wantKind(t, "the rival", <-rival, k.rival)
			if f := c.at("b/new"); f != want {
				t.Errorf("the new name leads to %v, want %v", f, want)
			}
			until(t, "the release of all locks", func() bool { return locks.LockCount() == 0 })
			succeeds(t, c.h.ops.WaitCommitted(t.Context()))
			checkDevice(t, c.dev)
		})
	}
}

// A prepared create counts against its owner's limits, until it is aborted.
func TestAbortedCreateIsNotCharged(t *testing.T) {
	c := newCluster(t)
	c.h.ns.OverBound = func(*quota.Account, int64) error { return nil }
	cl := c.client()
	o, before := c.h.ops.Own(), c.h.usage.Count()
	o.By.Cred = &attr.Cred{UID: 7}
	create := mdop.Create{
		Parent:     cl.must(rootFID, "d", dir|0o777),
		CreateArgs: mdd.CreateArgs{FID: cl.next(), Name: []byte("f"), Mode: attr.TypeFifo},
	}
	succeeds(t, o.Admit(t.Context(), mdop.Normal))
	succeeds(t, o.PrepareCreate(t.Context(), &create))
	prepared := c.h.usage.Count() - before
	o.End()
	if aborted := c.h.usage.Count() - before; prepared != 2 || aborted != 1 {
		t.Errorf("with the directory, %d inodes are charged while it is prepared, and %d afterwards", prepared, aborted)
	}
}

func TestChangeNeedsAdmission(t *testing.T) {
	c := newCluster(t)
	o, before := c.h.ops.Own(), c.kv.Last()
	defer o.End()
	o.Begin()
	o.Txn.DeleteSequence(fid.SeqFirst)
	defer func() {
		if recover() == nil || c.kv.Last() != before {
			t.Error("a change that has not been admitted was published")
		}
	}()
	_, _ = o.Publish()
}
