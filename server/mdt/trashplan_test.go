package mdt

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/trash"
)

// rmBy is rm as part of a removal.
func (c *cluster) rmBy(cl *client, removal uint64, paths string) {
	for p := range strings.FieldsSeq(paths) {
		parent := c.at(filepath.Join("/", p, ".."))
		q := &wirepb.UnlinkRequest{Caller: root.pb(), ParentSeq: uint64(parent.Seq), ParentOid: parent.OID,
			Name: []byte(filepath.Base(p)), Rmdir: strings.HasSuffix(p, "/"), Remover: &wirepb.Remover{Removal: removal}}
		got(0, cl.do(wire.OpUnlink, q, &wirepb.UnlinkReply{}))(c.t)
	}
}

func TestTrashRemovalOutlastsPausesAndReplays(t *testing.T) {
	c := trashCluster(t, windowed)
	cl := c.keeper()
	c.touch(cl, root, "d/ d/earlier d/a d/b d/meanwhile live/ live/a live/b live/other")
	c.rmBy(cl, 10, "d/earlier")
	c.rmBy(cl, 11, "d/a live/a")
	c.later(time.Hour)
	c.touch(cl, root, "d/younger")
	c.rmBy(cl, 12, "d/meanwhile d/younger live/other")
	c.restart(true)
	c.h.trash.SetEnabled(true)
	c.later(time.Hour)
	recoverAll(t, cl)
	c.rmBy(cl, 11, "d/b d/ live/b")
	checkDevice(t, c.dev)
	succeeds(t, cl.restore(root, "d", ""), cl.restore(root, "live", ""))
	cl.wantTrash(t, root, rootFID, "d/earlier d/younger live/other")
}

func TestTrashOfAnOlderFormat(t *testing.T) {
	c := trashCluster(t)
	c.h.o.Format = func() uint64 { return trash.FormatRemovers - 1 }
	c.stopClockAfter(0)
	cl := c.client()
	c.touch(cl, root, "d/ d/db d/db-journal")
	c.rmBy(cl, 10, "d/db-journal")
	c.stopClockAfter(20 * time.Second)
	c.rmBy(cl, 11, "d/db d/")
	entries, _, err := c.h.ns.ReadTrash(env.New(), nil)
	if err != nil || len(entries) != 3 || entries[0].Extended {
		t.Fatalf("%+v: %v", entries, err)
	}
	succeeds(t, cl.restore(root, "d", ""))
	cl.wantTrash(t, root, rootFID, "d/db-journal")
}

func TestTrashPurgeConcernsItsOwnRemoval(t *testing.T) {
	c := trashCluster(t)
	cl := c.client()
	c.touch(cl, root, "whole/ whole/old part/ part/a")
	c.rmBy(cl, 10, "whole/old part/a")
	got(c.h.Trash().Reclaim(t.Context(), Shortage{Inodes: 99, OnMDT: true}))(t)
	c.rmBy(cl, 11, "whole/")
	c.later(time.Hour)
	c.rmBy(cl, 10, "part/")
	for path, want := range map[string]bool{"whole": false, "part": true} {
		plan := got(cl.trash(root, rootFID, virtual.TrashRequest{Verb: virtual.TrashPlan, Path: []byte(path)}))(t)
		if plan.Incomplete != want {
			t.Errorf("%s: %+v", path, plan)
		}
	}
}
