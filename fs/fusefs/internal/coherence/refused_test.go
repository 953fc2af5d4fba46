package coherence

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/status"
	"golang.org/x/sys/unix"
)

// plainRequest is a Request that has no reader of /dev/fuse to yield.
type plainRequest struct{ context.Context }

func (plainRequest) YieldReader() {}

// TestRefusedMappedPagesAreGoneBeforeTheNextRequestIsAnswered: the reply to the WRITE does not wait for the drop, and AwaitRefused does.
func TestRefusedMappedPagesAreGoneBeforeTheNextRequestIsAnswered(t *testing.T) {
	const node = 7
	cache, notes := listened(t)
	in := &fuse.WriteIn{InHeader: fuse.InHeader{NodeId: node}, Offset: 2 * pageSize(), Size: uint32(pageSize()), WriteFlags: fuse.WRITE_CACHE}
	refuse := func(WritePlan) (WriteResult, error) { return WriteResult{}, status.Perm }
	note := make([]byte, 40)
	for range 1000 {
		if _, err := cache.Pages.Write(plainRequest{t.Context()}, nil, in, nil, refuse); err != status.Perm {
			t.Fatalf("the WRITE ends with %v", err)
		}
		cache.Pages.AwaitRefused(t.Context(), node)
		if _, err := unix.Read(notes, note); err != nil {
			t.Fatalf("the kernel has not been told to drop the page: %v", err)
		}
		off, n := binary.NativeEndian.Uint64(note[24:]), binary.NativeEndian.Uint64(note[32:])
		if off != in.Offset || n != pageSize() {
			t.Fatalf("%d bytes from %d are dropped, want the page at %d", n, off, in.Offset)
		}
	}
}
