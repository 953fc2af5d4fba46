package cluster_test

import (
	"bytes"
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
)

// components is a template of 1, 2 and 4 stripes with borders at 128 and 512 KiB.
func components() *layout.Layout {
	l := new(layout.Layout)
	at := uint64(0)
	for i, end := range []uint64{128 << 10, 512 << 10, extent.EOF} {
		l.Components = append(l.Components, layout.Component{
			ID: uint32(i + 1), Extent: extent.Extent{Start: at, End: end}, Pattern: layout.RAID0, StripeSize: 64 << 10, StripeCount: 1 << i, StripeOffset: layout.OffsetAny,
		})
		at = end
	}
	return l
}

func (m *mount) createLike(name string, l *layout.Layout) *client.Handle {
	m.t.Helper()
	var a attr.Attr
	var h *client.Handle
	until(m.t, name, func() bool { // The MDT may not have reached an OST that is new.
		var err error
		h, err = m.Create(m.t.Context(), &root, fid.Root, name,
			&mdc.Creation{Mode: attr.TypeFile | 0o666, Open: true, Flags: syscall.O_RDWR, Layout: l.Append(nil)}, &a)
		if err != nil && status.Of(err) != status.NoSpace {
			m.t.Fatal(err)
		}
		return err == nil
	})
	return h
}

// objects is how many each component of a file has.
func (m *mount) objects(f fid.FID) string {
	m.t.Helper()
	b, err := m.GetVirtual(m.t.Context(), &root, f, virtual.Layout, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	var l layout.Layout
	if err := l.Decode(b); err != nil {
		m.t.Fatal(err)
	}
	var list []int
	for i := range l.Components {
		list = append(list, len(l.Components[i].Stripes))
	}
	return fmt.Sprint(list)
}

// TestComponentsOfSeveralMounts: a component gets objects when it is first written, by whichever mount; all others see that, those that have
// the file open too; and one that only reads has none made.
func TestComponentsOfSeveralMounts(t *testing.T) {
	s := newCluster(t, clusterOptions{osts: 4})
	a, r := s.mount(false), s.mount(true)
	b := s.mount(false)
	h := a.createLike("f", components())
	f := h.FID()
	hb, hr := b.open(f, syscall.O_RDWR), r.open(f, syscall.O_RDONLY)
	want := make([]byte, 600<<10)
	check := func(what, objects string) {
		t.Helper()
		for i, x := range []struct {
			m *mount
			h *client.Handle
		}{{a, h}, {b, hb}, {r, hr}} {
			read := x.h.ReadPast // Pages that can be stored into would get objects.
			if x.h == hr {
				read = x.h.Read
			}
			got := make([]byte, 1<<20)
			n, err := read(bg, got, 0)
			must(t, err)
			got = got[:n]
			if !bytes.Equal(got, want) {
				t.Errorf("%s: mount %d reads %d bytes, want %d, or others", what, i, len(got), len(want))
			}
			if st := x.m.stat(f); st.Size != uint64(len(want)) {
				t.Errorf("%s: mount %d sees %d bytes, want %d", what, i, st.Size, len(want))
			}
		}
		if got := a.objects(f); got != objects {
			t.Errorf("%s: objects %s, want %s", what, got, objects)
		}
	}
	copy(want[599<<10:], "far")
	a.write(h, want[599<<10:], 599<<10)
	check("a write to the last component", "[1 0 4]")
	copy(want[200<<10:], "middle")
	b.write(hb, []byte("middle"), 200<<10)
	check("a write between", "[1 2 4]")
	for _, h := range []*client.Handle{h, hb, hr} {
		h.Release()
	}
}

// TestManyFilesOfComponents: several mounts write, stat and append to the same new files at once.
func TestManyFilesOfComponents(t *testing.T) {
	files := 12
	if testing.Short() {
		files = 6
	}
	s := newCluster(t, clusterOptions{osts: 4})
	var mounts []*mount
	for range 3 {
		mounts = append(mounts, s.mount(false))
	}
	const record, each = 30_000, 8
	for i := range files {
		h := mounts[0].createLike(fmt.Sprint("f", i), components())
		f := h.FID()
		h.Release()
		var g sync.WaitGroup
		for k, m := range mounts {
			g.Go(func() {
				var a attr.Attr
				h, err := m.Open(t.Context(), &root, f, syscall.O_RDWR|syscall.O_APPEND, &a)
				if err != nil {
					t.Error(err)
					return
				}
				defer h.Release()
				for range each {
					w := &client.Write{Data: [][]byte{bytes.Repeat([]byte{byte(k + 1)}, record)}}
					if n, err := h.Write(t.Context(), w); n != record || err != nil {
						t.Errorf("appended %d: %v", n, err)
					}
					if err := m.Getattr(t.Context(), &root, f, &a); err != nil || a.Size%record != 0 {
						t.Errorf("size %d: %v", a.Size, err)
					}
				}
			})
		}
		g.Wait()
		h = mounts[i%3].open(f, syscall.O_RDONLY)
		got := mounts[i%3].read(h, 1<<20)
		h.Release()
		if len(got) != 3*each*record {
			t.Fatalf("file %d has %d bytes, want %d", i, len(got), 3*each*record)
		}
		for at := 0; at < len(got); at += record {
			if !bytes.Equal(got[at:at+record], bytes.Repeat(got[at:at+1], record)) {
				t.Fatalf("file %d: the record at %d is not whole", i, at)
			}
		}
	}
}
