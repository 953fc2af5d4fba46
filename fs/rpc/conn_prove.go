package rpc

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const (
	// tlsHandshakeByte begins every TLS connection, and no frame.
	tlsHandshakeByte = 22
	// firstBytes holds a whole CONNECT: closing a socket with unread bytes could take the answer away.
	firstBytes = 1024
)

var errPlain = status.Errorf(status.Refused,
	"this server speaks TLS only: leave --insecure out and join with a token (strake token create); run tools on the host of the MGS")

// prove makes the handshake of a TLS connection, within the deadline for CONNECT. Who leaves without a byte, as a check of the port does, is not
// counted as refused.
func (cn *Conn) prove() error {
	c := cn.l.tls
	if c == nil {
		return nil
	}
	first := make([]byte, firstBytes)
	n, err := c.Conn.Read(first)
	if err != nil {
		return err
	}
	timeout := time.Duration(cn.s.bounds.connectTimeout.Load())
	ctx, cancel := context.WithTimeout(cn.ctx, timeout)
	defer cancel()
	if err := c.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if first[0] != tlsHandshakeByte {
		cn.refuse(errPlain)
		cn.answerPlain(first[:n])
		return errPlain
	}
	c.below.first = first[:n]
	conn, peer, err := c.t.guard.Accept(ctx, &c.below)
	switch {
	case err == io.EOF:
		return err
	case err != nil:
		cn.refuse(err)
		return fmt.Errorf("rpc: handshake: %w", err)
	}
	c.tls, c.peer = conn, peer
	if err = c.SetWriteDeadline(time.Time{}); err != nil {
		c.t.guard.Forget(&c.below) // It was closed, perhaps before the guard knew of it.
	}
	return err
}

// answerPlain tells a peer that has sent a plain CONNECT what it has to do. Others hear nothing.
func (cn *Conn) answerPlain(first []byte) {
	c := &Call{Conn: cn, owner: cn, pool: cn.s.pool}
	if len(first) < wire.HeaderSize || c.Header.Parse(first[:wire.HeaderSize]) != nil || c.Header.Op != wire.OpConnect {
		return
	}
	c.encode(errPlain, 0, 0)
	_, _ = cn.l.tls.Conn.Write(c.out) // It is cut off in any case.
}

// refuse counts a peer that has not proven what it had to.
func (cn *Conn) refuse(why error) {
	cn.s.strangers.Note("connection refused", "peer", cn.Address(), "error", fmt.Sprintf("%.400s", why))
}

// Deny refuses a peer something that belongs to another node or role: it is counted and logged, and the error, of kind status.Refused, is for
// the peer.
func (cn *Conn) Deny(format string, args ...any) error {
	err := status.Errorf(status.Refused, format, args...)
	if cn != nil {
		cn.refuse(err)
	}
	return err
}

// checkRole holds the kind that a peer claims against its certificate. Targets allow operations by that kind.
func (cn *Conn) checkRole(r *wirepb.ConnectRequest) error {
	need := RoleMDS
	switch {
	case r.Kind == KindClient:
		need = RoleClient
	case r.Kind == KindOST && string(r.Target) == "MGS": // as every server does
		need = RoleServer
	case r.Kind == KindOST && wire.Features(r.Features).Has(wire.FeatureFetch) && namesOST(string(r.Target)):
		need = RoleServer // The OST serves it only the reads for which it has a capability.
	}
	if id := cn.Identity(); !id.May(need) {
		return cn.Deny("the certificate of node %s is for role %v, and this connection needs %v", id.Node, id.Roles, need)
	}
	return nil
}

func namesOST(target string) bool {
	return strings.HasPrefix(target[strings.LastIndexByte(target, '-')+1:], "OST")
}
