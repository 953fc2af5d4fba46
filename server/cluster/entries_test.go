package cluster_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/virtual"
)

// entries reads the entries of a folder from one cookie up to another, as a tool does.
func (m *mount) entries(folder fid.FID, q virtual.EntriesQuery) (all []virtual.Entry, pages int) {
	m.t.Helper()
	for {
		b, err := m.GetVirtual(m.t.Context(), &root, folder, q.Name(), nil)
		if err != nil {
			m.t.Fatal(err)
		}
		if len(b) > virtual.ValueMax {
			m.t.Fatalf("a value of %d bytes", len(b))
		}
		head, rest, err := virtual.ReadPage(b)
		for err == nil && len(rest) > 0 {
			var e virtual.Entry
			if rest, err = virtual.ReadEntry(rest, &e); err == nil {
				all = append(all, e)
			}
		}
		if err != nil || head.Folder != folder {
			m.t.Fatalf("a page of %v: %v", head.Folder, err)
		}
		if pages++; head.Whole {
			return all, pages
		}
		if head.Last <= q.After {
			m.t.Fatal("a page without entries, and more to come")
		}
		q.After = head.Last
	}
}

// TestEntriesOfAFolder: however it is read, each entry comes once, and with attributes it has what stat says.
func TestEntriesOfAFolder(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	m := s.mount(false)
	other := s.mount(false)
	var folder attr.Attr
	if err := m.Make(t.Context(), &root, fid.Root, "d", &mdc.Creation{Mode: attr.TypeDir | 0o755}, &folder); err != nil {
		t.Fatal(err)
	}
	const count = 1500
	var want []string
	for i := range count {
		name := fmt.Sprintf("f%04d", i)
		want = append(want, name)
		if err := m.Make(t.Context(), &root, folder.FID, name, &mdc.Creation{Mode: attr.TypeFile | uint32(i%0o777)}, new(attr.Attr)); err != nil {
			t.Fatal(err)
		}
	}
	names := func(all []virtual.Entry) (out []string) {
		for i := range all {
			out = append(out, string(all[i].Name))
		}
		slices.Sort(out)
		return out
	}
	for _, only := range []bool{false, true} {
		all, pages := m.entries(folder.FID, virtual.EntriesQuery{Until: virtual.CookieMax, Names: only})
		if !slices.Equal(names(all), want) || pages > 6 {
			t.Errorf("names alone %v: %d entries on %d pages", only, len(all), pages)
		}
		var parts []virtual.Entry
		const third = virtual.CookieMax / 3
		for _, q := range []virtual.EntriesQuery{{Until: third}, {After: third, Until: 2 * third}, {After: 2 * third, Until: virtual.CookieMax}} {
			q.Names = only
			part, _ := m.entries(folder.FID, q)
			if len(part) < count/5 {
				t.Errorf("a third has %d entries: cookies are not spread evenly", len(part))
			}
			parts = append(parts, part...)
		}
		if !slices.Equal(names(parts), want) {
			t.Errorf("names alone %v: %d entries in three parts", only, len(parts))
		}
	}
	var a attr.Attr
	if err := m.Lookup(t.Context(), &root, folder.FID, "f0007", &a); err != nil {
		t.Fatal(err)
	}
	h := m.open(a.FID, syscall.O_RDWR)
	m.write(h, make([]byte, 5000), 0)
	look := func(m *mount) (found *virtual.Entry) {
		all, _ := m.entries(folder.FID, virtual.EntriesQuery{Until: virtual.CookieMax})
		for i := range all {
			e := &all[i]
			if string(e.Name) == "f0007" {
				found = e
				continue
			}
			if i%100 == 0 {
				if a := m.stat(e.FID); !e.SizeValid || e.Size != a.Size || e.Mode != a.Mode || e.Mtime != a.Mtime || e.Btime != a.Btime || len(e.Layout) == 0 {
					t.Errorf("%s: %+v, stat says %+v", e.Name, e, a)
				}
			}
		}
		return found
	}
	if e := look(m); e.SizeValid && e.Size != 5000 {
		t.Errorf("who writes it sees %d bytes", e.Size)
	}
	if e := look(other); e.SizeValid {
		t.Errorf("another client believes that it has %d bytes", e.Size)
	}
	h.Release()
	const mode = 0o123
	if err := other.Setattr(t.Context(), &root, a.FID, &client.Setting{Valid: attr.ValidMode, Attr: attr.Attr{Mode: mode}}, new(attr.Attr)); err != nil {
		t.Fatal(err)
	}
	if e := look(m); e.Mode != attr.TypeFile|mode {
		t.Errorf("mode %o after a change to %o", e.Mode, mode)
	}
}
