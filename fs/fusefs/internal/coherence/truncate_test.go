package coherence

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
)

// lockedPageKernel is a fakeKernel in which a READ keeps the file's only page locked, so that every cut waits until the test ends.
type lockedPageKernel struct {
	*fakeKernel
	sizes    *sizes
	node     uint64
	unlocked chan struct{}
	// inode has an element while the inode's lock is held.
	inode chan struct{}
}

// The sizes of the file of a lockedPageKernel, in bytes.
const sizeBeforeCut, sizeOfCut = 3000, 2000

// newLockedPageKernel returns a kernel whose file another client has truncated to sizeOfCut.
func newLockedPageKernel(t *testing.T) *lockedPageKernel {
	t.Helper()
	fake := newFakeKernel(t)
	k := &lockedPageKernel{
		fakeKernel: fake, sizes: fake.cache.Pages.sizes, node: fake.file.id.Ino(),
		unlocked: make(chan struct{}), inode: make(chan struct{}, 1),
	}
	t.Cleanup(func() { close(k.unlocked) })
	k.sizes.kernel = k
	k.sizes.inodeLocks.withFile = k.lockInode
	k.size.Store(sizeBeforeCut)
	k.file.size = sizeOfCut
	k.file.shared = true
	return k
}

func (k *lockedPageKernel) refresh(node uint64, replies *internalReplies) error {
	err := k.fakeKernel.refresh(node, replies)
	<-k.unlocked
	return err
}

func (k *lockedPageKernel) lockInode(_ uint64, _ int, replies *internalReplies, _ func(int) error) error {
	k.inode <- struct{}{}
	replies.removexattr()
	<-k.inode
	return nil
}

// beginCut lowers the kernel's size to sizeOfCut. lock may be nil.
func (k *lockedPageKernel) beginCut(lock *inodeLock) {
	k.t.Helper()
	if err := k.sizes.lower(k.t.Context(), k.node, lock); err != nil {
		k.t.Fatal(err)
	}
}

// expectPromptRead gives the file a size, and serves the READ of the locked page. The READ must not need a timeout to end.
func (k *lockedPageKernel) expectPromptRead(size uint64) {
	k.t.Helper()
	k.file.size = size
	began := time.Now()
	in := &fuse.ReadIn{InHeader: k.send(opRead, k.node), Size: uint32(pageSize())}
	n, err := k.cache.Pages.Read(fakeRequest{k.t.Context()}, k.file, in, make([]byte, in.Size))
	if uint64(n) != size || err != nil {
		k.t.Errorf("the READ has %d bytes and the error %v, want %d bytes", n, err, size)
	}
	if have := k.size.Load(); have > size {
		k.t.Errorf("the kernel has the size %d at the reply to a READ that ends at %d", have, size)
	}
	if took := time.Since(began); took >= unlockedCutWait {
		k.t.Errorf("the READ took %v", took)
	}
}

// TestReadEndsWhileACutWaitsForItsPage: the file shrinks again after a cut has begun. That cut has the inode's lock and waits for the page of a
// READ, and the READ needs a lower size. A pause has the lock together with the cut if both asked for it before it was granted.
func TestReadEndsWhileACutWaitsForItsPage(t *testing.T) {
	for name, c := range map[string]struct{ paused, grantedLate bool }{
		"truncate without a pause":             {},
		"truncate with a pause":                {paused: true},
		"the cut gets the lock after the size": {paused: true, grantedLate: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newLockedPageKernel(t)
				k.file.pagedWriter = true
				k.inode <- struct{}{} // A write(2) is under way.
				endWrite := sync.OnceFunc(func() { <-k.inode })
				lock := k.sizes.inodeLocks.acquire(k.node)
				if !c.grantedLate {
					endWrite()
					<-lock.granted
				}
				k.beginCut(lock)
				endWrite()
				<-lock.granted
				lock.release()
				if c.paused {
					k.sizes.begin(k.node, sizeChange{paused: true})
				}
				k.expectPromptRead(sizeOfCut / 2)
			})
		})
	}
}

// TestReadDoesNotWaitToShowAGrowthDuringACut: the size cannot be raised before the cut has ended, and the cut waits for the READ's page.
func TestReadDoesNotWaitToShowAGrowthDuringACut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLockedPageKernel(t)
		k.beginCut(nil)
		k.expectPromptRead(sizeOfCut + 1)
	})
}

// TestDropThatWaitsForReadsSuspectsNoDirtyPage: a suspicion makes a truncate go on without the pause of other writers, whose calls may then fail.
func TestDropThatWaitsForReadsSuspectsNoDirtyPage(t *testing.T) {
	for name, c := range map[string]struct {
		reading, idle int
		want          bool
	}{
		"the drop ends just after a long READ": {reading: 2 * unexplainedWaits, idle: 2},
		"the drop stays blocked after a READ":  {reading: 2 * unexplainedWaits, idle: unexplainedWaits + 1, want: true},
		"no READ":                              {idle: unexplainedWaits + 1, want: true},
	} {
		var stall dropStall
		for i := range c.reading + c.idle {
			stall.wait(i < c.reading)
		}
		if got := stall.suspectsDirtyPage(); got != c.want || stall.expired() {
			t.Errorf("%s: suspected %v and expired %v, want %v and false", name, got, stall.expired(), c.want)
		}
	}
}

// waitingReadClient has a READ of the first page that waits, for a lock or for a lower size.
type waitingReadClient struct{ fakeClient }

func (waitingReadClient) WaitingPages(fid.FID) []extent.Extent {
	return []extent.Extent{{End: pageSize()}}
}

// TestDropForAKilledWriterGoesAroundAWaitingRead: the size cannot change until that drop has ended, and the READ may be waiting for a lower size.
func TestDropForAKilledWriterGoesAroundAWaitingRead(t *testing.T) {
	k := newFakeKernel(t)
	pages, node := &k.cache.Pages, k.file.id.Ino()
	pages.client = waitingReadClient{fakeClient{file: k.file}}
	k.block()
	killed, kill := context.WithCancel(t.Context())
	kill()
	pages.dropForWrite(fakeRequest{killed}, node, extent.Extent{End: 100})
	hung, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if pollUntil(hung, func() bool { return !pages.sizes.cutting(node) }) != nil {
		t.Error("the drop waits for the READ")
	}
}
