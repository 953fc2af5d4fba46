package fusefs

import (
	"slices"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

func TestBacklogOrdersRequests(t *testing.T) {
	const busy, other = 1501, 1500
	lookup := func(uid uint32) fuse.InHeader {
		return fuse.InHeader{Opcode: kernelLookup, Caller: fuse.Caller{Owner: fuse.Owner{Uid: uid}, Pid: uid}}
	}
	release, interrupt := fuse.InHeader{Opcode: kernelRelease}, fuse.InHeader{Opcode: kernelInterrupt}
	for name, c := range map[string]struct {
		before, queued []fuse.InHeader
		want           []uint64 // indexes of queued
		backlog        bool
	}{
		"one user is read in the kernel's order": {
			[]fuse.InHeader{lookup(busy), release, lookup(busy)}, []fuse.InHeader{lookup(busy), lookup(busy), release}, []uint64{0, 1, 2}, false},
		"users take turns": {
			[]fuse.InHeader{lookup(other), lookup(busy)}, []fuse.InHeader{lookup(busy), lookup(busy), lookup(busy), lookup(other)}, []uint64{0, 3, 1, 2}, true},
		"nothing passes a release, and an interrupt does not go first": {
			[]fuse.InHeader{lookup(other), lookup(busy)}, []fuse.InHeader{release, release, lookup(other), interrupt}, []uint64{0, 1, 2, 3}, true},
	} {
		t.Run(name, func(t *testing.T) {
			fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Close(fds[0])
			s := &server{fd: fds[0], mount: new(FS)}
			s.large.New = func() any { return new([largeBytes]byte) }
			r := &reader{b: newBuffers()}
			send := func(h fuse.InHeader) {
				if _, err := unix.Write(fds[1], unsafe.Slice((*byte)(unsafe.Pointer(&h)), unsafe.Sizeof(h))); err != nil {
					t.Fatal(err)
				}
			}
			receive := func() uint64 {
				if err := s.receive(r); err != nil {
					t.Fatal(err)
				}
				return r.b.header().Unique
			}
			for _, h := range c.before {
				send(h)
				receive()
			}
			for k, h := range c.queued {
				h.Unique = uint64(k)
				send(h)
			}
			got := []uint64{receive()}
			if backlog := s.backlog.size.Load() > 0; backlog != c.backlog {
				t.Errorf("a backlog: %v", backlog)
			}
			for s.hasRequest() {
				got = append(got, receive())
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("served %v, want %v", got, c.want)
			}
			unix.Close(fds[1])
			if err := s.receive(r); err == nil || s.backlog.nonblocking {
				t.Errorf("the end of the connection gives %v; nonblocking: %v", err, s.backlog.nonblocking)
			}
		})
	}
}
