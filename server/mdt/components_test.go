package mdt

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

const mib = 1 << 20

// threeParts is a template of components up to 1 MiB on one OST, 8 MiB on two, and the end on all; the last one leaves its stripe size open.
func threeParts() []byte {
	l := layout.Layout{}
	for _, c := range []layout.Component{
		{Extent: extent.Extent{End: mib}, StripeCount: 1, StripeSize: 64 << 10},
		{Extent: extent.Extent{Start: mib, End: 8 * mib}, StripeCount: 2, StripeSize: 128 << 10},
		{Extent: extent.Extent{Start: 8 * mib, End: extent.EOF}, StripeCount: layout.CountAll},
	} {
		c.Pattern, c.StripeOffset = layout.RAID0, layout.OffsetAny
		l.Components = append(l.Components, c)
	}
	return l.Append(nil)
}

func withLayout(template []byte) func(*wirepb.CreateRequest) {
	return func(m *wirepb.CreateRequest) { m.Layout = template }
}

func (cl *client) intent(w who, f fid.FID, start, end uint64) (*wirepb.EntryReply, error) {
	r := &wirepb.EntryReply{}
	err := cl.do(wire.OpLayoutIntent, &wirepb.LayoutIntentRequest{Caller: w.pb(), Seq: uint64(f.Seq), Oid: f.OID, Start: start, End: end, Want: cl.h.wish()}, r)
	cl.h.take(r.Locks)
	return r, err
}

func (cl *client) edit(w who, f fid.FID, m *wirepb.LayoutEditRequest) (*wirepb.EntryReply, error) {
	r := &wirepb.EntryReply{}
	m.Caller, m.Seq, m.Oid, m.Want = w.pb(), uint64(f.Seq), f.OID, cl.h.wish()
	err := cl.do(wire.OpLayoutEdit, m, r)
	cl.h.take(r.Locks)
	return r, err
}

// parts are the components of a reply's layout; objects are the numbers of their stripes.
func parts(t testing.TB, r *wirepb.EntryReply) (l *layout.Layout, objects [3]int) {
	t.Helper()
	l = &layout.Layout{}
	if err := l.Decode(r.Layout); err != nil {
		t.Fatal(err)
	}
	for i := range min(len(l.Components), len(objects)) {
		c := &l.Components[i]
		objects[i] = len(c.Stripes)
		if has := c.Flags&layout.FlagInit != 0; has != (len(c.Stripes) > 0) {
			t.Fatalf("component %d with %d objects has flags %#x", i, len(c.Stripes), uint32(c.Flags))
		}
	}
	return l, objects
}

// TestComponentsGetTheirObjects: the first one at the create, the others when they are to be written; chown and unlink reach all.
func TestComponentsGetTheirObjects(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	r, err := cl.make(root, fid.Root, "f", reg|0o644, withLayout(threeParts()))
	if err != nil {
		t.Fatal(err)
	}
	f := fidOf(r.Attr)
	l, has := parts(t, r)
	if has != [3]int{1, 0, 0} || l.Components[2].StripeSize != 128<<10 || l.Components[2].ID != 3 {
		t.Fatalf("objects %v of a new file, %+v", has, l)
	}
	for _, k := range []struct {
		start, end uint64
		want       [3]int
		changes    bool
	}{
		{0, mib, [3]int{1, 0, 0}, false},
		{2 * mib, 2*mib + 1, [3]int{1, 2, 0}, true},
		{0, 8 * mib, [3]int{1, 2, 0}, false},
		{5, extent.EOF, [3]int{1, 2, 2}, true},
		{5, extent.EOF, [3]int{1, 2, 2}, false},
	} {
		r, err := cl.intent(root, f, k.start, k.end)
		if err != nil {
			t.Fatal(err)
		}
		now, has := parts(t, r)
		if has != k.want || (now.Gen > l.Gen) != k.changes || len(r.Recovery) > 0 != k.changes {
			t.Errorf("[%d, %d): objects %v, want %v; generation %d after %d", k.start, k.end, has, k.want, now.Gen, l.Gen)
		}
		l = now
	}
	if r, err := cl.getattr(f); err != nil || !bytes.Equal(r.Layout, l.Append(nil)) {
		t.Errorf("%v, another layout than was answered: %x", err, r.Layout)
	}
	if _, err := cl.setattr(root, f, attr.ValidUID, &wirepb.Attr{Uid: 42}, 0); err != nil {
		t.Fatal(err)
	}
	owned := func(s layout.Stripe) bool {
		ost := c.osts[s.OST]
		ost.mu.Lock()
		defer ost.mu.Unlock()
		return ost.owners[s.Object.ID] != nil && ost.owners[s.Object.ID].Uid == 42
	}
	all := func(what string, ok func(layout.Stripe) bool) {
		for i := range l.Components {
			for _, s := range l.Components[i].Stripes {
				eventually(t, what, func() bool { return ok(s) })
			}
		}
	}
	all("an object's owner", owned)
	if _, err := cl.unlink(root, fid.Root, "f", false); err != nil {
		t.Fatal(err)
	}
	all("an object's end", func(s layout.Stripe) bool { return c.osts[s.OST].isDestroyed(s.Object.ID) })
	_, err = cl.intent(root, f, 0, 1)
	wantKind(t, "a file that is gone", err, status.Stale)
}

// TestWhoMayInstantiate: who writes a file may, whatever its mode says by now; who does not needs permission.
func TestWhoMayInstantiate(t *testing.T) {
	c := newCluster(t)
	a, b := c.client(), c.client()
	user := who{uid: 1000, gid: 1000}
	r, err := a.make(root, fid.Root, "f", reg|0o622, withLayout(threeParts()))
	if err != nil {
		t.Fatal(err)
	}
	f := fidOf(r.Attr)
	if _, err := a.open(user, f, posix.OWronly); err != nil {
		t.Fatal(err)
	}
	if _, err := b.setattr(root, f, attr.ValidMode, &wirepb.Attr{Mode: 0o600}, 0); err != nil {
		t.Fatal(err)
	}
	_, err = b.intent(user, f, 2*mib, 3*mib)
	wantKind(t, "who may not write", err, status.Access)
	if _, err := a.intent(user, f, 2*mib, 3*mib); err != nil {
		t.Errorf("who writes it: %v", err)
	}
	if _, err := b.intent(root, f, 8*mib, 9*mib); err != nil {
		t.Errorf("who may write: %v", err)
	}
	d := a.must(fid.Root, "d", dir|0o755)
	_, err = a.intent(root, d, 0, 1)
	wantKind(t, "a folder", err, status.Invalid)
}

// TestManyInstantiateAtOnce: clients that reach a component at the same time get one layout, and no object is lost or given twice.
func TestManyInstantiateAtOnce(t *testing.T) {
	c := newCluster(t)
	clients := []*client{c.holding(), c.holding(), c.holding(), c.holding()}
	seen := map[layout.Stripe]bool{}
	for range 20 {
		r, err := clients[0].make(root, fid.Root, "f", reg|0o644, withLayout(threeParts()))
		if err != nil {
			t.Fatal(err)
		}
		f := fidOf(r.Attr)
		var all sync.WaitGroup
		got := make([][]byte, len(clients))
		for i, cl := range clients {
			all.Go(func() {
				if _, err := cl.getattr(f); err != nil { // It knows the layout of before, under a lock.
					t.Error(err)
				}
				r, err := cl.intent(root, f, 7*mib, 9*mib)
				if err != nil {
					t.Error(err)
				}
				got[i] = r.Layout
			})
		}
		all.Wait()
		for _, b := range got {
			if !bytes.Equal(b, got[0]) {
				t.Fatalf("layouts %x", got)
			}
		}
		l := layout.Layout{}
		if err := l.Decode(got[0]); err != nil {
			t.Fatal(err)
		}
		for i := range l.Components {
			for _, s := range l.Components[i].Stripes {
				if seen[s] {
					t.Fatalf("object %v is given twice", s)
				}
				seen[s] = true
			}
		}
		if _, err := clients[0].unlink(root, fid.Root, "f", false); err != nil {
			t.Fatal(err)
		}
	}
	used := c.lastUsed()
	if n := used[0] + used[1]; n > uint64(len(seen)+2*3*len(clients)) {
		t.Errorf("%d objects are used up for files that have %d", n, len(seen))
	}
}

// TestEditComponents adds, deletes and flags the components of one file.
func TestEditComponents(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	short := layout.Layout{}
	if err := short.Decode(threeParts()); err != nil {
		t.Fatal(err)
	}
	more := short.Clone()
	short.Components = short.Components[:1]
	more.Components = more.Components[1:]
	more.Components[0].Extent.Start = 0
	r, err := cl.make(root, fid.Root, "f", reg|0o644, withLayout(short.Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	f := fidOf(r.Attr)
	first, _ := parts(t, r)
	_, err = cl.setattr(root, f, attr.ValidSize, &wirepb.Attr{Size: mib + 1}, 0)
	wantKind(t, "a size that the components do not reach", err, status.FileTooBig)
	edit := func(m *wirepb.LayoutEditRequest) (*layout.Layout, *wirepb.EntryReply) {
		t.Helper()
		r, err := cl.edit(root, f, m)
		if err != nil {
			t.Fatal(err)
		}
		l, _ := parts(t, r)
		return l, r
	}
	l, _ := edit(&wirepb.LayoutEditRequest{Verb: verbAdd, Layout: more.Append(nil)})
	if len(l.Components) != 3 || l.Components[1].Extent.Start != mib || l.Components[2].ID != 3 || l.Components[0].Stripes[0] != first.Components[0].Stripes[0] {
		t.Fatalf("added: %+v", l)
	}
	if l, _ = edit(&wirepb.LayoutEditRequest{Verb: verbFlags, Ids: []uint32{2, 3}, Set: uint32(layout.FlagPreferRead)}); l.Components[1].Flags != layout.FlagPreferRead ||
		l.Components[0].Flags != layout.FlagInit {
		t.Fatalf("flagged: %+v", l)
	}
	if _, err := cl.intent(root, f, mib, extent.EOF); err != nil {
		t.Fatal(err)
	}
	o, err := cl.open(root, f, posix.OWronly)
	if err != nil {
		t.Fatal(err)
	}
	if err := cl.closeFile(f, o.Handle, report(10*mib, 1, 0, true)); err != nil {
		t.Fatal(err)
	}
	now, err := cl.getattr(f)
	if err != nil || !now.Attr.SizeValid {
		t.Fatalf("%v %v", now, err)
	}
	l, _ = parts(t, now)
	for _, k := range []struct {
		name string
		m    *wirepb.LayoutEditRequest
		want status.Kind
	}{
		{"a seen generation", &wirepb.LayoutEditRequest{Verb: verbDelete, Ids: []uint32{3}, Gen: l.Gen - 1}, status.Busy},
		{"a gap", &wirepb.LayoutEditRequest{Verb: verbDelete, Ids: []uint32{2}}, status.Invalid},
		{"behind EOF", &wirepb.LayoutEditRequest{Verb: verbAdd, Layout: more.Append(nil)}, status.Invalid},
		{"objects", &wirepb.LayoutEditRequest{Verb: verbAdd, Layout: now.Layout}, status.Invalid},
		{"init", &wirepb.LayoutEditRequest{Verb: verbFlags, Ids: []uint32{2}, Clear: uint32(layout.FlagInit)}, status.NotSupport},
		{"flags of nothing", &wirepb.LayoutEditRequest{Verb: verbFlags, Set: uint32(layout.FlagPreferRead)}, status.Invalid},
		{"flags of what is not there", &wirepb.LayoutEditRequest{Verb: verbFlags, Ids: []uint32{9}, Set: uint32(layout.FlagPreferRead)}, status.Invalid},
		{"a verb", &wirepb.LayoutEditRequest{Verb: 9}, status.Invalid},
	} {
		_, err := cl.edit(root, f, k.m)
		wantKind(t, k.name, err, k.want)
	}
	_, err = cl.edit(who{uid: 1000}, f, &wirepb.LayoutEditRequest{Verb: verbDelete, Ids: []uint32{3}})
	wantKind(t, "another user", err, status.Access)
	after, r := edit(&wirepb.LayoutEditRequest{Verb: verbDelete, Ids: []uint32{3}, Gen: l.Gen})
	if len(after.Components) != 2 || after.Gen <= l.Gen || r.Attr.SizeValid {
		t.Errorf("deleted: %+v, size valid %v", after, r.Attr.SizeValid)
	}
	for _, s := range l.Components[2].Stripes {
		eventually(t, "the end of a deleted component's object", func() bool { return c.osts[s.OST].isDestroyed(s.Object.ID) })
	}
	for _, s := range l.Components[1].Stripes {
		if c.osts[s.OST].isDestroyed(s.Object.ID) {
			t.Errorf("object %v of another component is destroyed", s)
		}
	}
}

// TestDeletedComponentsAndWriters: what a writer reports that has counted bytes of a deleted component is not the file's size.
func TestDeletedComponentsAndWriters(t *testing.T) {
	c := newCluster(t)
	a, b := c.client(), c.client()
	r, err := a.make(root, fid.Root, "f", reg|0o644, withLayout(threeParts()), withOpen(posix.OWronly))
	if err != nil {
		t.Fatal(err)
	}
	f := fidOf(r.Attr)
	if _, err := a.intent(root, f, 0, extent.EOF); err != nil {
		t.Fatal(err)
	}
	if _, err := b.edit(root, f, &wirepb.LayoutEditRequest{Verb: verbDelete, Ids: []uint32{3}}); err != nil {
		t.Fatal(err)
	}
	if err := a.closeFile(f, r.Handle, report(10*mib, 1, 0, true)); err != nil {
		t.Fatal(err)
	}
	if r, err = a.getattr(f); err != nil || r.Attr.SizeValid {
		t.Errorf("a size of %d counts (%v)", r.Attr.Size, err)
	}
	o, err := a.open(root, f, posix.OWronly)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.closeFile(f, o.Handle, report(8*mib, 1, r.Attr.SetattrGen, true)); err != nil {
		t.Fatal(err)
	}
	if r, err = a.getattr(f); err != nil || !r.Attr.SizeValid || r.Attr.Size != 8*mib {
		t.Errorf("the size of a later writer: %v (%v)", r.Attr, err)
	}
}

// TestTemplatesThatAreRefused: flags, patterns and extents that no file can have.
func TestTemplatesThatAreRefused(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	for _, k := range []struct {
		name   string
		change func(*layout.Layout)
		want   status.Kind
		text   string
	}{
		{"init", func(l *layout.Layout) { l.Components[1].Flags = layout.FlagInit }, status.NotSupport, "0x10"},
		{"extension of nothing", func(l *layout.Layout) { l.Components[0].Flags = layout.FlagExtension }, status.Invalid, "extension"},
		{"on the MDT", func(l *layout.Layout) { l.Components[0].Pattern = layout.OnMDT }, status.Invalid, "no stripes"},
		{"gap", func(l *layout.Layout) { l.Components[1].Extent.Start++ }, status.Invalid, "must start at"},
	} {
		l := layout.Layout{}
		if err := l.Decode(threeParts()); err != nil {
			t.Fatal(err)
		}
		k.change(&l)
		for _, mode := range []uint32{reg | 0o644, dir | 0o755} {
			_, err := cl.make(root, fid.Root, "f", mode, withLayout(l.Append(nil)))
			wantKind(t, k.name, err, k.want)
			if err == nil || !strings.Contains(err.Error(), k.text) {
				t.Errorf("%s: %v", k.name, err)
			}
		}
	}
}

// TestSelfExtending: a component grows into its reserve as far as it is written, without new objects; when its OSTs are full others take over.
func TestSelfExtending(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	l := layout.Layout{}
	if err := l.Decode(threeParts()); err != nil {
		t.Fatal(err)
	}
	l.Components[1].Flags, l.Components[1].StripeSize, l.Components[2].StripeCount = layout.FlagExtension, mib, 1
	r, err := cl.make(root, fid.Root, "f", reg|0o644, withLayout(l.Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	f := fidOf(r.Attr)
	was, _ := parts(t, r)
	if r, err = cl.intent(root, f, 2*mib, 2*mib+1); err != nil {
		t.Fatal(err)
	}
	now, has := parts(t, r)
	if has != [3]int{1, 0, 0} || now.Components[0].Extent.End != 3*mib || now.Components[0].Stripes[0] != was.Components[0].Stripes[0] {
		t.Fatalf("extended: %+v", now)
	}
	ost := c.set.OSTs()[now.Components[0].Stripes[0].OST]
	if err := c.set.SetOST(ost.Index(), nil, false); err != nil { // As good as full.
		t.Fatal(err)
	}
	if r, err = cl.intent(root, f, 3*mib, 4*mib); err != nil {
		t.Fatal(err)
	}
	if now, has = parts(t, r); has != [3]int{1, 1, 0} || now.Components[1].Extent != (extent.Extent{Start: 3 * mib, End: extent.EOF}) || now.Components[1].Stripes[0].OST == ost.Index() {
		t.Fatalf("taken over: %+v", now)
	}
}
