package replica

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
)

// TargetName is the rpc.Stream that replicas connect to. It carries frames, big-endian:
//
//	0  1  kind
//	1  4  length of the body
//	5  4  crc32c of the body
//	9  …  body
//
// The side that has dialled sends requests, and gets one reply to each. After the request "stream" it sends only raft messages and reports, and both
// sides send empty frames as signs of life. A member has two such streams to each other one, so that no heartbeat waits behind an entry.
const TargetName = "replica"

// Kinds of frames.
const (
	frameAlive   byte = iota
	frameRequest      // a request as JSON
	frameReply        // a reply as JSON
	frameRecords      // boltdev.Records, before the reply that they belong to
	frameMessage      // a raftpb.Message
	frameReport       // a report as JSON
)

const (
	frameFixed = 9
	// frameMaxBytes holds an entry of three full txgs.
	frameMaxBytes = 256 << 20
	// pieceBytes is what must pass within a connection's patience.
	pieceBytes = 256 << 10
	// callTime bounds the wait for a reply.
	callTime = time.Minute
)

// request names its group and both ends, since an address may have passed to another process. They are empty for a replica that joins.
type request struct {
	Group  string          `json:"group,omitempty"`
	Forced uint64          `json:"forced,omitempty"`
	From   memberID        `json:"from,omitempty"`
	To     memberID        `json:"to,omitempty"`
	Format uint64          `json:"format,omitempty"`
	Verb   string          `json:"verb"`
	Body   json.RawMessage `json:"body,omitempty"`
	// Incarnation and Addresses are the sender's. Witnessed is what it has seen of the receiver.
	Incarnation uint64   `json:"incarnation,omitempty"`
	Addresses   []string `json:"addresses,omitempty"`
	Witnessed   progress `json:"witnessed,omitzero"`
}

type reply struct {
	Status    status.Kind     `json:"status,omitempty"`
	Error     string          `json:"error,omitempty"`
	Removed   bool            `json:"removed,omitempty"`
	Outdated  bool            `json:"outdated,omitempty"`
	Duplicate bool            `json:"duplicate,omitempty"`
	Body      json.RawMessage `json:"body,omitempty"`
}

// conn is a connection between two replicas. One goroutine reads and one writes.
type conn struct {
	net.Conn
	in       *bufio.Reader
	patience time.Duration
	unwatch  func() bool
	// envelope goes with every request; records are those of the last reply.
	envelope request
	records  []byte
}

// newConn takes over nc, which is closed when ctx ends.
func newConn(ctx context.Context, nc net.Conn) *conn {
	return &conn{Conn: nc, in: bufio.NewReaderSize(nc, 16<<10), patience: callTime, unwatch: context.AfterFunc(ctx, func() { _ = nc.Close() })}
}

func (c *conn) close() {
	c.unwatch()
	_ = c.Close() // Nothing is waiting to be sent.
}

// dial tries addresses in turn, until the replica that the envelope names answers. Errors have kind status.WrongTarget, unless endsSender.
func dial(ctx context.Context, o *Options, addresses []string, envelope request) (c *conn, address string, err error) {
	err = errors.New("it has no address")
	for _, address = range addresses {
		limited, cancel := context.WithTimeout(ctx, electionTicks*o.tick)
		var nc net.Conn
		nc, err = o.Dial(limited, address)
		cancel()
		if err != nil {
			continue
		}
		c = newConn(ctx, nc)
		c.envelope = envelope
		c.patience = silentTicks * o.tick
		if err = c.call(verbHello, nil, nil); err == nil {
			c.patience = callTime
			return c, address, nil
		}
		c.close()
		if endsSender(err) {
			return nil, "", err
		}
	}
	return nil, "", status.Errorf(status.WrongTarget, "%s: %v", address, err)
}

// endsSender reports whether a peer's reply says that this member must not go on.
func endsSender(err error) bool {
	return err == ErrRemoved || err == errOutdated || err == errDuplicate
}

func newFrame(b []byte, kind byte) []byte { return append(b[:0], kind, 0, 0, 0, 0, 0, 0, 0, 0) }

// write sends a frame that newFrame has begun.
func (c *conn) write(frame []byte) error {
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-frameFixed))
	binary.BigEndian.PutUint32(frame[5:], wire.Sum(frame[frameFixed:]))
	for piece := range slices.Chunk(frame, pieceBytes) {
		if err := c.SetWriteDeadline(time.Now().Add(c.patience)); err != nil {
			return err
		}
		if _, err := c.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) send(kind byte, body []byte) error {
	return c.write(append(newFrame(nil, kind), body...))
}

// read returns the next frame, in buf's memory if it fits. Memory grows with what has arrived, not with what the peer announces.
func (c *conn) read(buf []byte) (kind byte, body []byte, err error) {
	if err := c.SetReadDeadline(time.Now().Add(c.patience)); err != nil {
		return 0, nil, err
	}
	head, err := c.in.Peek(frameFixed)
	if err != nil {
		return 0, nil, err
	}
	kind, size, sum := head[0], int(binary.BigEndian.Uint32(head[1:])), binary.BigEndian.Uint32(head[5:])
	_, _ = c.in.Discard(frameFixed)
	if size > frameMaxBytes {
		return 0, nil, status.Errorf(status.Protocol, "a frame of %d bytes from %v", size, c.RemoteAddr())
	}
	for body = buf[:0]; len(body) < size && err == nil; {
		at, n := len(body), min(size-len(body), pieceBytes)
		if at+n > cap(body) {
			body = slices.Grow(body, min(size-at, max(at, 8*pieceBytes)))
		}
		body = body[:at+n]
		if _, err = io.ReadFull(c.in, body[at:]); err == nil && len(body) < size {
			err = c.SetReadDeadline(time.Now().Add(c.patience))
		}
	}
	if err == nil && wire.Sum(body) != sum {
		err = status.Errorf(status.Checksum, "a frame from %v fails its checksum", c.RemoteAddr())
	}
	return kind, body, err
}

// call sends a request and waits for its reply. out may be nil.
func (c *conn) call(verb string, in, out any) (err error) {
	q := c.envelope
	if q.Body, err = json.Marshal(in); err != nil {
		return err
	}
	q.Verb = verb
	var r reply
	if err = c.send(frameRequest, encode(q)); err == nil {
		r, err = c.awaitReply()
	}
	switch {
	case err != nil:
		return fmt.Errorf("no reply from the replica at %v: %w", c.RemoteAddr(), err)
	case r.Removed:
		return ErrRemoved
	case r.Outdated:
		return errOutdated
	case r.Duplicate:
		return errDuplicate
	case r.Error != "":
		return status.Errorf(r.Status, "%s", r.Error)
	case out != nil:
		return json.Unmarshal(r.Body, out)
	}
	return nil
}

func (c *conn) awaitReply() (r reply, err error) {
	kind, body, err := c.read(c.records)
	c.records = nil
	if err == nil && kind == frameRecords {
		c.records = body
		_, body, err = c.read(nil)
	}
	if err == nil {
		err = json.Unmarshal(body, &r)
	}
	return r, err
}

func (c *conn) answer(out any, err error) error {
	var r reply
	if err == nil {
		r.Body, err = json.Marshal(out)
	}
	if err != nil {
		r = reply{Status: status.Of(err), Error: err.Error(),
			Removed: err == ErrRemoved, Outdated: err == errOutdated, Duplicate: err == errDuplicate}
	}
	return c.send(frameReply, encode(r))
}
