package osp_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/osp"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/quota/qmt"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

// rival starts another MDT, with an empty disk, on the cluster's OSTs.
func (c *cluster) rival(o osp.Options) *cluster {
	r := &cluster{t: c.t, pipe: c.pipe, disk: memdev.NewDisk(), osts: c.osts, o: o, env: env.New()}
	r.openMDT()
	c.t.Cleanup(r.stopMDT)
	return r
}

// wantFenced checks the results of Fenced; an empty text wants no error.
func (c *cluster) wantFenced(epoch uint64, text string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	got, err := c.set.Fenced(ctx)
	if got != epoch || (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		c.t.Fatalf("epoch %d, %v; want %d, %q", got, err, epoch, text)
	}
}

func TestLateOrphanCleanupOfADeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, osp.Options{Starts: 8})
		l := c.create(layout.Plain(1, 0))
		var by atomic.Value
		old := c.rival(osp.Options{Starts: 7, UUID: [16]byte{2}, Alone: func() bool { return false }, Superseded: func(ost string) { by.Store(ost) }})
		old.wantFenced(8, "another MDT has taken over strake-OST0000")
		if there := c.there(l.Components[0].Stripes[0]); !there || by.Load() != "strake-OST0000" {
			t.Fatalf("the successor's object is there: %t; superseded by %v", there, by.Load())
		}
	})
}

func TestRestoredMDTRaisesItsEpochOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := newCluster(t, 2, osp.Options{Starts: 8})
		for i := range byte(2) {
			restored := before.rival(osp.Options{Starts: 3, UUID: [16]byte{2 + i}})
			restored.wantFenced(9+uint64(i), "")
			time.Sleep(time.Second) // The other one tries to come back.
			before.wantFenced(9+uint64(i), "another MDT")
			restored.create(layout.Plain(2, 0))
			before = restored
		}
	})
}

func TestFencedNamesOSTsThatAreAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, osp.Options{Starts: 1})
		c.stopMDT()
		c.stopOST(1)
		c.openMDT()
		c.wantFenced(1, "no reply from strake-OST0001: start")
		if err := c.set.SetOST(1, []string{"oss1"}, false); err != nil {
			t.Fatal(err)
		}
		c.wantFenced(1, "")
	})
}

func TestReplicatedMDTUsesNoOSTWithoutTheFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var replicated, upgraded atomic.Bool
		pipe := rpc.NewPipe()
		connect := func(i layout.OSTIndex, addresses []string, ev osp.Events) (osp.Remote, error) {
			return rpc.NewImport(rpc.ImportOptions{
				Transport: pipe, Addresses: addresses, Target: osp.TargetName("strake", i), Kind: rpc.KindMDT, OnConnect: ev.Connected,
				PrepareConnect: ev.PrepareConnect, CheckConnect: func(r *wirepb.ConnectReply) error {
					if !upgraded.Load() {
						r.Features &^= uint64(wire.FeatureFence)
					}
					return ev.CheckConnect(r)
				},
			})
		}
		c := newClusterOn(t, pipe, 1, osp.Options{Starts: 1, Alone: func() bool { return !replicated.Load() }, Connect: connect})
		l := c.create(layout.Plain(1, 0))
		c.wantFenced(1, "upgrade")
		replicated.Store(true)
		c.publish(func(tx *store.Tx, e *env.Env) { c.set.Destroy(tx, e, &l) })
		c.commit()
		time.Sleep(2 * time.Second)
		if state := c.set.OSTs()[0].State(); state != "down" || !c.there(l.Components[0].Stripes[0]) {
			t.Fatalf("the OST is used, and %s", state)
		}
		upgraded.Store(true)
		eventually(t, "the object is destroyed", func() bool { return !c.there(l.Components[0].Stripes[0]) })
		c.wantFenced(1, "")
	})
}

func TestManyOrphansDoNotDelayTheFirstCreate(t *testing.T) { synctest.Test(t, manyOrphans) }

func manyOrphans(t *testing.T) {
	c := newCluster(t, 1, osp.Options{CreateCount: 600})
	kept := c.create(layout.Plain(1, 0)).Components[0].Stripes[0]
	c.stopMDT()
	c.o.CreateCount = 0
	c.startMDT()
	made := c.create(layout.Plain(1, 0)).Components[0].Stripes[0]
	first, last := kept, made
	first.Object.ID++
	last.Object.ID--
	if !c.there(first) {
		t.Fatal("the create has waited for the orphans")
	}
	c.commit()
	eventually(t, "the orphans are swept", func() bool { return c.rows(osp.TablesAt(0).Kept) == 0 })
	if got := [...]bool{c.there(kept), c.there(first), c.there(last), c.there(made)}; got != [...]bool{true, false, false, true} {
		t.Fatalf("a file's object, the first and the last orphan, and a new object are there: %v", got)
	}
}

// silent is an OST that never replies to DISCONNECT.
type silent struct{ osp.Remote }

func (s silent) Close(ctx context.Context) error {
	<-ctx.Done()
	return errors.Join(ctx.Err(), s.Remote.Close(ctx))
}

func TestCloseWaitsForNoOST(t *testing.T) {
	for crash, limit := range map[bool]time.Duration{true: 0, false: time.Second / 4} {
		synctest.Test(t, func(t *testing.T) {
			pipe := rpc.NewPipe()
			c := newClusterOn(t, pipe, 2, osp.Options{Connect: func(i layout.OSTIndex, addresses []string, ev osp.Events) (osp.Remote, error) {
				imp, err := rpc.NewImport(rpc.ImportOptions{
					Transport: pipe, Addresses: addresses, Target: osp.TargetName("strake", i), Kind: rpc.KindMDT, OnConnect: ev.Connected,
				})
				go func() { _ = imp.Connect(t.Context()) }()
				return silent{imp}, err
			}})
			c.stopOST(1)
			time.Sleep(4 * time.Second)
			l := c.create(layout.Plain(1, 0))
			c.publish(func(tx *store.Tx, e *env.Env) { c.set.Destroy(tx, e, &l) })
			if crash {
				c.device.Crash()
			}
			time.Sleep(time.Second)
			began := time.Now()
			c.stopMDT()
			if took, there := time.Since(began), c.there(l.Components[0].Stripes[0]); took > limit || !there {
				t.Fatalf("crash %t: Close took %v; the object of an uncommitted unlink is there: %t", crash, took, there)
			}
		})
	}
}

// The successor lifts a limit that it knows only if its predecessor has committed it before the reply.
func TestQuotaMasterWithAnEarlierClockIsObeyed(t *testing.T) {
	c, disk, id := newCluster(t, 1, osp.Options{Starts: 1}), memdev.NewDisk(), quota.ID{Kind: quota.User, Num: 7}
	const set, forget = 3, 6
	for i, cmd := range []uint32{set, forget} {
		dev, err := memdev.Open(disk, memdev.Options{Specs: qmt.Specs(), CommitInterval: -1})
		if err != nil {
			t.Fatal(err)
		}
		m, err := qmt.New(qmt.Options{Device: dev, Tables: qmt.TablesAt(0), Inodes: quota.NewBook(nil),
			Slaves: func() []qmt.Slave { return []qmt.Slave{c.set.OSTs()[0]} }, Clock: func() time.Time { return time.Now().AddDate(0, 0, -i) }})
		if err != nil {
			t.Fatal(err)
		}
		q := &wirepb.QuotactlRequest{Cmd: cmd, Kind: uint32(id.Kind), Id: id.Num, Valid: 3, Limits: &wirepb.QuotaLimits{BlockHard: 1 << 20}}
		err = m.Quotactl(t.Context(), &attr.Cred{}, q, &wirepb.QuotactlReply{})
		if limited := c.osts[0].ost.Usage().Account(id).Held.Load(); err != nil || limited != (cmd == set) {
			t.Errorf("command %d: %v; limited at the OST: %t", cmd, err, limited)
		}
		dev.Crash()
		m.Close()
		_ = dev.Close()
		c.stopMDT()
		c.o.Starts++
		c.startMDT()
	}
}
