package auth

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newSigner() *Signer { return must(NewSigner("strake", time.Now())) }

// guardOf is a node whose certificate lasts an hour from age ago.
func guardOf(s *Signer, id uint64, roles rpc.Roles, age time.Duration) *Guard {
	g, at := new(Guard), time.Now().Add(-age)
	g.SetCredential(must(s.Issue(Certificate{Identity: rpc.Identity{Node: "n", ID: id, Roles: roles}, Issued: at, Expires: at.Add(time.Hour)})))
	return g
}

// serve runs the server's handshakes, and tells how each ended.
func serve(t *testing.T, g *Guard) (string, <-chan error) {
	l, ended := must(net.Listen("tcp", "127.0.0.1:0")), make(chan error, 100)
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			_, _, err := g.Accept(t.Context(), nc)
			nc.Close()
			ended <- err
		}
	})
	return l.Addr().String(), ended
}

func TestHandshake(t *testing.T) {
	s := newSigner()
	node := func(id uint64, roles rpc.Roles) *Guard { return guardOf(s, id, roles, 0) }
	home, client := node(HomeID, rpc.RoleAny), node(5, rpc.RoleClient)
	stranger := guardOf(newSigner(), HomeID, rpc.RoleAny, 0)
	stranger.Credential().authority = s.cert
	copier := node(HomeID, rpc.RoleAny)
	copier.Credential().tls.PrivateKey = newKey()
	bare := node(5, rpc.RoleClient)
	bare.Credential().tls = tls.Certificate{}
	c := &wirepb.Config{Revoked: []uint64{9}, Targets: []*wirepb.Target{{Name: []byte("strake-OST0000"), Node: 6}}}
	home.Learn(c)
	home.Learn(&wirepb.Config{}) // an older one, late
	client.Learn(c)
	for _, tc := range []struct {
		name           string
		client, server *Guard
		target         string
		says           string // to the client; empty: it is connected
		refused, final bool   // by the server; for good
	}{
		{"client to MGS", client, home, "MGS", "", false, false},
		{"client to OST", client, node(6, rpc.RoleOSS), "strake-OST0000", "", false, false},
		{"clock behind", guardOf(s, 5, rpc.RoleClient, -time.Hour), home, "MGS", "", false, false},
		{"no certificate", bare, home, "MGS", "verdict", true, false},
		{"stranger", stranger, home, "MGS", "verdict", true, false},
		{"certificate without its key", copier, home, "MGS", "verdict", true, false},
		{"expired", guardOf(s, 5, rpc.RoleClient, 2*time.Hour), home, "MGS", "expired", true, false},
		{"revoked", node(9, rpc.RoleClient), home, "MGS", "revoked", true, true},
		{"strange server", client, stranger, "MGS", "authority", false, false},
		{"server without its key", client, copier, "MGS", "signature", false, false},
		{"expired server", client, guardOf(s, 6, rpc.RoleOSS, 2*time.Hour), "strake-OST0000", "expired", false, false},
		{"revoked server", client, node(9, rpc.RoleOSS), "strake-OST0001", "revoked", false, false},
		{"client poses as OSS", client, node(7, rpc.RoleClient), "strake-OST0001", "not the server", false, false},
		{"OSS poses as MDS", client, node(6, rpc.RoleOSS), "a-OST-MDT0000", "not the server", false, false},
		{"OSS poses as another", client, node(7, rpc.RoleOSS), "strake-OST0000", "not the server", false, false},
		{"MDS poses as MGS", client, node(7, rpc.RoleMDS), "MGS", "not the server", false, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			addr, ended := serve(t, tc.server)
			nc := must(net.Dial("tcp", addr))
			defer nc.Close()
			_, err := tc.client.Greet(t.Context(), nc, tc.target)
			if (err == nil) != (tc.says == "") || err != nil && !strings.Contains(err.Error(), tc.says) {
				t.Errorf("the client: %v, want %q", err, tc.says)
			}
			if final := status.Of(err) == status.Refused; final != tc.final {
				t.Errorf("requests that wait would fail: %v", final)
			}
			if tc.refused && <-ended == nil {
				t.Error("the server has let it in")
			}
		})
	}
	t.Run("TLS 1.2", func(t *testing.T) {
		addr, ended := serve(t, home)
		old := newConfig(client.Credential(), nil, protocolRPC)
		old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
		if _, err := tls.Dial("tcp", addr, old); err == nil || <-ended == nil {
			t.Error("it was let in")
		}
	})
}

// desk grants everything. Its first certificate is age old.
type desk struct {
	s     *Signer
	age   time.Duration
	asked atomic.Int64
	// confirmed counts the confirmations that a certificate is stored.
	confirmed atomic.Int64
}

func (d *desk) Met(*Certificate, net.Addr) {}

func (d *desk) Grant(_ context.Context, p *Petition, _ *Certificate, _, _ net.Addr) ([]byte, error) {
	if p.Stored {
		d.confirmed.Add(1)
		return nil, nil
	}
	at := time.Now()
	if d.asked.Add(1) == 1 {
		at = at.Add(-d.age)
	}
	return d.s.Sign(Certificate{Identity: rpc.Identity{Node: "n", ID: 5, Roles: p.Roles}, Issued: at, Expires: at.Add(time.Hour)}, p.Key)
}

// open starts a server with a desk, and returns the options of a client that joins there.
func open(t *testing.T, d *desk, id uint64) Options {
	g := guardOf(d.s, id, rpc.RoleAny, 0)
	g.Desk = d
	addr, _ := serve(t, g)
	return Options{FSName: "strake", MGS: []string{addr}, Roles: rpc.RoleClient, Token: NewToken(d.s.Pin()).Text(), Dir: t.TempDir(),
		Timeout: time.Minute, Log: slog.New(slog.DiscardHandler)}
}

func TestSecretGoesOnlyToItsHome(t *testing.T) {
	d := &desk{s: newSigner()}
	other, member := open(t, d, HomeID), open(t, d, 6)
	other.Token = NewToken(newSigner().Pin()).Text()
	for _, o := range []Options{other, member} {
		if _, err := Join(t.Context(), new(Guard), o); !errors.As(err, &Outside{}) || d.asked.Load() != 0 {
			t.Errorf("%v, after %d petitions", err, d.asked.Load())
		}
	}
}

func TestClientFindsItsCertificate(t *testing.T) {
	d := &desk{s: newSigner()}
	o := open(t, d, HomeID)
	const silent = "127.0.0.1:1"
	o.MGS = append(o.MGS, silent)
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() { must(Join(t.Context(), new(Guard), o)) })
	}
	if wg.Wait(); d.asked.Load() != 1 {
		t.Errorf("mounts that start together have joined %d times", d.asked.Load())
	}
	o.Token = ""
	for _, tc := range []struct {
		name, mgs string
		found     bool
	}{
		{"the MGS is away", silent, true},
		{"it has moved", open(t, d, HomeID).MGS[0], true},
		{"another file system of that name", open(t, &desk{s: newSigner()}, HomeID).MGS[0], false},
		{"nobody at another address", "127.0.0.1:2", false},
	} {
		o.MGS = []string{tc.mgs}
		_, err := Join(t.Context(), new(Guard), o)
		if (err == nil) != tc.found || err != nil && !strings.HasPrefix(err.Error(), "no certificate and no token") {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}

func TestRenewal(t *testing.T) {
	o, g := open(t, &desk{s: newSigner(), age: 21 * time.Minute}, HomeID), new(Guard)
	o.Data = []string{t.TempDir(), t.TempDir()}
	k := must(Join(t.Context(), g, o))
	must(0, k.Spread())
	first := g.Credential()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var wg sync.WaitGroup
	wg.Go(func() { k.Run(ctx) })
	for g.Credential() == first && pause(ctx, time.Millisecond) {
	}
	cancel()
	wg.Wait()
	for _, dir := range o.Data {
		c := must(load(filepath.Join(dir, FileName), o.Log))
		if !c.Expires.After(first.Expires) || bytes.Equal(c.tls.Leaf.RawSubjectPublicKeyInfo, first.tls.Leaf.RawSubjectPublicKeyInfo) {
			t.Errorf("%s has the old certificate or key", dir)
		}
	}
}

func TestExpiredIsRenewedAtTheStart(t *testing.T) {
	o, g := open(t, &desk{s: newSigner(), age: 2 * time.Hour}, HomeID), new(Guard)
	must(Join(t.Context(), g, o))
	o.Token = ""
	must(Join(t.Context(), g, o))
	if err := g.Credential().expired(time.Now()); err != nil {
		t.Error(err)
	}
}

func TestFileOfACredential(t *testing.T) {
	path, log := filepath.Join(t.TempDir(), FileName), slog.New(slog.DiscardHandler)
	must(0, guardOf(newSigner(), 5, rpc.RoleOSS, 0).Credential().save(path))
	must(0, os.Chmod(path, 0o644))
	if must(load(path, log)); must(os.Stat(path)).Mode() != 0o600 {
		t.Error("others can read it still")
	}
	must(0, os.Symlink(path, path+"2"))
	if _, err := load(path+"2", log); err == nil {
		t.Error("a link was followed")
	}
	must(0, os.Truncate(path, 900))
	if _, err := load(path, log); err == nil || !strings.Contains(err.Error(), path+" is damaged") {
		t.Error(err)
	}
}

func FuzzDecoders(f *testing.F) {
	s := newSigner()
	var petition bytes.Buffer
	must(0, send(&petition, Petition{FSName: "strake", Key: publicOf(s.key), Roles: rpc.RoleOSS}))
	for _, b := range [][]byte{s.Bytes(), guardOf(s, 5, rpc.RoleOSS, 0).Credential().PEM(), []byte(NewToken(s.Pin()).Text()), petition.Bytes()} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if token, err := ParseToken(string(b)); err == nil && must(ParseToken(token.Text())) != token {
			t.Error("a token changes")
		}
		if c, err := ParseCredential(b); err == nil && must(ParseCredential(c.PEM())).Certificate != c.Certificate {
			t.Error("a credential changes")
		}
		if s, err := ParseSigner(b); err == nil && !bytes.Equal(s.Bytes(), b) {
			t.Error("a signer changes")
		}
		receive(bytes.NewReader(b), new(Petition))
		await(bytes.NewReader(b))
	})
}

// A client that was given one replica finds its certificate, and renews it at another, when a new file system answers at that address.
func TestRenewalAtALearnedReplica(t *testing.T) {
	d := &desk{s: newSigner(), age: 2 * time.Hour}
	o, g := open(t, d, HomeID), new(Guard)
	k := must(Join(t.Context(), g, o))
	wiped := open(t, &desk{s: newSigner()}, HomeID).MGS
	g.Learn(&wirepb.Config{Replicas: [][]byte{[]byte(wiped[0]), []byte(o.MGS[0])}})
	must(0, k.Save())
	o.Token, o.MGS, g = "", wiped, new(Guard)
	must(Join(t.Context(), g, o))
	if err := g.Credential().expired(time.Now()); err != nil {
		t.Error(err)
	}
}
