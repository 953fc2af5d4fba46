package coherence

import (
	"slices"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
)

// These scripts follow the states of doc.go.

// startWaiting runs a call that must not return yet. The channel is closed when it has.
func startWaiting(t *testing.T, what string, call func()) <-chan struct{} {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		call()
	}()
	select {
	case <-done:
		t.Errorf("%s has not waited", what)
	case <-time.After(50 * time.Millisecond):
	}
	return done
}

func (k *fakeKernel) attr() *attr.Attr {
	return &attr.Attr{FID: k.file.id, Mode: attr.TypeFile, Size: k.file.size}
}

func TestANameExpiresOnlyAfterItsReply(t *testing.T) {
	k := newFakeKernel(t)
	for range 2 { // The second round begins with the expired name.
		lookup := k.send(opLookup, fuse.FUSE_ROOT_ID)
		if may := k.cache.Names.Reply(&lookup, "f", k.attr()); !may.Name || !may.Attr {
			t.Fatalf("the reply may be cached as %+v", may)
		}
		dropped := startWaiting(t, "the drop of a pending name", func() { k.cache.Names.Drop(k.cache.Root, "f", k.file.id) })
		k.expect("the drop of a pending name")
		// A notification that takes longer than notifyWait is followed by one by handle, which the fake kernel lacks.
		k.cache.Replied(&lookup)
		<-dropped
		k.cache.wait.Wait()
		if got := k.take(); !slices.Contains(got, "expire f") {
			t.Errorf("after the reply the kernel was told %q", got)
		}
	}
	for _, left := range []int64{1, 0} {
		k.cache.Inodes.Forget(k.file.id.Ino(), 1)
		if n := k.cache.Inodes.Len(); n != left {
			t.Errorf("%d nodes after a FORGET, want %d", n, left)
		}
	}
}

func TestAttributesExpireOnlyAfterTheirReply(t *testing.T) {
	k := newFakeKernel(t)
	lookup := k.send(opLookup, fuse.FUSE_ROOT_ID)
	k.cache.Names.Reply(&lookup, "f", k.attr())
	dropped := startWaiting(t, "the drop of pending attributes", func() { k.cache.Attrs.Drop(k.file.id, false) })
	k.expect("the drop of pending attributes")
	k.cache.Replied(&lookup)
	<-dropped
	k.expect("the reply", "drop attributes")
}

func TestASharedSizeIsRaisedOrCutBeforeTheReply(t *testing.T) {
	k := newFakeKernel(t)
	getattr := func(size uint64) {
		t.Helper()
		k.file.size = size
		h := k.send(opGetattr, k.file.id.Ino())
		if err := k.cache.Attrs.Getattr(fakeRequest{t.Context()}, &h, k.attr(), true, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		if have := k.size.Load(); k.file.shared && have != size {
			t.Errorf("the kernel has a size of %d at the reply, want %d", have, size)
		}
		k.cache.Replied(&h)
	}
	getattr(100)
	k.expect("a GETATTR of a trusted size")
	k.file.shared = true
	getattr(9000)
	k.expect("a growth", "raise to 9000", "drop attributes")
	getattr(5000)
	k.expect("a truncate", "cut to 5000", "drop pages 5000+1", "drop attributes")
	getattr(5000)
	k.expect("a GETATTR of the same size")
	if k.file.agreed != 5000 {
		t.Errorf("the client has heard of a size of %d, so it cannot trust the kernel's again", k.file.agreed)
	}
}

func TestAShortReadCutsTheSizeFirst(t *testing.T) {
	k := newFakeKernel(t)
	k.size.Store(3 * pageSize())
	k.file.size, k.file.shared = 100, true
	in := &fuse.ReadIn{InHeader: k.send(opRead, k.file.id.Ino()), Size: uint32(pageSize())}
	n, err := k.cache.Pages.Read(fakeRequest{t.Context()}, k.file, in, make([]byte, pageSize()))
	if have := k.size.Load(); n != 100 || err != nil || have != 100 {
		t.Errorf("read %d, %v; the kernel has a size of %d", n, err, have)
	}
}

func TestPagesAreLockedUntilTheReplyAndThenDropped(t *testing.T) {
	k := newFakeKernel(t)
	k.file.size = 4 * pageSize()
	node := k.file.id.Ino()
	in := &fuse.ReadIn{InHeader: k.send(opRead, node), Offset: pageSize(), Size: uint32(pageSize())}
	if n, err := k.cache.Pages.Read(fakeRequest{t.Context()}, k.file, in, make([]byte, pageSize())); n != int(pageSize()) || err != nil {
		t.Fatalf("read %d, %v", n, err)
	}
	unlocked := startWaiting(t, "the wait for a page that is being read", func() {
		k.cache.reads.await(t.Context(), k.cache.proc, node, pageSize(), func() bool { return false })
	})
	k.cache.Replied(&in.InHeader)
	<-unlocked
	k.cache.Pages.Drop(k.file.id, pageSize(), pageSize())
	k.expect("a recall", "drop pages 4096+4096")
}

// write serves a WRITE by calling during, whose error is the write's.
func (k *fakeKernel) write(flags uint32, offset uint64, size int, during func() error) error {
	in := &fuse.WriteIn{InHeader: k.send(opWrite, k.file.id.Ino()), Offset: offset, Size: uint32(size), WriteFlags: flags}
	defer k.cache.Replied(&in.InHeader)
	_, err := k.cache.Pages.Write(fakeRequest{k.t.Context()}, k.file, in, [][]byte{make([]byte, size)}, func(WritePlan) (WriteResult, error) {
		err := during()
		return WriteResult{Count: pick(err == nil, size, 0), Offset: offset}, err
	})
	return err
}

func TestADropGoesAroundThePageOfAPartialWrite(t *testing.T) {
	k := newFakeKernel(t)
	k.file.size = 4 * pageSize()
	err := k.write(0, pageSize(), 100, func() error {
		k.cache.Pages.Drop(k.file.id, 0, 0)
		// The page itself has a notification of its own, which nobody would wait for if it blocked.
		k.expect("a recall during the WRITE", "drop pages 0+4096", "drop pages 8192+0", "drop pages 4096+4096")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	k.cache.Pages.Drop(k.file.id, 0, 0)
	k.expect("a recall after the WRITE", "drop pages 0+0")
}

func TestADropWaitsForTheWriteBackOfDirtyPages(t *testing.T) {
	k := newFakeKernel(t)
	k.file.size, k.file.mappable = pageSize(), true
	k.block()
	dropped := startWaiting(t, "the drop of a dirty page", func() { k.cache.Pages.Drop(k.file.id, 0, 0) })
	if err := k.write(fuse.WRITE_CACHE, 0, int(pageSize()), func() error { return nil }); err != nil {
		t.Fatalf("the write-back during a drop: %v", err)
	}
	got := k.take()
	<-dropped
	if got = append(got, k.take()...); !slices.Equal(got, []string{"drop pages 0+0"}) {
		t.Errorf("the kernel was told %q", got)
	}
}

func TestARefusedPageIsDroppedBeforeTheNextFlush(t *testing.T) {
	k := newFakeKernel(t)
	k.file.size, k.file.mappable = pageSize(), true
	k.block()
	if err := k.write(fuse.WRITE_CACHE, 0, int(pageSize()), func() error { return status.IO }); err != status.IO {
		t.Fatalf("a refused write-back returns %v", err)
	}
	flushed := startWaiting(t, "a FLUSH before the drop", func() { k.cache.Pages.AwaitRefused(t.Context(), k.file.id.Ino()) })
	got := k.take()
	<-flushed
	if got = append(got, k.take()...); !slices.Equal(got, []string{"drop pages 0+4096"}) {
		t.Errorf("the kernel was told %q", got)
	}
}

func TestAPageThatIsReadAgainIsNotAwaited(t *testing.T) {
	var reads readTable
	const node = 7
	unread, end := reads.watch(node, extent.Extent{Start: 100, End: 3 * pageSize()})
	defer end()
	reads.begin(&fuse.ReadIn{InHeader: fuse.InHeader{NodeId: node + 64}, Size: uint32(pageSize())})
	reads.begin(&fuse.ReadIn{InHeader: fuse.InHeader{NodeId: node}, Offset: pageSize(), Size: uint32(pageSize())})
	want := []extent.Extent{{Start: 100, End: pageSize()}, {Start: 2 * pageSize(), End: 3 * pageSize()}}
	if got := unread(); !slices.Equal(got, want) {
		t.Errorf("%v are unread, want %v", got, want)
	}
}

func TestManyNamesExpireOnlyAfterTheirReplies(t *testing.T) {
	k := newFakeKernel(t)
	lookup := k.send(opLookup, fuse.FUSE_ROOT_ID)
	k.cache.Names.Reply(&lookup, "f", k.attr())
	drop := func() bool {
		return k.cache.Names.TryDropMany(k.cache.Root, []string{"e", "f"}, []fid.FID{{Seq: fid.SeqFirst, OID: 6}, k.file.id})
	}
	dropped := startWaiting(t, "the drop of a pending name", func() { drop() })
	k.expect("the drop of a pending name")
	k.cache.Replied(&lookup)
	<-dropped
	k.expect("the reply", "expire e", "expire f")

	k.block()
	if drop() {
		t.Error("names count as expired although their notifications wait")
	}
}
