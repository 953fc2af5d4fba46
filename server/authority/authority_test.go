package authority

import (
	"crypto/rand"
	"crypto/x509"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// office is an authority at 10.0.0.1 with a clock that the test sets. A server is at 10.0.0.2.
type office struct {
	*Authority
	t    *testing.T
	disk *memdev.Disk
	dev  *memdev.Device
	now  time.Time
	from string
}

func newOffice(t *testing.T) *office {
	o := &office{t: t, disk: memdev.NewDisk(), now: time.Unix(2e9, 0), from: "10.0.0.9"}
	o.open()
	t.Cleanup(func() { o.dev.Close() })
	return o
}

func (o *office) open() {
	o.dev = must(memdev.Open(o.disk, memdev.Options{Specs: []store.Spec{{Name: "mgs"}}, CommitInterval: time.Hour}))
	o.Authority = must(Open(o.t.Context(), Options{FSName: "strake", KV: o.dev, Name: "home", Now: func() time.Time { return o.now },
		ServerAt: func(a netip.Addr) bool { return a.String() == "10.0.0.2" }, Log: slog.New(slog.DiscardHandler)}))
}

func (o *office) crash() {
	o.dev.Crash()
	o.open()
}

// token makes one for clients.
func (o *office) token(q auth.Order) []byte {
	q.Roles, q.TTL = rpc.RoleClient, time.Hour
	t := must(auth.ParseToken(must(o.NewToken(o.t.Context(), &q))))
	return t.Secret[:]
}

func petition(secret []byte, name string) *auth.Petition {
	p := &auth.Petition{FSName: "strake", Key: make([]byte, 32), Secret: secret, Roles: rpc.RoleClient, Name: name, Host: "h"}
	rand.Read(p.Key)
	return p
}

func (o *office) grant(p *auth.Petition, shown *auth.Certificate) (*auth.Certificate, error) {
	der, err := o.Grant(o.t.Context(), p, shown, &net.TCPAddr{IP: net.ParseIP(o.from)}, &net.TCPAddr{IP: net.ParseIP("10.0.0.1")})
	if err != nil {
		return nil, err
	}
	c := must(x509.ParseCertificate(der))
	return &auth.Certificate{Identity: o.nodes[parseID(c.Subject.SerialNumber)].identity(), Issued: c.NotBefore, Expires: c.NotAfter}, nil
}

func (o *office) refused(p *auth.Petition, shown *auth.Certificate, says string) {
	o.t.Helper()
	if _, err := o.grant(p, shown); status.Of(err) != status.Refused || !strings.Contains(err.Error(), says) {
		o.t.Errorf("%v, want a refusal that says %q", err, says)
	}
}

func TestTokens(t *testing.T) {
	o := newOffice(t)
	secret, named := o.token(auth.Order{}), o.token(auth.Order{Name: "admin", Root: true})
	o.crash()
	p := petition(secret, "")
	a, again, b := must(o.grant(p, nil)), must(o.grant(p, nil)), must(o.grant(petition(secret, ""), nil))
	if a.Node != "h" || again.ID != a.ID || b.Node != "h-2" || b.ID == a.ID || a.Root {
		t.Errorf("a node, its petition again, another node: %v, %v, %v", a, again, b)
	}
	for _, name := range []string{"h", "home", "admin"} {
		o.refused(petition(secret, name), nil, "another node's")
	}
	o.refused(petition(secret, "a\nb"), nil, "no name")
	o.refused(petition(named, "other"), nil, "is for node admin")
	if c := must(o.grant(petition(named, ""), nil)); c.Node != "admin" || !c.Root {
		t.Error(c)
	}
	o.refused(petition(named, ""), nil, "another node's")
	p = petition(secret, "")
	p.Roles |= rpc.RoleOSS
	o.refused(p, nil, "is for role client")
	o.refused(p, a, "is for role client")
	o.refused(petition(nil, ""), nil, "not known")
	if c := must(o.grant(petition(o.token(auth.Order{}), ""), a)); c.ID != a.ID {
		t.Error("a token for the same has made another node")
	}
	if c := must(o.grant(petition(o.token(auth.Order{Root: true}), ""), a)); c.ID == a.ID || !c.Root {
		t.Errorf("with a token for root: %v", c)
	}
	o.now = o.now.Add(time.Hour + time.Second)
	o.refused(petition(secret, ""), nil, "expired")
	if o.token(auth.Order{}); len(o.tokens) != 1 {
		t.Errorf("%d tokens are kept", len(o.tokens))
	}
}

func TestHostOfAServer(t *testing.T) {
	o := newOffice(t)
	for from, want := range map[string]bool{"127.0.0.1": true, "10.0.0.1": true, "10.0.0.2": true, "10.0.0.3": false} {
		o.from = from
		c := must(o.grant(petition(o.token(auth.Order{}), ""), nil))
		o.from = "10.0.0.2"
		if renewed := must(o.grant(petition(nil, ""), c)); c.ServerHost != want || renewed.Identity != c.Identity {
			t.Errorf("from %s: %v, then %v", from, c, renewed)
		}
	}
}

func TestOnlyTheNewestIsRenewedOnceExpired(t *testing.T) {
	o := newOffice(t)
	old := must(o.grant(petition(o.token(auth.Order{}), ""), nil))
	o.now = o.now.Add(defaultLifetime / 3)
	newest := must(o.grant(petition(nil, ""), old))
	o.crash()
	o.now = o.now.Add(2 * defaultLifetime)
	o.refused(petition(nil, ""), old, "not its newest")
	if c := must(o.grant(petition(nil, ""), newest)); c.ID != old.ID || !c.Expires.After(o.now) {
		t.Error(c)
	}
}

func TestRevoke(t *testing.T) {
	o := newOffice(t)
	secret, pin := o.token(auth.Order{}), o.signer.Load().Pin()
	c := must(o.grant(petition(secret, ""), nil))
	o.crash()
	must(o.Revoke(t.Context(), "h"))
	o.crash()
	if !slices.Equal(o.Revoked(), []uint64{c.ID}) || o.Nodes()[1].State != "revoked" || o.signer.Load().Pin() != pin {
		t.Errorf("after a crash: %v, %v", o.Revoked(), o.Nodes())
	}
	o.refused(petition(nil, ""), c, "revoked")
	o.refused(petition(secret, ""), c, "revoked")
	o.refused(petition(secret, ""), nil, "withdrawn")
	if next := must(o.grant(petition(o.token(auth.Order{}), ""), c)); next.ID == c.ID || next.Node != "h" {
		t.Errorf("with a new token: %v", next)
	}
	for _, name := range []string{"home", auth.FormatID(auth.HomeID), "nobody", ""} {
		if _, err := o.Revoke(t.Context(), name); err == nil {
			t.Errorf("%q was revoked", name)
		}
	}
}

func TestNameIsNoOtherNodesID(t *testing.T) {
	o := newOffice(t)
	secret := o.token(auth.Order{})
	victim := auth.FormatID(must(o.grant(petition(secret, ""), nil)).ID)
	o.refused(petition(secret, victim), nil, "looks like the ID")
	p := petition(secret, "")
	p.Host = victim
	foe := must(o.grant(p, nil))
	if must(o.Revoke(t.Context(), foe.Node)); !slices.Equal(o.Revoked(), []uint64{foe.ID}) {
		t.Errorf("revoking %s has hit %x, want %x", foe.Node, o.Revoked(), foe.ID)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add(keySigner, must(auth.NewSigner("strake", time.Now())).Bytes())
	f.Add(prefixToken, encode(token{Roles: rpc.RoleOSS}))
	f.Add(prefixNode, encode(node{ID: 7, Name: "n", Revoked: true}))
	f.Fuzz(func(t *testing.T, k string, v []byte) {
		a := &Authority{o: Options{Now: time.Now}, tokens: map[string]*token{}, nodes: map[uint64]*node{}}
		if a.load(k, v) == nil {
			a.Nodes()
		}
		if _, text := Describe([]byte(keySigner), v); len(text) >= 32 {
			t.Errorf("there is room for the key in %q", text)
		}
	})
}

func TestLifetimeReachesTheNextLeader(t *testing.T) {
	o := newOffice(t)
	for given, want := range map[time.Duration]time.Duration{480 * time.Hour: 480 * time.Hour, 0: defaultLifetime} {
		o.o.Lifetime = given
		if err := o.StoreLifetime(t.Context()); err != nil {
			t.Fatal(err)
		}
		o.crash()
		if c := must(o.grant(petition(o.token(auth.Order{}), ""), nil)); c.Expires.Sub(o.now) != want {
			t.Errorf("after a leader with %v a certificate lasts %v", given, c.Expires.Sub(o.now))
		}
	}
}
