package client

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// TestACloseWithNothingToWriteBackWakesNobody: such a file is retired by its close alone, and one with dirty data by the workers, of which this test has
// none.
func TestACloseWithNothingToWriteBackWakesNobody(t *testing.T) {
	imp, err := rpc.NewImport(rpc.ImportOptions{Transport: rpc.NewPipe(), Addresses: []string{"nobody"}, Target: "strake-MDT0000"})
	if err != nil {
		t.Fatal(err)
	}
	past, cancel := context.WithDeadline(t.Context(), time.Unix(1, 0))
	defer cancel()
	log := slog.New(slog.DiscardHandler)
	locks := lockcache.New(lockcache.Options{Name: "test", Import: sizedTarget(0), Owner: &Owner{}, Seed: 1})
	c := bareClient(mdc.New(mdc.Options{Import: imp, Log: log}), locks)
	c.log = log
	c.ctx = t.Context()
	c.past = past
	defer locks.Close()
	defer func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = c.mdts.First().MDC.Close(ended) // The reports reach nobody.
		_ = imp.Close(ended)
	}()
	c.retire.init()
	o := osc.New(osc.Options{Import: sizedTarget(0), MaxAge: time.Hour})
	defer o.Close(t.Context())                        //nolint:errcheck // Who asks for its size is told.
	o.Connected(&wirepb.ConnectReply{Grant: 1 << 20}) // Else a write does not wait in memory.
	c.data.Add(o)
	for i, dirty := range []bool{false, true} {
		l := layout.Plain(1, layout.MinStripeSize)
		l.Components[0].Flags |= layout.FlagInit
		l.Components[0].Stripes = []layout.Stripe{{Object: fid.ObjectID{ID: uint64(i + 1)}}}
		e := &mdc.Entry{Created: true, Layout: l.Append(nil), Bits: ldlm.Layout, Attr: attr.Attr{
			FID: fid.FID{Seq: fid.SeqFirst, OID: uint32(i + 7)}, Mode: attr.TypeFile | 0o644, Nlink: 1, SizeValid: true,
		}}
		in := c.get(e.Attr.FID)
		if err := in.attach(t.Context(), e); err != nil {
			t.Fatal(err)
		}
		in.handles = 1
		in.writer.become(0)
		in.size.learn(0)
		if dirty {
			if _, err := in.file.WriteAt(t.Context(), []byte("x"), 0, now(), false); err != nil {
				t.Fatal(err)
			}
		}
		c.release(in, 0)
		if in.closing.retiring() != dirty || in.writer.counted() != dirty || c.retire.busy != i {
			t.Errorf("dirty %v: retiring %v, writer %v, %d files at the workers", dirty, in.closing.retiring(), in.writer.counted(), c.retire.busy)
		}
		if c.shared(in.fid.Ino()); dirty && !c.retired(in, nil, true, nil) {
			t.Error("a file whose size became unknown just before its report was retired without a size")
		}
	}
}
