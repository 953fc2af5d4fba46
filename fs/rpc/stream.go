package rpc

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Stream is a Target whose connections carry bytes instead of frames after CONNECT. It shares the server's port, certificates and bounds.
// The client speaks first.
type Stream struct {
	// Admit may refuse a peer.
	Admit func(conn *Conn, r *wirepb.ConnectRequest) error
	// Serve has the connection until it returns. ctx ends when the server closes.
	Serve func(ctx context.Context, conn net.Conn)
}

// Connect implements Target.
func (s *Stream) Connect(_ context.Context, conn *Conn, r *wirepb.ConnectRequest) (Session, *wirepb.ConnectReply, error) {
	if err := s.Admit(conn, r); err != nil {
		return nil, nil, err
	}
	conn.stream = s
	return nil, &wirepb.ConnectReply{}, nil
}

// streamConn lets the server's janitor see that a stream is alive.
type streamConn struct {
	net.Conn
	l *link
}

// Read implements net.Conn.
func (c streamConn) Read(b []byte) (int, error) {
	c.l.lastHeard.Store(time.Now().UnixNano())
	return c.Conn.Read(b)
}

// DialStream connects to a Stream as an MDS. ctx bounds the connect only. A server without that target gives status.WrongTarget.
func DialStream(ctx context.Context, t Transport, address, fsname, target string) (net.Conn, error) {
	nc, err := t.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	l := newLink(nc, nil)
	stop := context.AfterFunc(ctx, func() { l.close(context.Cause(ctx)) })
	err = openStream(ctx, l, &wirepb.ConnectRequest{
		Version: wire.Stated(), Fsname: []byte(fsname), Target: []byte(target), Uuid: make([]byte, 16), Kind: KindMDT,
	})
	if !stop() || err != nil {
		err = cmp.Or(context.Cause(ctx), err)
		l.close(err)
		return nil, err
	}
	return nc, nil
}

func openStream(ctx context.Context, l *link, r *wirepb.ConnectRequest) error {
	if l.tls != nil {
		if err := l.tls.greet(ctx, string(r.Target)); err != nil {
			return err
		}
	}
	var buf []byte
	if err := encodeBody(&buf, r); err != nil {
		return err
	}
	h := wire.Header{Op: wire.OpConnect, XID: 1, BodyLen: uint32(len(buf) - wire.HeaderSize)}
	h.Put(buf, buf[wire.HeaderSize:])
	if err := l.send(buf, nil, 0); err != nil {
		return err
	}
	if err := l.header(&h); err != nil {
		return err
	}
	body, err := l.body(&buf, &h)
	if err == nil && h.Status != status.OK {
		return errorOf(h.Status, body)
	}
	return err
}

// DialTunnel connects to the server of a target and makes the TLS handshake, if there is one. The caller relays the frames of another process.
func DialTunnel(ctx context.Context, t Transport, address, target string) (net.Conn, error) {
	nc, err := t.Dial(ctx, address)
	if c, ok := nc.(*tlsConn); ok {
		if err = c.greet(ctx, target); err != nil {
			_ = c.Close() // The handshake's error says more.
			return nil, err
		}
	}
	return nc, err
}
