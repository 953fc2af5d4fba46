package supervisor

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/takeover"
)

type kind uint8

// Kinds of messages to a worker.
const (
	kindStart kind = iota + 1
	kindSignal
	kindLeave
	kindState
	kindWatched
)

// Kinds of messages from a worker.
const (
	kindReady kind = iota + 32
	kindTaken
	kindUp
	kindNote
	kindNotify
	kindLeft
	kindRefused
	kindExit
	kindMounted
)

// message is one datagram.
type message struct {
	Kind   kind
	Reason takeover.Reason
	// Number is the supervisor's pid in start, the signal in signal, and the status in exit.
	Number int
	// Text is the version in up, the error in refused and exit, and that of sd_notify(3) in notify.
	Text   string
	Note   []byte
	Mounts []mounttab.Entry
	// Pause is how long applications have waited already, in left.
	Pause time.Duration

	descriptors []int
}

// Bounds of a message. The second one is the kernel's.
const (
	messageMax     = 128 << 10
	descriptorsMax = 253
)

// channel is one end of the socket between a supervisor and a worker. send is safe for concurrent use.
type channel struct{ conn *net.UnixConn }

// openChannel takes fd over.
func openChannel(fd int) (channel, error) {
	file := os.NewFile(uintptr(fd), "supervisor")
	defer file.Close()
	conn, err := net.FileConn(file)
	if err != nil {
		return channel{}, err
	}
	unixConn, ok := conn.(*net.UnixConn)
	if !ok {
		return channel{}, errors.Join(errors.New("no Unix socket"), conn.Close())
	}
	return channel{unixConn}, nil
}

func (c channel) send(m *message) error {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(m); err != nil {
		return err
	}
	if b.Len() > messageMax || len(m.descriptors) > descriptorsMax {
		return fmt.Errorf("a message of %d bytes and %d descriptors is too large", b.Len(), len(m.descriptors))
	}
	var rights []byte
	if len(m.descriptors) > 0 {
		rights = unix.UnixRights(m.descriptors...)
	}
	_, _, err := c.conn.WriteMsgUnix(b.Bytes(), rights, nil)
	return err
}

// receive returns io.EOF when the other side has ended.
func (c channel) receive() (*message, error) {
	b, rights := make([]byte, messageMax), make([]byte, unix.CmsgSpace(4*descriptorsMax))
	n, rightsLen, _, _, err := c.conn.ReadMsgUnix(b, rights)
	for errors.Is(err, unix.ECONNRESET) { // The other side has left something unread. Its own messages follow.
		n, rightsLen, _, _, err = c.conn.ReadMsgUnix(b, rights)
	}
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, io.EOF
	}
	m := new(message)
	controls, err := unix.ParseSocketControlMessage(rights[:rightsLen])
	if err == nil && len(controls) > 0 {
		m.descriptors, err = unix.ParseUnixRights(&controls[0])
	}
	return m, errors.Join(err, gob.NewDecoder(bytes.NewReader(b[:n])).Decode(m))
}
