package near

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
)

const (
	halfPass    = 16
	ticketBytes = 16
	openBytes   = 16
	countBytes  = 8
	askBytes    = 24
	// helloTime is how long a connection may take to say who it is.
	helloTime = 5 * time.Second
)

// Options of a Server.
type Options struct {
	// Open opens an object's file for reading only. It may wait for the disk.
	Open func(fid.ObjectID) (*os.File, error)
	// Sums appends the checksums of one piece of an object to list. It may wait for the disk. With nil, guests are refused them.
	Sums func(list Sums, id fid.ObjectID, piece uint64) (Sums, error)
	// Read hears of bytes that guests have read by themselves, some time later.
	Read func(bytes int64)
}

// Server hands out the files of one OST.
type Server struct {
	o    Options
	l    *net.UnixListener
	name [halfPass]byte
	wait sync.WaitGroup

	mu     sync.Mutex
	guests map[[ticketBytes]byte]*Guest // guarded by mu
	conns  map[*net.UnixConn]bool       // guarded by mu
	closed bool                         // guarded by mu
}

// Guest is a client that may have files.
type Guest struct {
	s      *Server
	ticket [ticketBytes]byte
	conn   *net.UnixConn // the newest; guarded by Server.mu
}

// address is where a server of a name listens: an abstract name, which nobody can guess.
func address(name []byte) *net.UnixAddr {
	return &net.UnixAddr{Name: "@strake-near-" + hex.EncodeToString(name), Net: "unixpacket"}
}

// Listen begins to serve. Close the Server.
func Listen(o Options) (*Server, error) {
	s := &Server{o: o, guests: make(map[[ticketBytes]byte]*Guest), conns: make(map[*net.UnixConn]bool)}
	rand.Read(s.name[:]) //nolint:errcheck // It never fails.
	var err error
	if s.l, err = net.ListenUnix("unixpacket", address(s.name[:])); err != nil {
		return nil, fmt.Errorf("near: %w", err)
	}
	s.wait.Go(s.accept)
	return s, nil
}

// Admit makes a guest. It does not wait.
func (s *Server) Admit() *Guest {
	g := &Guest{s: s}
	rand.Read(g.ticket[:]) //nolint:errcheck // It never fails.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.guests[g.ticket] = g
	return g
}

// Pass is what the guest has to show.
func (g *Guest) Pass() []byte { return append(append([]byte(nil), g.s.name[:]...), g.ticket[:]...) }

// End shuts the guest out. When it returns, the guest's connection is not alive any more, at its end too.
func (g *Guest) End() {
	g.s.mu.Lock()
	defer g.s.mu.Unlock()
	delete(g.s.guests, g.ticket)
	g.hangUpLocked()
}

func (g *Guest) hangUpLocked() {
	if g.conn != nil {
		_ = g.conn.CloseWrite() // The peer sees this at once; closing may wait for a reader of ours.
		_ = g.conn.Close()
		g.conn = nil
	}
}

// Shut is End for all guests, for ever. It does not wait.
func (s *Server) Shut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, g := range s.guests {
		g.hangUpLocked()
	}
	for c := range s.conns {
		_ = c.Close()
	}
	_ = s.l.Close()
}

// Close shuts and waits for the server's goroutines.
func (s *Server) Close() {
	s.Shut()
	s.wait.Wait()
}

func (s *Server) accept() {
	for {
		c, err := s.l.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			time.Sleep(10 * time.Millisecond) // Out of files: others need time to close some.
			continue
		}
		s.mu.Lock()
		if s.closed || !trusted(c) {
			_ = c.Close()
		} else {
			s.conns[c] = true
			s.wait.Go(func() { s.serve(c) })
		}
		s.mu.Unlock()
	}
}

// trusted reports whether the peer is root or this process's user.
func trusted(c *net.UnixConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	ok := false
	err = raw.Control(func(fd uintptr) {
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		ok = err == nil && (peer.Uid == 0 || int(peer.Uid) == os.Geteuid())
	})
	return ok && err == nil
}

func (s *Server) serve(c *net.UnixConn) {
	defer func() {
		_ = c.Close()
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
	}()
	if !s.enter(c) {
		return
	}
	var b [askBytes + 1]byte
	var reply []byte
	for {
		n, err := c.Read(b[:])
		if err != nil {
			return
		}
		switch n {
		case countBytes:
			s.o.Read(int64(binary.NativeEndian.Uint64(b[:]) & (1<<62 - 1)))
		case openBytes:
			err = s.handOut(c, objectOf(b[:]))
		case askBytes:
			reply = s.sums(reply[:0], objectOf(b[:]), binary.NativeEndian.Uint64(b[openBytes:]))
			_, err = c.Write(reply)
		default:
			return
		}
		if err != nil {
			return
		}
	}
}

func objectOf(b []byte) fid.ObjectID {
	return fid.ObjectID{Group: binary.NativeEndian.Uint32(b), ID: binary.NativeEndian.Uint64(b[8:])}
}

// sums appends the reply to a request for checksums.
func (s *Server) sums(reply []byte, id fid.ObjectID, piece uint64) []byte {
	if s.o.Sums != nil && piece < math.MaxInt64/PieceBytes {
		if list, err := s.o.Sums(append(reply, 0), id, piece); err == nil {
			return list
		}
	}
	return append(reply, 1)
}

// enter reads the ticket and makes c its guest's connection, in place of an earlier one.
func (s *Server) enter(c *net.UnixConn) bool {
	var b [ticketBytes + 1]byte
	_ = c.SetReadDeadline(time.Now().Add(helloTime))
	n, err := c.Read(b[:])
	if err != nil || n != ticketBytes || c.SetReadDeadline(time.Time{}) != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.guests[[ticketBytes]byte(b[:])]
	if g == nil || s.closed {
		return false
	}
	g.hangUpLocked()
	g.conn = c
	return true
}

func (s *Server) handOut(c *net.UnixConn, id fid.ObjectID) error {
	f, err := s.o.Open(id)
	if err != nil {
		_, err = c.Write([]byte{1})
		return err
	}
	defer f.Close()
	_, _, err = c.WriteMsgUnix([]byte{0}, unix.UnixRights(int(f.Fd())), nil)
	return err
}
