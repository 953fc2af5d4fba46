package fusefs

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// stalling answers GETATTR at once, but that of stalledNode when it is interrupted.
type stalling struct {
	fuse.RawFileSystem
	stalled chan struct{}
}

const stalledNode = 7

func (s stalling) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, _ *fuse.AttrOut) fuse.Status {
	if in.NodeId != stalledNode {
		return fuse.OK
	}
	s.stalled <- struct{}{}
	<-cancel
	return fuse.EINTR
}

func request[T any](t *testing.T, fd int, in T) {
	t.Helper()
	(*fuse.InHeader)(unsafe.Pointer(&in)).Length = uint32(unsafe.Sizeof(in))
	if _, err := unix.Write(fd, unsafe.Slice((*byte)(unsafe.Pointer(&in)), unsafe.Sizeof(in))); err != nil {
		t.Fatal(err)
	}
}

// A task that has worked alone is served by the only reader. When its request stalls, others are read all the same, and so is its interrupt.
func TestAStalledRequestOfALoneTaskKeepsNobodyOut(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	kernel := pair[0]
	answered := func(unique uint64, code fuse.Status) {
		t.Helper()
		b := make([]byte, smallBytes)
		n, err := unix.Read(kernel, b)
		if h := (*fuse.OutHeader)(unsafe.Pointer(&b[0])); err != nil || *h != (fuse.OutHeader{Length: uint32(n), Status: -int32(code), Unique: unique}) {
			t.Fatalf("answer %+v (%v), want %v to %d", *h, err, code, unique)
		}
	}
	ask := func(unique, node uint64, thread uint32) {
		request(t, kernel, fuse.GetAttrIn{InHeader: fuse.InHeader{Opcode: kernelGetattr, Unique: unique, NodeId: node, Caller: fuse.Caller{Pid: thread}}})
	}
	request(t, kernel, fuse.InitIn{InHeader: fuse.InHeader{Opcode: kernelInit, Unique: 1}, Major: 7, Minor: 38, Flags: fuse.CAP_ASYNC_READ})
	fs := stalling{fuse.NewDefaultRawFileSystem(), make(chan struct{})}
	s, can, err := newServer(pair[1], fs, &MountOptions{Options: Options{Log: slog.New(slog.DiscardHandler)}})
	if err != nil || can != fuse.CAP_ASYNC_READ {
		t.Fatal(can, err)
	}
	answered(1, fuse.OK)
	served := make(chan struct{})
	go func() { s.serve(); close(served) }()
	for n := uint64(10); n < 30; n++ {
		for range 4 * aloneAfter {
			ask(2, 1, 100)
			answered(2, fuse.OK)
		}
		ask(n, stalledNode, 100)
		<-fs.stalled
		ask(4, 1, 200)
		answered(4, fuse.OK)
		request(t, kernel, fuse.InterruptIn{InHeader: fuse.InHeader{Opcode: kernelInterrupt, Unique: 5}, Unique: n})
		answered(n, fuse.EINTR)
	}
	_ = unix.Close(kernel)
	<-served
}

// panicking fails in a handler that go-fuse calls, and in one that the reader calls itself.
type panicking struct{ fuse.RawFileSystem }

func (panicking) StatFs(<-chan struct{}, *fuse.InHeader, *fuse.StatfsOut) fuse.Status {
	panic("in statfs")
}

func (panicking) GetAttr(<-chan struct{}, *fuse.GetAttrIn, *fuse.AttrOut) fuse.Status {
	panic("in getattr")
}

func TestAPanicInAHandlerIsLogged(t *testing.T) {
	const kernelStatfs = 17
	for opcode, want := range map[uint32]string{kernelStatfs: "in statfs", kernelGetattr: "in getattr"} {
		var log bytes.Buffer
		o := &MountOptions{Options: Options{Log: slog.New(slog.NewTextHandler(&log, nil))}}
		fs := panicking{fuse.NewDefaultRawFileSystem()}
		s, b := &server{fs: fs, protocol: fuse.NewProtocolServer(fs, serverOptions(o)), log: o.Log}, newBuffers()
		size := pick(opcode == kernelStatfs, unsafe.Sizeof(fuse.InHeader{}), unsafe.Sizeof(fuse.GetAttrIn{}))
		b.in[0], b.out[0] = b.smallIn[:size], b.smallOut[:]
		*b.header() = fuse.InHeader{Length: uint32(size), Opcode: opcode, Unique: 2, NodeId: 1}
		s.handle(b)
		if reply := (*fuse.OutHeader)(unsafe.Pointer(&b.smallOut[0])); reply.Status != -int32(unix.EIO) || !strings.Contains(log.String(), want) {
			t.Errorf("opcode %d: status %d, log %q", opcode, reply.Status, log.String())
		}
	}
}
