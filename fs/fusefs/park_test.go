package fusefs

import (
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wakeup"
	"golang.org/x/sys/unix"
)

// gate is a reply that is here once it is closed.
type gate chan struct{}

func (g gate) Due() bool { return false }

func (g gate) Here() bool {
	select {
	case <-g:
		return true
	default:
		return false
	}
}

// gated answers the OPEN of node n when that of n+1 has been served. Every third one waits for that without parking, as for a mutex.
type gated struct {
	fuse.RawFileSystem
	turns  *turns
	gates  []gate
	parked atomic.Int32
}

func (g *gated) Open(cancel <-chan struct{}, in *fuse.OpenIn, _ *fuse.OpenOut) fuse.Status {
	own := g.gates[in.NodeId]
	for park := g.turns.parkOf(cancel); park != nil && in.NodeId%3 != 0 && !own.Here(); {
		if g.parked.Add(1); !park(own) {
			break
		}
	}
	<-own
	close(g.gates[in.NodeId-1])
	return fuse.OK
}

func TestParkedRequestsAreAnsweredWhateverTheirReaderDoes(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	kernel, log, spinners := pair[0], slog.New(slog.DiscardHandler), wakeup.NewSpinners()
	defer wakeup.Start(wakeup.Options{On: true, Spinners: spinners, Log: log, Stats: stats.NewRegistry(), Count: func() int64 { return 0 },
		Hold: func() (io.Closer, error) { return nil, errors.ErrUnsupported }}).Close()
	const opens = 2*idleMax + 1
	fs := &gated{RawFileSystem: fuse.NewDefaultRawFileSystem(), gates: []gate{make(gate)}}
	request(t, kernel, fuse.InitIn{InHeader: fuse.InHeader{Opcode: kernelInit}, Major: 7, Minor: 38})
	for n := uint64(1); n <= opens; n++ {
		fs.gates = append(fs.gates, make(gate))
		request(t, kernel, fuse.OpenIn{InHeader: fuse.InHeader{Opcode: kernelOpen, Unique: n, NodeId: n, Caller: fuse.Caller{Pid: uint32(n)}}})
	}
	close(fs.gates[opens])
	s, _, err := newServer(pair[1], fs, &MountOptions{Options: Options{Log: log}, Spinners: spinners})
	if err != nil {
		t.Fatal(err)
	}
	s.most, fs.turns = 1, &s.turns
	served := make(chan struct{})
	go func() { s.serve(); close(served) }()
	answered, b := map[uint64]bool{}, make([]byte, smallBytes)
	for range 1 + opens {
		_, err := unix.Read(kernel, b)
		h := (*fuse.OutHeader)(unsafe.Pointer(&b[0]))
		if err != nil || h.Status != 0 || answered[h.Unique] {
			t.Fatalf("answer %+v (%v) after %v", *h, err, answered)
		}
		answered[h.Unique] = true
	}
	_ = unix.Close(kernel)
	if <-served; fs.parked.Load() == 0 || len(s.serving) != 0 {
		t.Errorf("requests have parked %d times, and %d are left", fs.parked.Load(), len(s.serving))
	}
}
