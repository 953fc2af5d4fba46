package suite

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
	"golang.org/x/sys/unix"
)

// componentsFolder makes a folder whose new files have components of 1, 2 and 4 stripes, with borders at 1 and 8 MiB.
func (c *cluster) componentsFolder(t testing.TB, name string) string {
	t.Helper()
	var l layout.Layout
	at := uint64(0)
	for i, end := range []uint64{1 << 20, 8 << 20, extent.EOF} {
		l.Components = append(l.Components, layout.Component{
			ID: uint32(i + 1), Extent: extent.Extent{Start: at, End: end}, Pattern: layout.RAID0, StripeSize: 256 << 10, StripeCount: 1 << i, StripeOffset: layout.OffsetAny,
		})
		at = end
	}
	must(t, os.Mkdir(filepath.Join(c.mnt, name), 0o755))
	must(t, unix.Setxattr(filepath.Join(c.mnt, name), virtual.Layout, l.Append(nil), 0))
	return name
}

// objectsOf says how many objects each component of a file has: "1,0,0" after its creation.
func objectsOf(t testing.TB, path string) string {
	t.Helper()
	b := make([]byte, virtual.ValueMax)
	n, err := unix.Getxattr(path, virtual.Layout, b)
	must(t, err)
	var l layout.Layout
	must(t, l.Decode(b[:n]))
	var counts []string
	for i := range l.Components {
		counts = append(counts, fmt.Sprint(len(l.Components[i].Stripes)))
	}
	return strings.Join(counts, ",")
}

// A component gets its objects when somebody writes there, or makes the file end there, and never by reading: over the borders to and fro.
func TestComponentsGetObjectsWhenTheyAreUsed(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, osts: 4})
	dir := c.componentsFolder(t, "d")
	m := c.mounts()
	has := func(name, want string) {
		t.Helper()
		if got := objectsOf(t, filepath.Join(m[1], dir, name)); got != want {
			t.Errorf("%s has objects %s, want %s", name, got, want)
		}
	}
	small := filepath.Join(dir, "small")
	must(t, os.WriteFile(filepath.Join(m[0], small), make([]byte, 1<<20), 0o644))
	has("small", "1,0,0")

	// With O_RDWR the file could be mapped, and a read of a hole would make its objects: see writeFollowsAStoreIntoAHole.
	f, err := os.OpenFile(filepath.Join(m[0], dir, "cut"), os.O_CREATE|os.O_WRONLY, 0o644)
	must(t, err)
	defer f.Close()
	want := bytes.Repeat([]byte("strake"), 100_000)
	_, err = f.Write(want)
	must(t, err)
	for _, step := range []struct {
		size    int
		objects string
	}{{9 << 20, "1,0,4"}, {1<<20 + 1, "1,2,4"}, {1 << 20, "1,2,4"}, {12 << 20, "1,2,4"}, {500_000, "1,2,4"}, {8 << 20, "1,2,4"}} {
		must(t, f.Truncate(int64(step.size)))
		want = append(want[:min(len(want), step.size)], make([]byte, max(0, step.size-len(want)))...)
		for _, mnt := range m {
			got, err := os.ReadFile(filepath.Join(mnt, dir, "cut"))
			must(t, err)
			if !bytes.Equal(got, want) {
				t.Fatalf("truncated to %d, %s has %d bytes, or others", step.size, mnt, len(got))
			}
		}
		has("cut", step.objects)
	}
	end, err := unix.Seek(int(f.Fd()), 500_000, unix.SEEK_DATA)
	if end >= 0 && end < 1<<20 {
		t.Errorf("data at %d after a truncate: %v", end, err)
	}
}

// Four mounts write one file of components at random, each call checked against what all have written; then all at once, each record once.
func TestFourMountsWriteComponents(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 4, osts: 4})
	dir := c.componentsFolder(t, "d")
	const most = 12 << 20
	rnd := rand.New(rand.NewPCG(seed(t), 1))
	for round := range 2 {
		var files []*os.File
		for _, m := range c.mounts() {
			f, err := os.OpenFile(filepath.Join(m, dir, fmt.Sprint(round)), os.O_CREATE|os.O_RDWR, 0o644)
			must(t, err)
			defer f.Close()
			files = append(files, f)
		}
		want := make([]byte, 0, most)
		for end := time.Now().Add(size(1500*time.Millisecond, time.Minute)); time.Now().Before(end); {
			off, n := rnd.IntN(most-1), 1+rnd.IntN(300_000)
			if rnd.IntN(3) == 0 {
				off = []int{1 << 20, 8 << 20}[rnd.IntN(2)] - rnd.IntN(n) // over a border
			}
			n = min(n, most-off)
			f := files[rnd.IntN(len(files))]
			if rnd.IntN(5) == 0 {
				must(t, f.Truncate(int64(off)))
				want = append(want[:min(len(want), off)], make([]byte, max(0, off-len(want)))...)
			} else {
				b := bytes.Repeat([]byte{byte(1 + rnd.IntN(255))}, n)
				_, err := f.WriteAt(b, int64(off))
				must(t, err)
				want = append(want, make([]byte, max(0, off+n-len(want)))...)
				copy(want[off:], b)
			}
			f = files[rnd.IntN(len(files))]
			fi, err := f.Stat()
			must(t, err)
			if fi.Size() != int64(len(want)) {
				t.Fatalf("%s has %d bytes, want %d", f.Name(), fi.Size(), len(want))
			}
			from := max(0, off-rnd.IntN(100_000))
			got := make([]byte, min(len(want), off+n+100_000)-min(len(want), from))
			if _, err := f.ReadAt(got, int64(from)); len(got) > 0 {
				must(t, err)
			}
			if !bytes.Equal(got, want[min(len(want), from):][:len(got)]) {
				t.Fatalf("%s differs between %d and %d of %d", f.Name(), from, from+len(got), len(want))
			}
		}
	}
	recordsFromAll(t, c, filepath.Join(dir, "records"))
}

// recordsFromAll has each mount write every fourth record of a new file at once, and looks for all of them on each.
func recordsFromAll(t *testing.T, c *cluster, name string) {
	const record, rows = 70_001, 40
	var g sync.WaitGroup
	for i, m := range c.mounts() {
		g.Go(func() {
			f, err := os.OpenFile(filepath.Join(m, name), os.O_CREATE|os.O_WRONLY, 0o644)
			if err != nil {
				t.Error(err)
				return
			}
			for row := range rows {
				at := row*4 + i
				if _, err := f.WriteAt(bytes.Repeat([]byte{byte(at + 1)}, record), int64(at)*record); err != nil {
					t.Error(err)
				}
			}
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	g.Wait()
	for _, m := range c.mounts() {
		got, err := os.ReadFile(filepath.Join(m, name))
		must(t, err)
		if len(got) != 4*rows*record {
			t.Fatalf("%s: %d bytes, want %d", m, len(got), 4*rows*record)
		}
		for at := 0; at < len(got); at += record {
			if !bytes.Equal(got[at:at+record], bytes.Repeat([]byte{byte(at/record + 1)}, record)) {
				t.Fatalf("%s: record %d is not whole", m, at/record)
			}
		}
	}
}

// The MDS dies right after it has given a component its objects: they and what was written there are found again.
func TestObjectsOfAComponentOutliveTheMDS(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, osts: 4})
	dir := c.componentsFolder(t, "d")
	m := c.mounts()
	for round, at := range []int64{2 << 20, 9 << 20, 1<<20 - 100} {
		name := filepath.Join(dir, fmt.Sprint(round))
		f, err := os.OpenFile(filepath.Join(m[0], name), os.O_CREATE|os.O_RDWR, 0o644)
		must(t, err)
		want := bytes.Repeat([]byte{byte(round + 1)}, 300_000)
		_, err = f.WriteAt(want, at)
		must(t, err)
		before := objectsOf(t, filepath.Join(m[0], name))
		c.node(t, "mds").kill(t)
		c.node(t, "mds").again(t)
		// Before the reads: while the file is open with O_RDWR, a component gets its objects when a page of it is cached.
		if after := objectsOf(t, filepath.Join(m[1], name)); after != before {
			t.Errorf("round %d: objects %s, before the crash %s", round, after, before)
		}
		for _, mnt := range m {
			got, err := os.ReadFile(filepath.Join(mnt, name))
			must(t, err)
			if int64(len(got)) != at+int64(len(want)) || !bytes.Equal(got[at:], want) || len(bytes.Trim(got[:at], "\x00")) != 0 {
				t.Fatalf("round %d: %s has %d bytes, or others", round, mnt, len(got))
			}
		}
		must(t, f.Close())
	}
}
