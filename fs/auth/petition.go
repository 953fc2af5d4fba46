package auth

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
)

// Petition asks for a certificate.
type Petition struct {
	FSName string `json:"fsname"`
	// Key is the Ed25519 public key to certify.
	Key []byte `json:"key"`
	// Secret is a token's; a node that renews has none.
	Secret []byte `json:"secret,omitempty"`
	// Roles are those that the node needs.
	Roles rpc.Roles `json:"roles"`
	// Name is what the node was told to be called, if anything; else a name is made of Host.
	Name string `json:"name,omitempty"`
	Host string `json:"host,omitempty"`
	// Replica asks for a certificate of home, with a token of role mds.
	Replica bool `json:"replica,omitempty"`
	// WillConfirm says that the node sends Stored once it has stored the certificate. Release 0.3.0 and earlier do not.
	WillConfirm bool `json:"will_confirm,omitempty"`
	// Stored asks for no certificate, and has no Key. It confirms that the one which the node shows is stored.
	Stored bool `json:"stored,omitempty"`
	// Proven is set by the guard that hears the petition, whatever the node has sent. It is nil if that has shown no certificate.
	Proven *Proven `json:"proven,omitempty"`
}

// Proven is a public key whose private key a petitioner has, and the number of the node that it claims to be.
type Proven struct {
	ID  uint64 `json:"id,string"`
	Key []byte `json:"key"`
}

func provenBy(chain []*x509.Certificate) *Proven {
	if len(chain) == 0 {
		return nil
	}
	key, isEd25519 := chain[0].PublicKey.(ed25519.PublicKey)
	id, err := strconv.ParseUint(chain[0].Subject.SerialNumber, 16, 64)
	if !isEd25519 || err != nil {
		return nil
	}
	return &Proven{id, key}
}

// verdict is a server's answer to a handshake or a petition.
type verdict struct {
	Error string `json:"error,omitempty"`
	// Final says that trying again is of no use.
	Final       bool   `json:"final,omitempty"`
	Certificate []byte `json:"certificate,omitempty"`
}

const (
	// messageMax bounds a message; the longest has a certificate and less than 1 KiB.
	messageMax = 8 << 10
	// dialTime is how long an address has to take a connection, askTime how long a petition may take in all.
	dialTime = 2 * time.Second
	askTime  = 10 * time.Second
)

func send(w io.Writer, message any) error {
	b, err := json.Marshal(message)
	if err == nil {
		_, err = w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...))
	}
	return err
}

func receive(r io.Reader, message any) error {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint16(head[:])
	if n > messageMax {
		return fmt.Errorf("a message of %d bytes, at most %d", n, messageMax)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return fmt.Errorf("a message that is cut short: %w", err)
	}
	return json.Unmarshal(b, message)
}

// answer sends a verdict, and returns refusal or else why it could not.
func answer(w io.Writer, certificate []byte, refusal error) error {
	v := verdict{Certificate: certificate}
	if refusal != nil {
		v = verdict{Error: refusal.Error(), Final: status.Of(refusal) == status.Refused}
	}
	return cmp.Or(refusal, send(w, v))
}

// await reads a verdict. One that is final has kind status.Refused.
func await(r io.Reader) (certificate []byte, err error) {
	var v verdict
	switch err := receive(r, &v); {
	case err != nil:
		return nil, fmt.Errorf("waiting for the server's verdict: %w", err)
	case v.Final:
		return nil, status.Errorf(status.Refused, "%s", v.Error)
	case v.Error != "":
		return nil, errors.New(v.Error)
	}
	return v.Certificate, nil
}

// hear answers a petition. It returns io.EOF unless the peer was refused.
func (g *Guard) hear(ctx context.Context, conn *tls.Conn, shown *Certificate) error {
	var p Petition
	if err := receive(conn, &p); err != nil {
		return err // io.EOF after a Probe
	}
	if g.Desk == nil {
		return answer(conn, nil, status.Errorf(status.Refused, "this server does not host the MGS: check --mgs"))
	}
	p.Proven = provenBy(conn.ConnectionState().PeerCertificates)
	der, err := g.Desk.Grant(ctx, &p, shown, conn.RemoteAddr(), conn.LocalAddr())
	return cmp.Or(answer(conn, der, err), io.EOF)
}

// handshakeError adds the likely cause when a server hangs up.
func handshakeError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return errHungUp
	}
	return fmt.Errorf("TLS: %w", err)
}

var errHungUp = errors.New("the server hung up on TLS: if it runs with --insecure, this node needs that too")

// isJoin reports whether an application protocol is one of petitions.
func isJoin(protocol string) bool { return protocol == protocolJoin || protocol == protocolJoinStored }

// visit makes a connection for a petition and runs fn on it. check gets the server's chain, of two certificates.
func visit(ctx context.Context, addr string, own *Credential, check func(tls.ConnectionState) error, fn func(*tls.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	reach, stop := context.WithTimeout(ctx, dialTime)
	defer stop()
	nc, err := rpc.NewTCP().Dial(reach, addr)
	if err != nil {
		return err
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })()
	conn := tls.Client(nc, newConfig(own, func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) != 2 || !isJoin(s.NegotiatedProtocol) {
			return errors.New("no strake server answers there")
		}
		return check(s)
	}, protocolJoinStored, protocolJoin))
	if err := conn.Handshake(); err != nil {
		return handshakeError(err)
	}
	return fn(conn)
}

// Probe finds out which authority the server at addr belongs to. It needs no credential, and is not counted as refused.
func Probe(ctx context.Context, addr string) (pin Pin, err error) {
	err = visit(ctx, addr, nil, func(s tls.ConnectionState) error {
		pin = pinOf(s.PeerCertificates[1])
		_, err := verify(s.PeerCertificates[0], s.PeerCertificates[1])
		return err
	}, func(*tls.Conn) error { return nil })
	return pin, err
}

// errNotHome is a server that gets no petition.
var errNotHome = errors.New("check --mgs and the token")

// homeProof is what a petitioner knows home by. One of the two may be nil.
type homeProof struct {
	trusted *trusted
	token   *Token
}

// verify reads the certificate of a server that is asked.
func (h homeProof) verify(chain []*x509.Certificate) (server Certificate, err error) {
	var wanted Pin
	if h.trusted != nil {
		if server, err = h.trusted.verify(chain); err == nil {
			return server, nil
		}
		wanted = pinOf(h.trusted.current)
	}
	if h.token != nil {
		if server, err = verify(chain[0], chain[1]); err == nil && server.Authority == cmp.Or(h.token.Authority, h.token.Pin) {
			return server, nil
		}
		wanted = h.token.Pin
	}
	if pinOf(chain[1]) == wanted {
		return server, fmt.Errorf("the file system's keys were replaced, so this node needs a new token: %w", errNotHome)
	}
	return server, fmt.Errorf("the server belongs to another file system (authority %v, wanted %v): %w", pinOf(chain[1]), wanted, errNotHome)
}

// check fails unless the server is home.
func (h homeProof) check(s tls.ConnectionState) error {
	server, err := h.verify(s.PeerCertificates)
	switch {
	case err != nil:
		return err
	case server.ID != HomeID:
		return fmt.Errorf("node %s answers there, and does not host the MGS: %w", server.Node, errNotHome)
	}
	return server.expired(time.Now())
}

// ask puts a petition for key to home; own may be nil.
func ask(ctx context.Context, addr string, home homeProof, own *Credential, key ed25519.PrivateKey, p Petition) (c *Credential, err error) {
	p.Key = publicOf(key)
	err = visit(ctx, addr, own, home.check, func(conn *tls.Conn) error {
		if err := send(conn, p); err != nil {
			return err
		}
		der, err := await(conn)
		if err == nil {
			c, err = newCredential(key, der, conn.ConnectionState().PeerCertificates[1].Raw)
		}
		return err
	})
	return c, err
}
