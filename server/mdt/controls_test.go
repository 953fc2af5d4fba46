package mdt

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/store"
)

func withControls(c *cluster) {
	c.stats = stats.NewRegistry()
	c.stats.AllowControls()
}

func (c *cluster) setControl(name, value string) error {
	return c.stats.Walk("mdt."+testMDT+"."+name, func(e stats.Entry) error { return e.Set(value) })
}

// wantInodes checks that the inode table, the usage table and the book agree on a number of inodes.
func (c *cluster) wantInodes(count uint64) {
	c.t.Helper()
	got(0, c.kv.WaitCommitted(c.t.Context(), c.kv.Last()))(c.t)
	if drift := got(c.h.countUsage(false))(c.t); len(drift) > 0 || c.h.usage.Count() != count {
		c.t.Errorf("%d inodes, want %d; drift %v", c.h.usage.Count(), count, drift)
	}
}

// inodeWrites counts the transactions that write to the inode table.
type inodeWrites struct {
	store.Device
	count atomic.Int64
}

func (d *inodeWrites) Publish(tx *store.Tx) (store.Transno, error) {
	if slices.ContainsFunc(tx.Steps, func(s store.Step) bool { return testSpecs()[s.Table].Name == "inode" }) {
		d.count.Add(1)
	}
	return d.Device.Publish(tx)
}

func (d *inodeWrites) install(c *cluster) {
	c.wrap = func(dev store.Device) store.Device { d.Device = dev; return d }
}

func TestLateAttributesTakeASecondTransaction(t *testing.T) {
	var d inodeWrites
	c := newCluster(t, withControls, d.install)
	cl := c.client()
	p := cl.must(fid.Root, "p", dir|0o777)
	for value, want := range map[string]int64{"off": 1, "on": 2} {
		got(0, c.setControl("control_late_attributes", value))(t)
		for _, mode := range []uint32{reg | 0o640, dir | 0o750, slnk | 0o777} {
			name := fmt.Sprintf("%s-%o", value, mode)
			d.count.Store(0)
			got(cl.make(who{uid: 7, gid: 8}, p, name, mode, withLink("target")))(t)
			if n := d.count.Load(); n != want {
				t.Errorf("%s: %d transactions, want %d", name, n, want)
			}
			if a := got(cl.lookup(root, p, name))(t).Attr; a.Uid != 7 || a.Gid != 8 || a.Mode != mode || a.MtimeSec == 0 {
				t.Errorf("%s: %v", name, a)
			}
		}
	}
	c.wantInodes(8)
}

func TestSurvey(t *testing.T) {
	for _, k := range []struct {
		name, accounting, value string
		err                     error
		transactions            int64 // one for all directories, two for each file, one to remove each directory
	}{
		{"by id", "on", "4,5,8", nil, 45},
		{"global lock", "lock", "4,5,8", nil, 45},
		{"over the limit", "on", "1,5,7", status.Quota, 8},
		{"no threads", "on", "0,5,8", status.Invalid, 0},
		{"too many files", "on", "2,4294967295,8", status.Invalid, 0},
	} {
		t.Run(k.name, func(t *testing.T) {
			var d inodeWrites
			c := newCluster(t, withControls, d.install, func(c *cluster) { c.limited = noRoom{} })
			c.h.usage.Account(quota.ID{Kind: quota.User, Num: 7}).Bound.Store(3)
			got(0, c.setControl("quota_accounting", k.accounting))(t)
			d.count.Store(0)
			if err := c.setControl("survey", k.value); !errors.Is(err, k.err) || d.count.Load() != k.transactions {
				t.Errorf("%d transactions and %v, want %d and %v", d.count.Load(), err, k.transactions, k.err)
			}
			c.wantInodes(1)
		})
	}
}

// BenchmarkQuota creates and closes a file with a component on the MDT, as a mount does, for a user with a limit. Quota is switched
// between batches, so that a change of the machine's speed affects both sides. The metrics are medians over the batches.
func BenchmarkQuota(b *testing.B) {
	const batch = 64
	c := newCluster(b, withControls, onBolt(b), withLimit(7, 1<<46))
	cl := c.client()
	p := cl.must(fid.Root, "p", dir|0o777, withLayout(onMDT(smallEnd)))
	d := newDirect(c, cl)
	create := &wirepb.CreateRequest{Caller: who{uid: 7, gid: 7}.pb(), ParentSeq: uint64(p.Seq), ParentOid: p.OID, Mode: reg | 0o644, Open: true, Flags: posix.OWronly}
	closing := &wirepb.CloseRequest{Report: &wirepb.SizeReport{Done: true}}
	timeBatch := func(accounting string) time.Duration {
		got(0, c.setControl("quota_accounting", accounting))(b)
		began := time.Now()
		for range batch {
			f := cl.next()
			create.Seq, create.Oid, create.Name = uint64(f.Seq), f.OID, fmt.Appendf(create.Name[:0], "%d-%d", f.Seq, f.OID)
			if err := d.do(wire.OpCreate, create); err != nil {
				b.Fatal(err)
			}
			closing.Seq, closing.Oid, closing.Handle = create.Seq, create.Oid, requestOf(d.e).rep.entry.Handle
			closing.Report.Seq, closing.Report.Oid = create.Seq, create.Oid
			if err := d.do(wire.OpClose, closing); err != nil {
				b.Fatal(err)
			}
		}
		return time.Since(began) / batch
	}
	var base, added []time.Duration
	b.ReportAllocs()
	for b.Loop() {
		off := timeBatch("off")
		base, added = append(base, off), append(added, timeBatch("on")-off)
	}
	for unit, list := range map[string][]time.Duration{"off-ns/file": base, "added-ns/file": added} {
		slices.Sort(list)
		b.ReportMetric(float64(list[len(list)/2]), unit)
	}
}
