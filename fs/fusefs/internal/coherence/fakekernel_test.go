package coherence

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/procfs"
	"golang.org/x/sys/unix"
)

// fakeKernel is the kernel's side of a Cache with one file. It takes the notifications from a socket, and keeps the file's size.
type fakeKernel struct {
	t     *testing.T
	cache *Cache
	file  *fakeFile
	// cacheEnd and kernelEnd are the two ends of the socket.
	cacheEnd, kernelEnd int
	size                atomic.Uint64
	unique              uint64
	// hasLastPage says that the page where the file ends is in the cache.
	hasLastPage atomic.Bool

	mu sync.Mutex
	// resizes are the changes of the size since the last call of expect. guarded by mu
	resizes []string
}

// fakeThread sends every request. No thread has this number, so it counts as past a reply as soon as that is written.
const fakeThread = 1 << 30

func newFakeKernel(t *testing.T) *fakeKernel {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := NewConn(fds[0])
	if err != nil {
		t.Fatal(err)
	}
	proc := procfs.Mount()
	k := &fakeKernel{t: t, file: &fakeFile{id: fid.FID{Seq: fid.SeqFirst, OID: 7}}, cacheEnd: fds[0], kernelEnd: fds[1]}
	root := Nodes{Root: fid.FID{Seq: fid.SeqFirst, OID: 1}}
	k.cache = New(Options{Nodes: root, Client: fakeClient{file: k.file}, Conn: conn, Proc: proc, Log: slog.New(slog.DiscardHandler)})
	k.cache.Pages.sizes.kernel = k
	for _, f := range []feature{featureExpireOnly, featureFileHandles, featureWritebackWait} {
		k.cache.features.set(f, true)
	}
	k.cache.features.set(featureCallerSyscall, false)
	t.Cleanup(func() {
		unix.Close(fds[1]) // This ends the notifications that are blocked.
		k.cache.Close()
		unix.Close(fds[0])
		proc.Close()
	})
	return k
}

// send begins a request about a node.
func (k *fakeKernel) send(opcode uint32, node uint64) fuse.InHeader {
	k.unique += 2
	h := fuse.InHeader{Opcode: opcode, Unique: k.unique, NodeId: node, Caller: fuse.Caller{Pid: fakeThread}}
	k.cache.Received(&h)
	return h
}

func (k *fakeKernel) stat(uint64) (unix.Statx_t, error) {
	return unix.Statx_t{Size: k.size.Load()}, nil
}

func (k *fakeKernel) raise(_, size uint64) error {
	k.resize("raise to", max(size, k.size.Load()))
	return nil
}

func (k *fakeKernel) refresh(node uint64, replies *internalReplies) error {
	var out fuse.AttrOut
	err := replies.getattr(fakeRequest{k.t.Context()}, &fuse.InHeader{NodeId: node}, &out)
	if err == nil {
		k.resize("cut to", out.Size)
	}
	return err
}

func (k *fakeKernel) evict(e pageEviction) (bool, error) {
	return k.hasLastPage.Swap(false) && e.looksFirst, nil
}

func (k *fakeKernel) resize(how string, size uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.size.Store(size)
	k.resizes = append(k.resizes, fmt.Sprint(how, " ", size))
}

// block makes notifications wait, as the kernel does with a page that is locked or being written back, until the next call of take.
func (k *fakeKernel) block() {
	for unix.Sendto(k.cacheEnd, []byte{0}, unix.MSG_DONTWAIT, nil) == nil {
	}
}

// take describes the notifications that have arrived.
func (k *fakeKernel) take() (got []string) {
	order := binary.NativeEndian
	for b := make([]byte, 512); ; {
		n, _, err := unix.Recvfrom(k.kernelEnd, b, unix.MSG_DONTWAIT)
		if err != nil {
			return got
		}
		switch {
		case n < outHeaderSize: // from block
		case order.Uint32(b[4:]) == notifyInvalEntry:
			got = append(got, pick(order.Uint32(b[28:]) == expireOnly, "expire ", "remove ")+string(b[32:n-1]))
		case int64(order.Uint64(b[24:])) < 0:
			got = append(got, "drop attributes")
		default:
			got = append(got, fmt.Sprintf("drop pages %d+%d", order.Uint64(b[24:]), order.Uint64(b[32:])))
		}
	}
}

// expect waits for the Cache's goroutines, and compares what the kernel was told since the last call, in any order.
func (k *fakeKernel) expect(after string, want ...string) {
	k.t.Helper()
	k.cache.wait.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	got := append(k.take(), k.resizes...)
	k.resizes = nil
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		k.t.Errorf("after %s the kernel was told %q, want %q", after, got, want)
	}
}

type fakeRequest struct{ context.Context }

func (fakeRequest) YieldReader() {}

// fakeFile is an open file of size bytes.
type fakeFile struct {
	id               fid.FID
	size             uint64
	shared, mappable bool
	pagedReaders     bool
	pagedWriter      bool
	// agreed is the size that the kernel was last found to agree with.
	agreed   uint64
	refills  Refills
	lastPage LastPage
}

func (f *fakeFile) Alone() bool                                { return !f.shared }
func (f *fakeFile) SoleWriter() bool                           { return !f.shared }
func (f *fakeFile) ShowGrowthOfReads(show func() bool)         { show() }
func (f *fakeFile) HasPagedReaders() bool                      { return f.pagedReaders }
func (f *fakeFile) Paged() bool                                { return true }
func (f *fakeFile) Reachable() bool                            { return true }
func (f *fakeFile) SharedSize() bool                           { return f.shared }
func (f *fakeFile) TakeResized() bool                          { return false }
func (f *fakeFile) TrustedSize() (uint64, bool)                { return f.size, !f.shared }
func (f *fakeFile) Refills() *Refills                          { return &f.refills }
func (f *fakeFile) LastPage() *LastPage                        { return &f.lastPage }
func (f *fakeFile) WaitWithPages(_ extent.Extent, wait func()) { wait() }
func (f *fakeFile) WriteFailed(error)                          {}

func (f *fakeFile) Read(_ context.Context, b []byte, off uint64) (int, error) {
	return min(len(b), int(f.size-min(off, f.size))), nil
}

// fakeClient has one file. Place panics.
type fakeClient struct {
	Client
	file *fakeFile
}

func (fakeClient) Renaming() bool          { return false }
func (c fakeClient) Mappable(fid.FID) bool { return c.file.mappable }
func (c fakeClient) ReadsPages(fid.FID) (reads, alone bool) {
	return c.file.pagedReaders, !c.file.shared
}
func (fakeClient) Resized(fid.FID)                                 {}
func (fakeClient) WaitingPages(fid.FID) []extent.Extent            { return nil }
func (c fakeClient) Size(context.Context, fid.FID) (uint64, error) { return c.file.size, nil }
func (c fakeClient) Heard(_ fid.FID, size uint64)                  { c.file.agreed = size }

func (c fakeClient) SharedSize(fid.FID) (shared, pagedWriter bool) {
	return c.file.shared, c.file.pagedWriter
}
