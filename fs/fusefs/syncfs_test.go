package fusefs

import (
	"encoding/binary"
	"log/slog"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// failingSync is a file system whose SYNCFS fails, so that the reply shows who has served it.
type failingSync struct{ fuse.RawFileSystem }

func (failingSync) SyncFS(<-chan struct{}, *fuse.InHeader) fuse.Status { return fuse.EIO }

// TestSyncfsIsNegotiatedAndServed plays the kernel over a socket pair, since few hosts offer FUSE_HAS_SYNCFS.
func TestSyncfsIsNegotiatedAndServed(t *testing.T) {
	const initExt, hasSyncfs2, opcode = 1 << 30, 1 << (43 - 32), 50
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fds[0])
	send := func(request any) {
		b, err := binary.Append(nil, binary.NativeEndian, request)
		if err == nil {
			binary.NativeEndian.PutUint32(b, uint32(len(b)))
			_, err = unix.Write(fds[0], b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	receive := func() (*fuse.OutHeader, *fuse.InitOut) {
		b := make([]byte, 4096)
		if _, err := unix.Read(fds[0], b); err != nil {
			t.Fatal(err)
		}
		return (*fuse.OutHeader)(unsafe.Pointer(&b[0])), (*fuse.InitOut)(unsafe.Pointer(&b[outHeaderSize]))
	}

	send(fuse.InitIn{InHeader: fuse.InHeader{Opcode: kernelInit, Unique: 2}, Major: 7, Minor: 47, Flags: initExt, Flags2: hasSyncfs2})
	s, _, err := newServer(fds[1], failingSync{fuse.NewDefaultRawFileSystem()}, &MountOptions{Options: Options{Log: slog.Default()}})
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fds[1])
	if _, out := receive(); out.Flags&initExt == 0 || out.Flags2&hasSyncfs2 == 0 {
		t.Errorf("INIT is answered with the flags %#x and %#x", out.Flags, out.Flags2)
	}

	send(struct {
		fuse.InHeader
		Padding uint64
	}{InHeader: fuse.InHeader{Opcode: opcode, Unique: 4, NodeId: fuse.FUSE_ROOT_ID}})
	b := newBuffers()
	if _, err := s.read(b); err != nil {
		t.Fatal(err)
	}
	s.answer(b)
	if h, _ := receive(); h.Unique != 4 || h.Status != -int32(fuse.EIO) {
		t.Errorf("SYNCFS is answered with %+v", *h)
	}
}
