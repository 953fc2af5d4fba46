package ost_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/store/memdev"
)

// hostFiles is a faultyDevice whose objects are files of the host, which can have digests.
type hostFiles struct {
	faultyDevice
	objects store.Objects
}

func (d hostFiles) Objects() store.Objects { return d.objects }

func newFaultyOnHost(t *testing.T) (*faulty, store.Objects) {
	dev := must(boltdev.Open(boltdev.Options{Dir: t.TempDir(), Specs: ost.Specs(), Label: store.Label{FSName: "strake", Kind: store.KindOST}}))
	f := &faulty{node: &node{t: t, disk: memdev.NewDisk(), pipe: rpc.NewPipe()}}
	f.wrap = func(d store.Device) store.Device { return hostFiles{faultyDevice{d, f}, dev.Objects()} }
	f.start()
	t.Cleanup(func() { f.stop(); f.ok(dev.Close()) })
	must(f.mdt().precreate(8))
	f.c = f.connect(rpc.KindClient, 2)
	return f, dev.Objects()
}

// TestDamageIsFoundWithoutChecksums: tables are lost, and of the objects one is intact, one has a flipped bit, one is cut, one has become a hole,
// and one has grown.
func TestDamageIsFoundWithoutChecksums(t *testing.T) {
	const at = 3 << 20 // behind a hole
	data := noise(1, 2*block+5)
	for _, tables := range [][]string{{"sums"}, {"objects"}, {"objects", "sums", "hot", "groups", "ost_meta"}} {
		for _, first := range []string{"read", "write", "scrub", "repair"} {
			t.Run(fmt.Sprint(tables, " ", first), func(t *testing.T) {
				f, objects := newFaultyOnHost(t)
				for id := uint64(1); id <= 5; id++ {
					must(f.c.write(id, at, data))
				}
				repair := func() {
					f.ok(ost.NewRepairer(f.wrap(f.device)).Rebuild(t.Context()))
					f.forgetDamage()
				}
				f.restart(func() {
					onDisk(t, objects, 2, flipAt(at))
					onDisk(t, objects, 3, func(h store.Object) error { return h.Truncate(at + block) })
					onDisk(t, objects, 4, func(h store.Object) error { return errors.Join(h.Truncate(0), h.Truncate(int64(at+len(data)))) })
					onDisk(t, objects, 5, func(h store.Object) error { return h.WriteAt(data, 2*at) })
					for _, table := range tables {
						f.loseKeys(table, nil, nil)
					}
					if first == "repair" {
						repair()
					}
				})
				if size := must(f.c.glimpse(5)).Size; size != uint64(at+len(data)) {
					t.Errorf("the grown object has %d bytes", size)
				}
				if first == "write" {
					must(f.c.write(2, at+block, data[:block]))
				} else if first != "read" {
					f.scrub()
				}
				for range 2 {
					f.c.wantBytes(1, at-1, slices.Concat([]byte{0}, data))
					f.c.wantEIO(2, at, 1)
					f.c.wantEIO(3, at+block, 1)
					f.c.wantEIO(4, at, 1)
					f.restart(repair)
					f.scrub()
				}
				must(f.c.write(2, at, data))
				f.c.wantBytes(2, at, data)
			})
		}
	}
}

// TestDigestFollowsItsObject: a change leaves no outdated digest, and an object gets a new one when it is idle, or from a scrub.
func TestDigestFollowsItsObject(t *testing.T) {
	f, objects := newFaultyOnHost(t)
	want := func(when string, has bool) {
		onDisk(t, objects, 1, func(h store.Object) error {
			if got := h.(store.Annotated).Note(make([]byte, 64)) > 0; got != has {
				t.Errorf("%s: the file has a digest: %v", when, got)
			}
			return nil
		})
	}
	data := noise(1, 2*block)
	must(f.c.write(1, 0, noise(2, len(data))))
	for range 5 {
		must(f.c.write(2, 0, data))
		f.ok(f.c.sync(0))
	}
	want("after idle commits", true)
	must(f.c.write(1, 0, data))
	want("after a write", false)
	f.ok(f.c.sync(0))
	f.device.Crash()
	f.restart(nil)
	f.scrub()
	want("after a crash and a scrub", true)
	f.restart(func() { f.loseKeys("sums", nil, nil) })
	f.c.wantBytes(1, 0, data)
}
