package client

import (
	"context"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// sizedTarget answers every glimpse with one size.
type sizedTarget uint64

func (s sizedTarget) Do(_ context.Context, r *rpc.Request) error {
	if m, ok := r.Reply.(*wirepb.ObjectReply); ok {
		m.Size, m.Exists = uint64(s), true
	}
	return nil
}

// TestOpenTakesNoSizeFromBeforeItsLock: the answer to an open came without a lock on the size. Until it is looked at, another client has
// written, and another call of this mount has got the lock.
func TestOpenTakesNoSizeFromBeforeItsLock(t *testing.T) {
	const before, after = 10, 1000
	f := fid.FID{Seq: fid.SeqFirst, OID: 7}
	locks := lockcache.New(lockcache.Options{Name: "test", Import: sizedTarget(0), Owner: &Owner{}, Seed: 1})
	c := bareClient(nil, locks)
	defer locks.Close()
	o := osc.New(osc.Options{Import: sizedTarget(after)})
	defer o.Close(t.Context()) //nolint:errcheck // Nothing is dirty.
	c.data.Add(o)
	l := layout.Plain(1, layout.MinStripeSize)
	l.Components[0].Flags |= layout.FlagInit
	l.Components[0].Stripes = []layout.Stripe{{Object: fid.ObjectID{ID: 1}}}
	answer := func(size uint64) *mdc.Entry {
		return &mdc.Entry{Layout: l.Append(nil), Attr: attr.Attr{FID: f, Mode: attr.TypeFile | 0o644, Nlink: 1, Size: size, SizeValid: true}}
	}

	old := answer(before)
	asked := c.meta.Begin(f, old)
	c.meta.Keep(&asked, old, metacache.Entry{})

	stat := answer(after)
	asked = c.meta.Begin(f, stat)
	var w lockcache.Window
	locks.Expect(&w)
	var grant wirepb.LockGrant
	wire.PutGrant(&grant, ldlm.InodeRes(f), 0, &ldlm.Answer{Remote: 5, Desc: ldlm.Desc{Mode: ldlm.PR, Bits: metacache.Wanted}})
	g, ok := locks.Adopt(&w, &grant, nil)
	if !ok {
		t.Fatal("no lock")
	}
	locks.Done(&w)
	stat.Lock, stat.Bits = g.Handle, g.Desc.Bits
	c.meta.Keep(&asked, stat, metacache.Entry{})
	locks.Unpin(g.Handle)

	in := c.get(f)
	if err := in.attach(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	if !in.knows() || in.file.Size() != after {
		t.Errorf("size %d, known %v; the file has %d bytes", in.file.Size(), in.knows(), after)
	}
	c.put(in)
	in = c.get(f)
	defer c.put(in)
	stat.Attr.Size = after + 1 // to see that nobody is asked
	if err := in.attach(t.Context(), stat); err != nil {
		t.Fatal(err)
	}
	if !in.knows() || in.file.Size() != after+1 {
		t.Errorf("size %d, known %v after an answer under the lock", in.file.Size(), in.knows())
	}
}

// TestOpenWaitsWithNoLockPinned: an open waits for an append of this mount. That may wait for another client, which waits for the lock that came with the
// open's answer.
func TestOpenWaitsWithNoLockPinned(t *testing.T) {
	imp, err := rpc.NewImport(rpc.ImportOptions{Transport: rpc.NewPipe(), Addresses: []string{"nobody"}, Target: "strake-MDT0000"})
	if err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	locks := lockcache.New(lockcache.Options{Name: "test", Import: sizedTarget(0), Owner: &Owner{}, Seed: 1})
	c := bareClient(mdc.New(mdc.Options{Import: imp, Locks: locks}), locks)
	defer locks.Close()
	defer func() { _, _ = c.mdts.First().MDC.Close(ended), imp.Close(ended) }()
	in := c.get(fid.FID{Seq: fid.SeqFirst, OID: 7})
	var w lockcache.Window
	locks.Expect(&w)
	var grant wirepb.LockGrant
	wire.PutGrant(&grant, ldlm.InodeRes(in.fid), 0, &ldlm.Answer{Remote: 5, Desc: ldlm.Desc{Mode: ldlm.PR, Bits: ldlm.Layout}})
	g, ok := locks.Adopt(&w, &grant, nil)
	locks.Done(&w)
	if !ok || !in.io.try() {
		t.Fatal("no lock")
	}
	e := &mdc.Entry{Lock: g.Handle, Bits: g.Desc.Bits}
	if err := in.attach(ended, e); err == nil || e.Lock != 0 || e.Bits != 0 {
		t.Errorf("it waited with lock %v and bits %v: %v", e.Lock, e.Bits, err)
	}
}
