package mdt

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qmt"
	"github.com/strakefs/strake/store/memdev"
)

// withLimit gives the MDT a quota master without OSTs, and a user a hard limit of space.
func withLimit(uid uint32, hard uint64) func(*cluster) {
	return func(c *cluster) {
		dev := got(memdev.Open(memdev.NewDisk(), memdev.Options{Specs: qmt.Specs()}))(c.t)
		var m *qmt.Master
		c.book = quota.NewBook(func(a *quota.Account) { m.Opened(a) })
		m = got(qmt.New(qmt.Options{Device: dev, Tables: qmt.TablesAt(0), Inodes: c.book, Slaves: func() []qmt.Slave { return nil }}))(c.t)
		c.limited = m
		c.t.Cleanup(func() { m.Close(); dev.Close() })
		c.setLimit(uid, hard)
	}
}

func (c *cluster) setLimit(uid uint32, hard uint64) {
	const set, blockHard = 3, 2
	q := &wirepb.QuotactlRequest{Cmd: set, Kind: uint32(quota.User), Id: uid, Valid: blockHard, Limits: &wirepb.QuotaLimits{BlockHard: hard}}
	got(0, c.limited.Quotactl(c.t.Context(), &attr.Cred{}, q, &wirepb.QuotactlReply{}))(c.t)
}

// TestDataReachesALimit: clients that gather what they may, and send it last of all, use a limit to its last block and no further.
func TestDataReachesALimit(t *testing.T) {
	const hard = 32 * mib
	c, user := newCluster(t, withLimit(7, hard)), who{uid: 7, gid: 7}
	cl := c.client()
	p := cl.must(fid.Root, "p", dir|0o777, withLayout(onMDT(smallEnd)))
	late := make(chan func(), hard/smallEnd)
	fill := func(cl *client, name string) {
		for i := range 2 * hard / smallEnd {
			made, err := cl.make(user, p, fmt.Sprint(name, i), reg|0o644, withOpen(posix.ORdwr))
			if err != nil {
				t.Error(err)
				return
			}
			r := dataOf(fidOf(made.Attr), bytesAt(0, smallEnd, 1))
			if r.Check = made.Data.Gather == 0; !r.Check {
				late <- func() { got(cl.bring(r))(t) }
			} else if _, err := cl.bring(r); err != nil {
				wantKind(t, "at the limit", err, status.Quota)
				return
			}
		}
	}
	var all sync.WaitGroup
	for _, name := range []string{"a", "b", "c"} {
		cl := c.client()
		all.Go(func() { fill(cl, name) })
	}
	all.Wait()
	fill(cl, "d")
	if close(late); len(late) == 0 {
		t.Error("nothing could be gathered, far from the limit")
	}
	for send := range late {
		send()
	}
	if a := c.account(7); a.Bytes.Load() != hard || a.Promised.Load() != 0 {
		t.Errorf("%d bytes used and %d promised of %d", a.Bytes.Load(), a.Promised.Load(), hard)
	}
	r := dataOf(fidOf(got(cl.make(user, p, "root's", reg|0o644, withOpen(posix.ORdwr)))(t).Attr), bytesAt(0, 1, 1))
	r.Check, r.Exempt = true, true
	got(cl.bring(r))(t)
	r.Exempt = false
	got(cl.bring(r))(t) // It takes no more space.
	synced := c.dev.Commit()
	if drift, err := c.h.countUsage(false); errors.Join(synced, err) != nil || len(drift) > 0 {
		t.Errorf("counted anew: %v (%v, %v)", drift, synced, err)
	}
}

// TestPromisesEnd: with the last writer, however it goes.
func TestPromisesEnd(t *testing.T) {
	c := newCluster(t, withLimit(7, 1<<30))
	a, b := c.client(), c.client()
	p := a.must(fid.Root, "p", dir|0o777, withLayout(onMDT(smallEnd)))
	r := got(a.make(who{uid: 7}, p, "f", reg|0o644, withOpen(posix.ORdwr)))(t)
	got(b.open(root, fidOf(r.Attr), posix.ORdwr))(t)
	got(a.bring(lastOf(fidOf(r.Attr), r.Handle, bytesAt(0, 1, 1))))(t)
	if n := c.account(7).Promised.Load(); n != smallEnd-4096 {
		t.Errorf("%d bytes are promised to the writer that is left", n)
	}
	for _, x := range c.h.Target().Exports() {
		if x.UUID == b.uuid {
			c.h.ExportGone(x)
		}
	}
	if n := c.account(7).Promised.Load(); n != 0 {
		t.Errorf("%d bytes are promised to nobody", n)
	}
}

// TestALoweredLimitEndsPromises: what was decided while the limit was far is not used again.
func TestALoweredLimitEndsPromises(t *testing.T) {
	c := newCluster(t, withLimit(7, 1<<30))
	cl := c.client()
	p := cl.must(fid.Root, "p", dir|0o777, withLayout(onMDT(smallEnd)))
	gathers := func(name string) bool {
		return got(cl.make(who{uid: 7}, p, name, reg|0o644, withOpen(posix.ORdwr)))(t).Data.Gather > 0
	}
	if !gathers("first") || !gathers("second") {
		t.Error("nothing may be gathered, far from the limit")
	}
	if c.setLimit(7, mib); gathers("third") {
		t.Error("space is promised near the limit")
	}
}
