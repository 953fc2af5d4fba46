package lov_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// mirrored is the metadata of an unsettled file of one stripe, with copies on OSTs 0 and 1. It implements lov.Copies.
type mirrored struct {
	*metadata
	*site
	comparisons atomic.Int32
	// lent has the turn during a recall, which keeps out new layouts but not FailCopy.
	lent chan struct{}
}

func copyOn(ost int) layout.Stripe {
	return layout.Stripe{OST: layout.OSTIndex(ost), Object: fid.ObjectID{ID: 7}}
}

func newMirrored(t *testing.T) *mirrored {
	m := &mirrored{metadata: components(t, 3), site: newSite(t, siteOptions{osts: 3}), lent: make(chan struct{}, 1)}
	m.l = layout.Plain(1, stripe)
	c := &m.l.Components[0]
	c.Stripes, c.Mirrors, m.l.Unsettled = []layout.Stripe{copyOn(0)}, layout.NewMirrors(2), true
	c.Copies = []layout.Copy{{Stripe: copyOn(0), Mirror: 1}, {Stripe: copyOn(1), Mirror: 2}}
	return m
}

// edit changes the layout without recalling it, and returns it.
func (m *mirrored) edit(fn func(*layout.Component)) *layout.Layout {
	turn := m.turn
	select {
	case <-m.turn:
	case <-m.lent:
		turn = m.lent
	}
	defer func() { turn <- struct{}{} }()
	fn(&m.l.Components[0])
	l := m.l.Clone()
	return &l
}

func (m *mirrored) FailCopy(_ fid.FID, object layout.Stripe, gen uint32) (*layout.Layout, error) {
	if object.Object.ID == 0 {
		m.comparisons.Add(1)
	}
	return m.edit(func(*layout.Component) { m.l.Fail(object, gen) }), nil
}

func (m *mirrored) RecallLayout(fid.FID) error {
	<-m.turn
	m.lent <- struct{}{}
	defer func() { m.turn <- <-m.lent }()
	m.callBack(nil)
	m.edit(func(c *layout.Component) {
		for i := range c.Copies {
			if c.Copies[i].State == layout.Failed {
				c.Copies[i].State = layout.Stale
			}
		}
		m.l.Change()
	})
	return nil
}

func (m *mirrored) client() (*node, *lov.File) {
	n := m.join(osc.Options{MaxAge: time.Hour})
	n.set.SetCopies(m)
	return n, m.metadata.open(n.set)
}

func (m *mirrored) stored(ost int) string {
	x := m.site.osts[ost]
	x.mu.Lock()
	defer x.mu.Unlock()
	return string(x.object(&wirepb.Object{Id: 7}).data)
}

func (m *mirrored) state(ost int) layout.CopyState {
	_, o := m.edit(func(*layout.Component) {}).FindCopy(copyOn(ost))
	return o.State
}

func (n *node) disconnect(ost int) {
	n.imps[ost].SetAddresses([]string{n.addr + "-nowhere"})
	n.imps[ost].Reconnect()
}

func writeText(t *testing.T, f *lov.File, text string) {
	t.Helper()
	if _, err := f.WriteAt(bg, []byte(text), 0, attr.Time{Sec: 1}, false); err != nil {
		t.Error(err)
	}
}

func wantText(t *testing.T, f *lov.File, text string) {
	t.Helper()
	b := make([]byte, 100)
	if n, err := f.ReadAt(bg, b, 0); err != nil || string(b[:n]) != text {
		t.Fatalf("read %q, %v; want %q", b[:n], err, text)
	}
}

func TestSyncGivesUpACopyThatFails(t *testing.T) {
	for name, fault := range map[string]func(*mirrored, *node, int){
		"disconnected": func(_ *mirrored, n *node, ost int) { n.disconnect(ost) },
		"evicted":      func(m *mirrored, n *node, ost int) { m.site.osts[ost].evictClient(n) },
		"missing":      func(m *mirrored, _ *node, ost int) { m.site.osts[ost].empty.Store(true) },
	} {
		for ost := range 2 {
			t.Run(fmt.Sprint(name, ost), func(t *testing.T) {
				t.Parallel()
				m := newMirrored(t)
				n, f := m.client()
				_, reader := m.client()
				wantText(t, reader, "")
				writeText(t, f, "first")
				fault(m, n, ost)
				if err := f.Sync(bg); err != nil || m.state(ost) != layout.Stale || m.stored(1-ost) != "first" {
					t.Fatalf("sync: %v; the copy is %v, and the other one has %q", err, m.state(ost), m.stored(1-ost))
				}
				writeText(t, f, "second")
				wantText(t, reader, "second")
			})
		}
	}
}

func TestLossOnAllCopiesIsAnError(t *testing.T) {
	m := newMirrored(t)
	n, f := m.client()
	writeText(t, f, "lost")
	m.edit(func(*layout.Component) { // This holds back the first copy's failover, whose recall would flush the data to the second.
		m.site.osts[0].evictClient(n)
		m.site.osts[1].evictClient(n)
	})
	if err := f.Sync(bg); status.Of(err) != status.IO || m.state(0) != layout.InSync && m.state(1) != layout.InSync {
		t.Fatalf("sync: %v; the copies are %v and %v, and have %q and %q", err, m.state(0), m.state(1), m.stored(0), m.stored(1))
	}
}

// The second copy was filled from the first, which never got the data: it cannot stand in for it.
func TestYoungerCopyDoesNotExcuseALoss(t *testing.T) {
	m := newMirrored(t)
	n, f := m.client()
	writeText(t, f, "lost")
	m.edit(func(c *layout.Component) { m.l.Change(); c.Copies[1].Since = m.l.Gen })
	m.site.osts[0].evictClient(n)
	if err := f.Sync(bg); status.Of(err) != status.IO || m.comparisons.Load() == 0 {
		t.Fatalf("sync: %v, and %d comparisons were asked for", err, m.comparisons.Load())
	}
}

func TestReplacingACopyKeepsTheDirtyDataOfTheOther(t *testing.T) {
	m := newMirrored(t)
	_, f := m.client()
	writeText(t, f, "dirty")
	m.edit(func(c *layout.Component) {
		c.Copies[0] = layout.Copy{Stripe: copyOn(2), Mirror: 1, State: layout.Syncing}
		c.Arrange()
		m.l.Change()
	})
	f.Doubt()
	writeText(t, f, "D")
	wantText(t, f, "Dirty")
	if err := f.Sync(bg); err != nil || m.stored(0) != "" || m.stored(1) != "Dirty" || m.stored(2) != "D" {
		t.Fatalf("sync: %v; the OSTs have %q, %q and %q", err, m.stored(0), m.stored(1), m.stored(2))
	}
}

func TestOverlappingWritesReachTheCopiesInOneOrder(t *testing.T) {
	m := newMirrored(t)
	_, f := m.client()
	for range 200 {
		var g sync.WaitGroup
		for i := range byte(4) {
			g.Go(func() {
				if _, err := f.WriteAt(bg, []byte{'a' + i}, 0, attr.Time{}, true); err != nil {
					t.Error(err)
				}
			})
		}
		if g.Wait(); m.stored(0) != m.stored(1) {
			t.Fatalf("the copies have %q and %q", m.stored(0), m.stored(1))
		}
	}
}

func TestReadsAreSpreadOnlyWhenSettled(t *testing.T) {
	m := newMirrored(t)
	n, f := m.client()
	const far = 16 << 20
	if _, err := f.WriteAt(bg, []byte{1}, far, attr.Time{}, true); err != nil {
		t.Fatal(err)
	}
	read := func(want0, want1 int) {
		t.Helper()
		for _, off := range []uint64{0, far} {
			if k, err := f.ReadAt(bg, make([]byte, 1), off); k != 1 || err != nil {
				t.Fatal(k, err)
			}
		}
		if a, b := m.site.osts[0].count(wire.OpRead), m.site.osts[1].count(wire.OpRead); a != want0 || b != want1 {
			t.Fatalf("the OSTs have served %d and %d reads, want %d and %d", a, b, want0, want1)
		}
	}
	read(2, 0)
	m.edit(func(*layout.Component) { m.l.Unsettled = false; m.l.Change() })
	f.Doubt()
	read(3, 1)
	n.disconnect(0)
	if read(3, 3); m.state(0) != layout.InSync {
		t.Error("a read has given up a copy")
	}
}

func TestMirroredCallsDoNotAllocate(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector allocates")
	}
	_, f := newMirrored(t).client()
	data, h := [][]byte{make([]byte, 4096)}, new(lov.How)
	if n := testing.AllocsPerRun(200, func() {
		_, err := f.Write(bg, data, 0, attr.Time{}, h)
		if _, err2 := f.Read(bg, data[0], 0, h); err != nil || err2 != nil {
			t.Fatal(err, err2)
		}
	}); n != 0 {
		t.Errorf("%v allocations for a write and a read", n)
	}
}

// The second client waits for the first one's lock on the primary, which never gets the first one's record.
func TestAppendBehindARecordThatThePrimaryHasMissed(t *testing.T) {
	for name, fault := range map[string]func(*mirrored, *node){
		"disconnected": func(_ *mirrored, n *node) { n.disconnect(0) },
		"write fails":  func(m *mirrored, _ *node) { m.site.osts[0].empty.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMirrored(t)
			n, first := m.client()
			_, second := m.client()
			writeText(t, first, "one")
			fault(m, n)
			_, _, err := second.Append(bg, [][]byte{[]byte("two")}, attr.Time{}, lov.How{})
			if err = errors.Join(err, first.Sync(bg), second.Sync(bg)); err != nil || m.stored(1) != "onetwo" {
				t.Errorf("the file has %q: %v", m.stored(1), err)
			}
		})
	}
}

// The only copy that an outdated layout can read may be gone for good, while the file has been healed elsewhere.
func TestBlocksAreNotAskedOfAnOutdatedLayout(t *testing.T) {
	m := newMirrored(t)
	n, f := m.client()
	states := func(first, second layout.CopyState) {
		m.callBack(nil)
		m.edit(func(c *layout.Component) { c.Copies[0].State, c.Copies[1].State = first, second; m.l.Change() })
	}
	states(layout.Stale, layout.InSync)
	if _, err := f.Glimpse(bg); err != nil {
		t.Fatal(err)
	}
	states(layout.InSync, layout.Stale)
	held, err := f.Hold(bg)
	if err != nil {
		t.Fatal(err)
	}
	held.End()
	states(layout.InSync, layout.InSync)
	n.disconnect(0)
	ctx, cancel := context.WithTimeout(bg, 20*time.Second)
	defer cancel()
	if err := f.SettleBlocks(ctx); err != nil || f.Usage().Sure {
		t.Fatalf("with the old layout: %v, %+v", err, f.Usage())
	}
	if _, err := f.Glimpse(ctx); err != nil {
		t.Fatal(err)
	}
}
