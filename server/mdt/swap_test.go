package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

func (cl *client) swap(w who, f, g fid.FID, more ...func(*wirepb.SwapLayoutsRequest)) (*wirepb.EntryReply, error) {
	m := &wirepb.SwapLayoutsRequest{Caller: w.pb(), Seq: uint64(f.Seq), Oid: f.OID, OtherSeq: uint64(g.Seq), OtherOid: g.OID, Want: cl.h.wish()}
	for _, fn := range more {
		fn(m)
	}
	r := &wirepb.EntryReply{}
	err := cl.do(wire.OpSwapLayouts, m, r)
	cl.h.take(r.Locks)
	return r, err
}

// written makes a file of a size that counts.
func (cl *client) written(name string, size uint64, template []byte) (fid.FID, *layout.Layout) {
	cl.t.Helper()
	r, err := cl.make(root, fid.Root, name, reg|0o644, withLayout(template), withOpen(posix.OWronly))
	if err != nil {
		cl.t.Fatal(err)
	}
	f := fidOf(r.Attr)
	if r, err := cl.intent(root, f, 0, size); err != nil {
		cl.t.Fatal(r, err)
	}
	if err := cl.closeFile(f, r.Handle, report(size, 1, 0, true)); err != nil {
		cl.t.Fatal(err)
	}
	if r, err = cl.getattr(f); err != nil || !r.Attr.SizeValid {
		cl.t.Fatal(r, err)
	}
	l, _ := parts(cl.t, r)
	return f, l
}

// TestSwapLayouts: objects and sizes change places, names and owners do not, and the OSTs hear whose the objects are.
func TestSwapLayouts(t *testing.T) {
	c := newCluster(t)
	a, b := c.holding(), c.holding()
	f, lf := a.written("f", 10*mib, threeParts())
	g, lg := a.written("g", 5, oneStripe())
	for _, x := range []fid.FID{f, g} {
		if r, err := b.getattr(x); err != nil || b.h.holds(x)&(ldlm.Layout|ldlm.Update) != ldlm.Layout|ldlm.Update {
			t.Fatal(r, err)
		}
	}
	if _, err := a.swap(root, f, g); err != nil {
		t.Fatal(err)
	}
	for _, x := range []fid.FID{f, g} {
		if b.h.holds(x)&(ldlm.Layout|ldlm.Update) != 0 {
			t.Errorf("another client still holds %v of %v", b.h.holds(x), x)
		}
	}
	for _, k := range []struct {
		f    fid.FID
		size uint64
		old  *layout.Layout
		was  *layout.Layout
	}{{f, 5, lg, lf}, {g, 10 * mib, lf, lg}} {
		r, err := b.getattr(k.f)
		if err != nil {
			t.Fatal(err)
		}
		l, _ := parts(t, r)
		if r.Attr.Size != k.size || !r.Attr.SizeValid || l.Gen <= k.was.Gen || len(l.Components) != len(k.old.Components) || l.Components[0].Stripes[0] != k.old.Components[0].Stripes[0] {
			t.Errorf("%v has size %d and %+v", k.f, r.Attr.Size, l)
		}
		for i := range l.Components {
			for n, s := range l.Components[i].Stripes {
				ost := c.osts[s.OST]
				eventually(t, "an object's new file", func() bool {
					ost.mu.Lock()
					defer ost.mu.Unlock()
					m := ost.owners[s.Object.ID]
					return m != nil && m.Object.OwnerSeq == uint64(k.f.Seq) && m.Object.OwnerOid == k.f.OID && m.Object.Stripe == uint32(n)
				})
			}
		}
	}
}

// TestSwapChecksTheDataVersion: of a file that was written since, nothing is exchanged.
func TestSwapChecksTheDataVersion(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f, l := cl.written("f", 5*mib, threeParts())
	g, _ := cl.written("g", 5, oneStripe())
	version := uint64(0)
	for i := range l.Components {
		for _, s := range l.Components[i].Stripes {
			version += c.osts[s.OST].write(s.Object.ID)
		}
	}
	check := func(v uint64) func(*wirepb.SwapLayoutsRequest) {
		return func(m *wirepb.SwapLayoutsRequest) { m.Check, m.Version = true, v }
	}
	s := l.Components[1].Stripes[1]
	now := version - c.osts[s.OST].version(s.Object.ID) + c.osts[s.OST].write(s.Object.ID)
	_, err := cl.swap(root, f, g, check(version))
	wantKind(t, "written meanwhile", err, status.Again)
	if r, err := cl.getattr(f); err != nil || r.Attr.Size != 5*mib {
		t.Errorf("%v %v", r, err)
	}
	if r, err := cl.swap(root, f, g, check(now)); err != nil || r.Attr.Size != 5 {
		t.Errorf("%v %v", r, err)
	}
}

func TestRefusedSwaps(t *testing.T) {
	c := newCluster(t)
	cl := c.client()
	f, g, d := cl.must(fid.Root, "f", reg|0o666), cl.must(fid.Root, "g", reg|0o666), cl.must(fid.Root, "d", dir|0o755)
	other, fixed := cl.must(fid.Root, "other", reg|0o666), cl.must(fid.Root, "fixed", reg|0o666)
	for x, change := range map[fid.FID]struct {
		valid attr.Valid
		a     *wirepb.Attr
	}{other: {attr.ValidUID, &wirepb.Attr{Uid: 7}}, fixed: {attr.ValidFlags, &wirepb.Attr{Flags: uint32(attr.FlagImmutable)}}, g: {attr.ValidMode, &wirepb.Attr{Mode: 0o644}}} {
		if _, err := cl.setattr(root, x, change.valid, change.a, 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, k := range []struct {
		name string
		who  who
		g    fid.FID
		want status.Kind
	}{
		{"with itself", root, f, status.Invalid}, {"with a folder", root, d, status.IsDir}, {"another owner's", root, other, status.Perm},
		{"immutable", root, fixed, status.Perm}, {"without permission", who{uid: 1000}, g, status.Access}, {"gone", root, fid.FID{Seq: f.Seq, OID: 4000}, status.Stale},
	} {
		_, err := cl.swap(k.who, f, k.g)
		wantKind(t, k.name, err, k.want)
	}
}

// TestSwapUnderAWriter: what a writer reports that has counted bytes of the other file's objects is not the size.
func TestSwapUnderAWriter(t *testing.T) {
	c := newCluster(t)
	a, b := c.client(), c.client()
	f, _ := a.written("f", 10*mib, threeParts())
	g, _ := a.written("g", 5, oneStripe())
	r, err := a.open(root, f, posix.OWronly)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.swap(root, g, f); err != nil {
		t.Fatal(err)
	}
	if err := a.closeFile(f, r.Handle, report(10*mib, 2, 0, true)); err != nil {
		t.Fatal(err)
	}
	for _, x := range []fid.FID{f, g} {
		if r, err := a.getattr(x); err != nil || r.Attr.SizeValid {
			t.Errorf("a size of %d counts (%v)", r.Attr.Size, err)
		}
	}
	if _, err := a.intent(root, g, 0, extent.EOF); err != nil {
		t.Errorf("the layout went over: %v", err)
	}
}
