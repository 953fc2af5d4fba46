package suite

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/redundancy"
	"golang.org/x/sys/unix"
)

// codedCluster has one failure domain for each OST, and two mounts.
type codedCluster struct {
	*mounts
	t   testing.TB
	rng *rand.Rand
}

func newCodedCluster(t testing.TB, opts clusterOptions) *codedCluster {
	opts.clients = 2
	c := newCluster(t, layoutProcesses, opts)
	return &codedCluster{mounts: &mounts{cluster: c, at: c.dirs()}, t: t, rng: rand.New(rand.NewPCG(seed(t), 0))}
}

// codedTemplate has a component that ends at each of ends, and one to the end of the file. All have one set of stripes of 64 KiB.
func codedTemplate(code layout.Code, ends ...uint64) (l layout.Layout) {
	start := uint64(0)
	for i, end := range append(ends, extent.EOF) {
		c := layout.Plain(0, 64<<10).Components[0]
		c.ID, c.Extent = uint32(i+1), extent.Extent{Start: start, End: end}
		c.SetCode(code)
		l.Components = append(l.Components, c)
		start = end
	}
	return l
}

// directory makes a directory with a default layout, and returns its name within the mounts.
func (c *codedCluster) directory(name string, template layout.Layout) string {
	c.t.Helper()
	must(c.t, os.Mkdir(c.at[0]+"/"+name, 0o777))
	must(c.t, unix.Setxattr(c.at[0]+"/"+name, virtual.Layout, template.Append(nil), 0))
	return "/" + name
}

func (c *codedCluster) layout(name string) layout.Layout {
	c.t.Helper()
	l, err := layoutAt(c.at[1] + name)
	must(c.t, err)
	return l
}

// states has a letter for each component: c if it is coded, m if it has mirrors, and - if it has no objects.
func (c *codedCluster) states(name string) (letters string) {
	for _, component := range c.layout(name).Components {
		switch {
		case component.Coded():
			letters += "c"
		case len(component.Stripes) > 0:
			letters += "m"
		default:
			letters += "-"
		}
	}
	return letters
}

func (c *codedCluster) wantStates(name, want string) {
	c.t.Helper()
	if got := c.states(name); got != want {
		c.t.Fatalf("the components of %s are %s, want %s", name, got, want)
	}
}

func (c *codedCluster) await(what string, holds func() bool) {
	c.t.Helper()
	must(c.t, poll(time.Minute, func() error {
		if holds() {
			return nil
		}
		time.Sleep(20 * time.Millisecond)
		return retry("%s has not come about: %+v", what, c.status())
	}))
}

func (c *codedCluster) awaitStates(name, want string) {
	c.t.Helper()
	c.await(fmt.Sprintf("the state %s of %s", want, name), func() bool { return c.states(name) == want })
}

// code has a file coded now.
func (c *codedCluster) code(name string) {
	c.t.Helper()
	c.lfs(c.t, "mirror", "resync", c.at[1]+name)
	if l := c.layout(name); l.AwaitsCoding() {
		c.t.Fatalf("after a resync, the components of %s are %s", name, c.states(name))
	}
}

func (c *codedCluster) status() redundancy.Status { return c.rebuildStatus(c.t, c.node(c.t, "mds")) }

func (c *codedCluster) counter(name string) int { return c.number(c.t, "mds", "lod.*."+name) }

// write makes a file with random bytes, and returns them.
func (c *codedCluster) write(name string, size int) []byte {
	c.t.Helper()
	data := randomBytes(c.rng, size)
	must(c.t, writeAndSync(c.at[0]+name, data))
	return data
}

// writeSparse makes a file of about a size, with holes and an odd length.
func (c *codedCluster) writeSparse(name string, size int) []byte {
	c.t.Helper()
	data := make([]byte, size+1+c.rng.IntN(60_000))
	f, err := os.Create(c.at[0] + name)
	must(c.t, err)
	defer f.Close()
	for off := c.rng.IntN(size / 8); off < len(data); off += c.rng.IntN(size / 8) {
		n := copy(data[off:], randomBytes(c.rng, 1+c.rng.IntN(size/3)))
		_, err := f.WriteAt(data[off:off+n], int64(off))
		must(c.t, err)
		off += n
	}
	must(c.t, f.Truncate(int64(len(data))))
	must(c.t, f.Sync())
	return data
}

// want reads a file past the caches on one mount, and through them on the other.
func (c *codedCluster) want(name string, data []byte) {
	c.t.Helper()
	if err := differ(readPastCache(c.t, c.at[0]+name), data, 0); err != nil {
		c.t.Fatalf("%s with O_DIRECT: %v", name, err)
	}
	within(c.t, time.Minute, "reading "+name, func() error {
		got, err := os.ReadFile(c.at[1] + name)
		if err != nil {
			return err
		}
		return differ(got, data, 0)
	})
}

// shards returns the objects of a file's first set that is coded.
func (c *codedCluster) shards(name string) (objects []layout.Stripe) {
	l := c.layout(name)
	component := &l.Components[slices.IndexFunc(l.Components, func(c layout.Component) bool { return c.Coded() })]
	for set, shard := component.Set(0), 0; shard < set.Domains(); shard++ {
		if o, ok := component.ShardAt(set.Index(shard)); ok {
			objects = append(objects, o.Stripe)
		}
	}
	return objects
}

func (c *codedCluster) fileOf(object layout.Stripe) string {
	id := object.Object
	return filepath.Join(c.server(c.t, int(object.OST)).data[0], fmt.Sprintf("O/%d/d%d/%d", id.Group, id.ID%32, id.ID))
}

// whileStopped stops the servers of some OSTs, calls fn, and starts them again.
func (c *codedCluster) whileStopped(osts []layout.OSTIndex, fn func()) {
	c.t.Helper()
	for _, ost := range osts {
		c.server(c.t, int(ost)).terminate(c.t)
	}
	fn()
	for _, ost := range osts {
		c.server(c.t, int(ost)).again(c.t)
	}
}

func (c *codedCluster) allOSTs() (all []layout.OSTIndex) {
	for ost := range layout.OSTIndex(c.osts) {
		all = append(all, ost)
	}
	return all
}

// awaitWhole waits until a file has all its shards, and none of some objects among them.
func (c *codedCluster) awaitWhole(name string, without ...layout.Stripe) {
	c.t.Helper()
	c.await("the reconstruction of "+name, func() bool {
		l := c.layout(name)
		return !l.Degraded() && !slices.ContainsFunc(slices.Collect(l.Objects), func(o layout.Copy) bool {
			return o.State != layout.InSync || slices.Contains(without, o.Stripe)
		})
	})
}
