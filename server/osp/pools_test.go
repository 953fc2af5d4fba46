package osp_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/osp"
)

// param is the one parameter of a name.
func param(t *testing.T, r *stats.Registry, name string) stats.Node {
	t.Helper()
	nodes, err := r.List(name, false)
	if err != nil || len(nodes) != 1 {
		t.Fatal(name, nodes, err)
	}
	return nodes[0]
}

func set(t *testing.T, r *stats.Registry, name, value string) {
	t.Helper()
	n := param(t, r, name)
	if err := n.Set(value); err != nil {
		t.Fatalf("%s=%s: %v", name, value, err)
	}
}

func inPool(name string) layout.Layout {
	l := layout.Plain(1, 0)
	l.Components[0].Pool = name
	return l
}

// used makes files and tells which OSTs they are on, and which pool their layouts name.
func (c *cluster) used(files int, tmpl layout.Layout) (osts []layout.OSTIndex, pool string) {
	c.t.Helper()
	for range files {
		l := c.create(tmpl)
		osts, pool = append(osts, l.Components[0].Stripes[0].OST), l.Components[0].Pool
	}
	slices.Sort(osts)
	return slices.Compact(osts), pool
}

func (c *cluster) expect(what string, tmpl layout.Layout, pool string, osts ...layout.OSTIndex) {
	c.t.Helper()
	if got, name := c.used(20, tmpl); !slices.Equal(got, osts) || name != pool {
		c.t.Errorf("%s: files are on %v in pool %q, want %v in %q", what, got, name, osts, pool)
	}
}

// TestPools: files go to their pool's OSTs, as these are at the moment; a pool that is gone or empty is passed over.
func TestPools(t *testing.T) {
	c := newCluster(t, 4, osp.Options{})
	c.set.SetPools([]layout.Pool{{Name: "flash", OSTs: []layout.OSTIndex{1, 3, 9}}, {Name: "none-yet"}})
	c.expect("in the pool", inPool("flash"), "flash", 1, 3)
	c.expect("in no pool", layout.Plain(1, 0), "", 0, 1, 2, 3)
	c.expect("in an empty pool", inPool("none-yet"), "none-yet", 0, 1, 2, 3)
	if l := c.create(func() layout.Layout { l := inPool("flash"); l.Components[0].StripeCount = layout.CountAll; return l }()); len(l.Components[0].Stripes) != 2 {
		t.Errorf("stripes on all OSTs of the pool: %v", l.Components[0].Stripes)
	}
	outside := inPool("flash")
	outside.Components[0].StripeOffset = 2
	if _, err := c.set.Allocate(ctx10(t), &outside, fid.Root); !errors.Is(err, status.Invalid) || !strings.Contains(err.Error(), "pool flash has no OST with index 2") {
		t.Errorf("an OST outside the pool: %v", err)
	}
	for name, want := range map[string]string{"flash": "", "": "", "none-yet": "has no OSTs", "absent": `no pool "absent"`} {
		l := inPool(name)
		err := c.set.CheckPools(&l)
		if (err == nil) != (want == "") || err != nil && (!errors.Is(err, status.Invalid) || !strings.Contains(err.Error(), want)) {
			t.Errorf("pool %q: %v", name, err)
		}
	}
	lod := "lod.strake-MDT0000-mdtlov."
	n := param(t, c.o.Stats, lod+"pools.flash")
	if text, _ := n.Text(); text != "strake-OST0001_UUID\nstrake-OST0003_UUID\nstrake-OST0009_UUID" {
		t.Error(text)
	}
	c.set.SetPools([]layout.Pool{{Name: "flash", OSTs: []layout.OSTIndex{2}}})
	c.expect("in the changed pool", inPool("flash"), "flash", 2)
	if nodes, err := c.o.Stats.List(lod+"pool*.none-yet", false); err != nil || len(nodes) != 0 {
		t.Error("a pool that is gone is still shown", nodes, err)
	}
	c.set.SetPools(nil)
	c.expect("in a destroyed pool", inPool("flash"), "flash", 0, 1, 2, 3)
}

// TestSpill: a pool that is used to its threshold sends new files to its target, and that one to its own.
func TestSpill(t *testing.T) {
	c := newCluster(t, 3, osp.Options{})
	c.set.SetPools([]layout.Pool{
		{Name: "flash", OSTs: []layout.OSTIndex{0}}, {Name: "disk", OSTs: []layout.OSTIndex{1}}, {Name: "tape", OSTs: []layout.OSTIndex{2}},
	})
	pool := "lod.strake-MDT0000-mdtlov.pool."
	set(t, c.o.Stats, pool+"flash.spill_target", "disk")
	set(t, c.o.Stats, pool+"disk.spill_target", "tape")
	set(t, c.o.Stats, pool+"flash.spill_threshold_pct", "80%")
	for value, want := range map[string]string{"flash": "circle: tape, flash, disk, tape", "tape": "circle", "absent": "no pool"} {
		n := param(t, c.o.Stats, pool+"tape.spill_target")
		if err := n.Set(value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("tape spills over to %s: %v", value, err)
		}
	}
	c.expect("with room", inPool("flash"), "flash", 0)
	c.osts[0].device.SetFull(true)
	eventually(t, "the MDT knows that OST0000 is full", func() bool { return c.set.OSTs()[0].State() == "full" })
	c.expect("full", inPool("flash"), "disk", 1)
	if n := param(t, c.o.Stats, pool+"flash.spill_hit"); func() string { text, _ := n.Text(); return text }() != "20" {
		t.Error("spill_hit is not 20")
	}
	c.osts[1].device.SetFull(true)
	eventually(t, "the MDT knows that OST0001 is full", func() bool { return c.set.OSTs()[1].State() == "full" })
	set(t, c.o.Stats, pool+"disk.spill_threshold_pct", "50")
	c.expect("the next is full too", inPool("flash"), "tape", 2)
	c.osts[0].device.SetFull(false)
	eventually(t, "the MDT knows that OST0000 has room", func() bool { return c.set.OSTs()[0].State() == "up" })
	c.expect("with room again", inPool("flash"), "flash", 0)
}

// TestDegradedIsAvoided: an OST that says it is degraded gets no new files while others can take them.
func TestDegradedIsAvoided(t *testing.T) {
	c := newCluster(t, 3, osp.Options{})
	set(t, c.osts[1].stats, "obdfilter.strake-OST0001.degraded", "1")
	eventually(t, "the MDT knows that OST0001 is degraded", func() bool { return c.set.OSTs()[1].State() == "degraded" })
	c.expect("one is degraded", layout.Plain(1, 0), "", 0, 2)
	l := layout.Plain(1, 0)
	l.Components[0].StripeOffset = 1
	c.expect("who names it gets it", l, "", 1)
	set(t, c.osts[1].stats, "obdfilter.strake-OST0001.degraded", "0")
	eventually(t, "the MDT knows that OST0001 is well", func() bool { return c.set.OSTs()[1].State() == "up" })
	c.expect("well again", layout.Plain(1, 0), "", 0, 1, 2)
}

// settled is an import that stays where it is.
type settled struct{ *rpc.Import }

func (settled) SetAddresses([]string) {}

// TestFilesGoRoundTheServers: consecutive files are on different servers, whatever the order of the OSTs' indices.
func TestFilesGoRoundTheServers(t *testing.T) {
	pipe := rpc.NewPipe()
	c := newClusterOn(t, pipe, 4, osp.Options{Connect: func(i layout.OSTIndex, addresses []string, ev osp.Events) (osp.Remote, error) {
		imp, err := rpc.NewImport(rpc.ImportOptions{
			Transport: pipe, Addresses: addresses, FSName: "strake", Target: osp.TargetName("strake", i), UUID: [16]byte{1},
			Kind: rpc.KindMDT, OnConnect: ev.Connected, OnCommitted: ev.Committed,
		})
		return settled{imp}, err
	}})
	for i, address := range []string{"a:1", "a:2", "b:1", "b:2"} {
		if err := c.set.SetOST(layout.OSTIndex(i), []string{address}, true); err != nil {
			t.Fatal(err)
		}
	}
	last := c.create(layout.Plain(1, 0)).Components[0].Stripes[0].OST
	for range 50 {
		next := c.create(layout.Plain(1, 0)).Components[0].Stripes[0].OST
		if next/2 == last/2 {
			t.Fatalf("OST %d after OST %d, which is on the same server", next, last)
		}
		last = next
	}
}

func TestPolicyParameters(t *testing.T) {
	c := newCluster(t, 1, osp.Options{})
	lod := "lod.strake-MDT0000-mdtlov."
	for _, p := range []struct{ name, first, value, want, bad string }{
		{"qos_threshold_rr", "17%", "30", "30%", "101"}, {"qos_prio_free", "90%", "100%", "100%", "-1"}, {"qos_maxage", "5 Sec", "60", "60 Sec", "0"},
	} {
		n := param(t, c.o.Stats, lod+p.name)
		if text, _ := n.Text(); text != p.first {
			t.Errorf("%s is %q at first, want %q", p.name, text, p.first)
		}
		if err := n.Set(p.first); err != nil {
			t.Errorf("%s does not take what it shows: %v", p.name, err)
		}
		if err := n.Set(p.value); err != nil {
			t.Error(err)
		}
		if err := n.Set(p.bad); !errors.Is(err, status.Invalid) {
			t.Errorf("%s=%s: %v", p.name, p.bad, err)
		}
		if text, _ := n.Text(); text != p.want {
			t.Errorf("%s is %q, want %q", p.name, text, p.want)
		}
	}
}
