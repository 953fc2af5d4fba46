package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// grownFile returns a kernel that has yet to learn that another client has extended its file, which is open for cached reads.
func grownFile(t *testing.T) *fakeKernel {
	k := newFakeKernel(t)
	k.size.Store(100)
	k.file.size, k.file.shared, k.file.pagedReaders = 9000, true, true
	return k
}

func (k *fakeKernel) serveStat() {
	h := k.send(opGetattr, k.file.id.Ino())
	if err := k.cache.Attrs.Getattr(fakeRequest{k.t.Context()}, &h, k.attr(), false, func() error { return nil }); err != nil {
		k.t.Error(err)
	}
}

func TestAReplyThatTellsOfAGrowthOutlastsTheWaitForReaders(t *testing.T) {
	for name, serve := range map[string]func(*fakeKernel){
		"stat": (*fakeKernel).serveStat,
		"lock": func(k *fakeKernel) {
			k.cache.Pages.ShowGrowth(fakeRequest{k.t.Context()}, k.file, k.file.id.Ino(), HoldsNothing)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := grownFile(t)
				readers := k.cache.readers.of(k.file.id.Ino())
				if err := readers.takeTurn(t.Context()); err != nil { // as by a growth that is listing the threads
					t.Fatal(err)
				}
				time.AfterFunc(time.Minute, readers.endTurn)
				serve(k)
				if have := k.size.Load(); have != k.file.size {
					t.Errorf("the kernel has a size of %d at the reply, want %d", have, k.file.size)
				}
			})
		})
	}
}

func TestAStatDoesNotOutlastAWriteThatWaitsForAServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := grownFile(t)
		k.cache.writes.begin(&fuse.WriteIn{InHeader: k.send(opWrite, k.file.id.Ino()), Size: 1}, new(WritePlan))
		began := time.Now()
		k.serveStat()
		if took := time.Since(began); took != statWait {
			t.Errorf("the stat has taken %v, want %v", took, statWait)
		}
	})
}

// Other mounts see the bytes of a WRITE once it is executed, which can be long before its reply.
func TestAReadBesideAnOwnAppendGetsItsBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := grownFile(t)
		k.file.shared = false
		node := k.file.id.Ino()
		appending := k.cache.writes.begin(&fuse.WriteIn{InHeader: k.send(opWrite, node), Offset: 100, Size: 8900}, new(WritePlan))
		time.AfterFunc(time.Second, func() {
			if have := k.size.Load(); have != 100 {
				t.Errorf("the size is %d while the last page still lacks the bytes", have)
			}
			k.cache.writes.end(node, appending)
		})
		h := k.send(opGetattr, node)
		err := k.cache.Attrs.Getattr(fakeRequest{t.Context()}, &h, k.attr(), true, func() error { return nil })
		if have := k.size.Load(); err != nil || have != k.file.size {
			t.Errorf("the read goes on with a size of %d, want %d: %v", have, k.file.size, err)
		}
	})
}
