package lov_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/fs/wire"
)

// openWide opens a file with one stripe on each of the first OSTs.
func (n *node) openWide(stripes int, stripeSize uint64) *lov.File {
	n.Helper()
	l := layout.Plain(uint32(stripes), stripeSize)
	c := &l.Components[0]
	c.Flags |= layout.FlagInit
	for i := range stripes {
		c.Stripes = append(c.Stripes, layout.Stripe{OST: layout.OSTIndex(i), Object: fid.ObjectID{ID: 7}})
	}
	f, err := n.set.Open(fid.FID{Seq: fid.SeqFirst, OID: 7}, &l, lov.Owner{UID: 1})
	if err != nil {
		n.Fatal(err)
	}
	return f
}

// TestStreamReachesAllStripesAhead reads within the first two stripes of a file whose writer still has its locks. The
// last stripe lies beyond the usual window.
func TestStreamReachesAllStripesAhead(t *testing.T) {
	const stripes, stripeSize = 4, 4 << 20
	s := newSite(t, siteOptions{osts: stripes})
	reader, writer := s.join(osc.Options{}), s.join(osc.Options{})
	reader.set.SetReadAhead(lov.ReadAhead{Max: 12 << 20, PerFile: 12 << 20})
	want := bytes.Repeat([]byte{1}, stripes*stripeSize)
	mustWrite(t, writer.openWide(stripes, stripeSize), want, 0, false)

	f, how := reader.openWide(stripes, stripeSize), lov.How{Reader: new(lov.Reader)}
	var offset uint64
	read := func(n uint64) {
		got := make([]byte, n)
		if _, err := f.Read(bg, got, offset, &how); err != nil || !bytes.Equal(got, want[offset:][:n]) {
			t.Fatalf("the bytes at %d differ: %v", offset, err)
		}
		offset += n
	}
	for range 6 {
		read(1 << 20)
	}
	// The locks arrive in the background, and only a read starts to use them.
	for s.osts[stripes-1].count(wire.OpRead) == 0 {
		if offset == 2*stripeSize {
			t.Fatal("nothing was read ahead of the last stripe")
		}
		read(4096)
		time.Sleep(20 * time.Millisecond)
	}
}
