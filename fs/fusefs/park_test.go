package fusefs

import (
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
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
	kernel, log, spinners := pair[0], slog.New(slog.DiscardHandler), allowedSpinners(t)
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

func allowedSpinners(t *testing.T) *wakeup.Spinners {
	s := wakeup.NewSpinners()
	t.Cleanup(wakeup.Start(wakeup.Options{On: true, Spinners: s, Log: slog.New(slog.DiscardHandler), Stats: stats.NewRegistry(),
		Count: func() int64 { return 0 }, Hold: func() (io.Closer, error) { return nil, errors.ErrUnsupported }}).Close)
	return s
}

// idleTurns has readers that do nothing, and a kernel without requests.
func idleTurns(t *testing.T, most int) *turns {
	s := new(turns)
	s.init(func(*reader) {}, func() bool { return false }, allowedSpinners(t))
	s.most = most
	return s
}

// takeRead lets the only reader take a READ.
func takeRead(s *turns, size, flags, readFlags uint32) *buffers {
	b := newBuffers()
	b.in[0] = b.smallIn[:]
	*requestOf[fuse.ReadIn](b) = fuse.ReadIn{InHeader: fuse.InHeader{Opcode: kernelRead}, Size: size, Flags: flags, ReadFlags: readFlags}
	s.readers, s.keepers = 1, nil
	s.took(&reader{b: b})
	return b
}

func TestWhichReadsPark(t *testing.T) {
	for _, c := range []struct {
		name                   string
		turns                  int
		size, flags, readFlags uint32
		parks                  bool
	}{
		{"small and direct", 1, parkBytes, unix.O_DIRECT, fuse.READ_LOCKOWNER, true},
		{"large", 1, parkBytes + 1, unix.O_DIRECT, fuse.READ_LOCKOWNER, false},
		{"without O_DIRECT", 1, bufferAlign, 0, fuse.READ_LOCKOWNER, false},
		{"for a mapping of a direct handle", 1, bufferAlign, unix.O_DIRECT, 0, false},
		{"on a large host", 2, bufferAlign, unix.O_DIRECT, fuse.READ_LOCKOWNER, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := idleTurns(t, c.turns)
				if b := takeRead(s, c.size, c.flags, c.readFlags); b.parks != c.parks || (s.readers == 0) != c.parks {
					t.Errorf("parks: %v, with %d other readers", b.parks, s.readers)
				}
			})
		})
	}
}

func TestReadsStopParkingForAWhileAfterOneHasBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := idleTurns(t, 1)
		for n := range 2*readsBackoff + 3 {
			b := takeRead(s, bufferAlign, unix.O_DIRECT, fuse.READ_LOCKOWNER)
			if s.waits(b.cancel); b.parks != (n%(readsBackoff+1) == 0) || s.readers != 1 {
				t.Fatalf("READ %d parks: %v, with %d other readers while it blocks", n, b.parks, s.readers)
			}
		}
	})
}

// unread is a reply that has not been read; true says that its connection has bytes.
type unread bool

func (u unread) Due() bool  { return bool(u) }
func (u unread) Here() bool { return false }

func TestParkedRequestsOfEveryConnectionAreResumed(t *testing.T) {
	const parked = 4
	for due := range parked {
		synctest.Test(t, func(t *testing.T) {
			s := idleTurns(t, 1)
			for i := range parked {
				s.parked = append(s.parked, &buffers{coroutine: coroutine{awaited: unread(i == due), since: time.Now()}})
			}
			s.readers = 1
			var got *buffers
			for i := 0; i < parked && got == nil; i++ {
				got = s.findLocked(new(reader))
			}
			if got == nil || !got.awaited.Due() {
				t.Errorf("request %d is not resumed", due)
			}
		})
	}
}
