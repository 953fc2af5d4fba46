package coherence

import (
	"sync"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// lockedPageKernel is a fakeKernel in which a READ keeps the file's only page locked, so that every cut waits until unlocked is closed.
type lockedPageKernel struct {
	*fakeKernel
	unlocked chan struct{}
}

func (k lockedPageKernel) refresh(node uint64, replies *internalReplies) error {
	err := k.fakeKernel.refresh(node, replies)
	<-k.unlocked
	return err
}

// TestReadEndsWhileACutWaitsForItsPage: the file shrinks again after a cut has begun. That cut holds the inode's lock and waits for the page of a
// READ, and the READ needs a lower size. A cut meets a pause in this way if both have asked for the lock at the same time.
func TestReadEndsWhileACutWaitsForItsPage(t *testing.T) {
	const sizeBefore, sizeOfCut, sizeAfter = 3000, 2000, 1000
	for name, paused := range map[string]bool{"truncate with a pause": true, "truncate without a pause": false} {
		t.Run(name, func(t *testing.T) {
			k := newFakeKernel(t)
			s, node := k.cache.Pages.sizes, k.file.id.Ino()
			pageUnlocked := make(chan struct{})
			defer close(pageUnlocked)
			s.kernel = lockedPageKernel{k, pageUnlocked}
			var inode sync.Mutex
			s.inodeLocks.withFile = func(_ uint64, _ int, replies *internalReplies, _ func(int) error) error {
				inode.Lock()
				defer inode.Unlock()
				replies.removexattr()
				return nil
			}
			k.file.shared = true
			k.file.pagedWriter = true
			k.size.Store(sizeBefore)
			k.file.size = sizeOfCut

			lock := s.inodeLocks.acquire(node)
			if paused {
				pause := s.begin(node, sizeChange{paused: true})
				defer s.end(node, pause)
			}
			<-lock.granted
			err := s.lower(t.Context(), node, lock)
			lock.release()
			if err != nil {
				t.Fatal(err)
			}
			k.file.size = sizeAfter

			in := &fuse.ReadIn{InHeader: k.send(opRead, node), Size: uint32(pageSize())}
			n, err := k.cache.Pages.Read(fakeRequest{t.Context()}, k.file, in, make([]byte, in.Size))
			if n != sizeAfter || err != nil || k.size.Load() != sizeAfter {
				t.Errorf("the READ has %d bytes and the error %v, and the kernel the size %d; want %d bytes and that size", n, err, k.size.Load(), sizeAfter)
			}
			if s.mayBeCleared(node, sizeAfter, []byte{0}) {
				t.Error("the size was lowered without the inode's lock, so a WRITE could be refused")
			}
		})
	}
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
