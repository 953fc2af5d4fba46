package near

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
)

// ErrRefused says that the OST does not hand out an object's file.
var ErrRefused = errors.New("near: the OST does not hand out this file")

// Client is a guest's end.
type Client struct {
	c     *net.UnixConn
	raw   syscall.RawConn
	looks sync.Pool // of *look

	mu    sync.Mutex // held from a request to its reply
	reply []byte     // guarded by mu
}

// Dial connects with a pass. An error is what any client gets that is not near.
func Dial(pass []byte) (*Client, error) {
	if len(pass) != halfPass+ticketBytes {
		return nil, fmt.Errorf("near: a pass of %d bytes", len(pass))
	}
	c, err := net.DialUnix("unixpacket", nil, address(pass[:halfPass]))
	if err != nil {
		return nil, fmt.Errorf("near: %w", err)
	}
	raw, err := c.SyscallConn()
	if err == nil && !trusted(c) {
		err = unix.EPERM
	}
	if err == nil {
		_, err = c.Write(pass[halfPass:])
	}
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("near: %w", err)
	}
	cl := &Client{c: c, raw: raw}
	cl.looks.New = func() any {
		l := new(look)
		l.run = l.poll
		return l
	}
	return cl, nil
}

// Close ends the connection. Files that were handed out stay open.
func (c *Client) Close() { _ = c.c.Close() }

// Open asks for an object's file; the caller closes it. It waits for the OST's disk, 5 s at most. ErrRefused is the only error
// after which the connection can be used.
func (c *Client) Open(id fid.ObjectID) (*os.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.askLocked(id, 0, openBytes); err != nil {
		return nil, err
	}
	var answer [1]byte
	oob := make([]byte, unix.CmsgSpace(4))
	n, k, _, _, err := c.c.ReadMsgUnix(answer[:], oob)
	if err != nil {
		return nil, c.unanswered(err)
	}
	if n != 1 || answer[0] != 0 {
		return nil, ErrRefused
	}
	return fileOf(oob[:k])
}

// askLocked sends a request of n bytes, and sets the time limit for its reply.
func (c *Client) askLocked(id fid.ObjectID, piece uint64, n int) error {
	var b [askBytes]byte
	binary.NativeEndian.PutUint32(b[:], id.Group)
	binary.NativeEndian.PutUint64(b[8:], id.ID)
	binary.NativeEndian.PutUint64(b[openBytes:], piece)
	err := c.c.SetDeadline(time.Now().Add(helloTime))
	if err == nil {
		_, err = c.c.Write(b[:n])
	}
	if err != nil {
		return fmt.Errorf("near: %w", err)
	}
	return nil
}

// unanswered ends the connection: a reply that came late would be taken for that of the next request.
func (c *Client) unanswered(err error) error {
	c.Close()
	return fmt.Errorf("near: %w", err)
}

// Sums asks for the checksums of one piece of an object. It waits and fails as Open does.
// Precondition: the OST has wire.FeatureSums.
func (c *Client) Sums(id fid.ObjectID, piece uint64) (Sums, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.askLocked(id, piece, askBytes); err != nil {
		return nil, err
	}
	if c.reply == nil {
		c.reply = make([]byte, 1+sumsMax)
	}
	n, err := c.c.Read(c.reply)
	if err != nil {
		return nil, c.unanswered(err)
	}
	if n%entryBytes != 1 || c.reply[0] != 0 {
		return nil, ErrRefused
	}
	return bytes.Clone(c.reply[1:n]), nil
}

// fileOf takes the file out of a control message: a regular one, whatever the peer has sent.
func fileOf(oob []byte) (*os.File, error) {
	list, err := unix.ParseSocketControlMessage(oob)
	if err != nil || len(list) != 1 {
		return nil, ErrRefused
	}
	fds, err := unix.ParseUnixRights(&list[0])
	if err != nil || len(fds) != 1 {
		return nil, ErrRefused
	}
	var st unix.Stat_t
	if err := unix.Fstat(fds[0], &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		_ = unix.Close(fds[0])
		return nil, ErrRefused
	}
	return os.NewFile(uintptr(fds[0]), "object"), nil
}

// Tell says how many bytes were read from files that were handed out.
func (c *Client) Tell(bytes int64) {
	var b [countBytes]byte
	binary.NativeEndian.PutUint64(b[:], uint64(bytes))
	_ = c.c.SetWriteDeadline(time.Now().Add(helloTime))
	_, _ = c.c.Write(b[:]) // What is lost is a figure.
}

// look is one poll(2) of the connection.
type look struct {
	fds  [1]unix.PollFd
	n    int
	err  error
	run  func(fd uintptr)
	done bool
}

func (l *look) poll(fd uintptr) {
	l.fds[0] = unix.PollFd{Fd: int32(fd), Events: unix.POLLRDHUP}
	l.n, l.err = unix.Poll(l.fds[:], 0)
	l.done = true
}

// Alive reports whether the OST is there and has not shut this client out. It does not wait, and does not allocate.
func (c *Client) Alive() bool {
	l := c.looks.Get().(*look)
	defer c.looks.Put(l)
	for l.done, l.err = false, unix.EINTR; l.err == unix.EINTR; {
		if err := c.raw.Control(l.run); err != nil {
			return false
		}
	}
	return l.done && l.err == nil && l.n == 0
}
