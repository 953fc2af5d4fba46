package server_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/mgs"
)

// secured is an MDS and an OSS that speak TLS.
type secured struct {
	t                *testing.T
	mdsO, ossO       server.Options
	mds              *server.Node
	stopMDS, stopOSS func()
	features         wire.Features // of who connects next
}

func newSecured(t *testing.T) *secured {
	s := &secured{t: t}
	s.mdsO.Config = config.Config{HostMGS: true, Listen: freePort(t), Targets: targets(t.TempDir(), config.MDT)}
	s.mds, s.stopMDS = start(t, overTLS(&s.mdsO))
	s.ossO.Config = config.Config{MGS: []string{s.mdsO.Config.Listen}, Listen: freePort(t), Targets: targets(t.TempDir(), config.OST),
		NodeName: "oss", Token: s.token(rpc.RoleOSS)}
	_, s.stopOSS = start(t, overTLS(&s.ossO))
	s.ossO.Config.Token = ""
	return s
}

// overTLS makes o ready for another start.
func overTLS(o *server.Options) server.Options {
	*o = options(o.Config)
	o.Config.Insecure = config.InsecureOff
	return *o
}

func (s *secured) obey(q auth.Order) auth.Outcome {
	s.t.Helper()
	out, err := s.mds.Obey(s.t.Context(), &q)
	s.allowed(q.Verb, err)
	return out
}

func (s *secured) token(roles rpc.Roles) config.Secret {
	return config.Secret(s.obey(auth.Order{Verb: auth.VerbToken, Roles: roles, TTL: time.Hour}).Secret)
}

func (s *secured) join(name string, roles rpc.Roles) rpc.Transport {
	g := new(auth.Guard)
	_, err := auth.Join(s.t.Context(), g, auth.Options{FSName: "strake", MGS: s.ossO.Config.MGS, Roles: roles, Name: name, Token: string(s.token(roles)),
		Dir: s.t.TempDir(), Timeout: time.Minute, Log: slog.New(slog.DiscardHandler)})
	s.allowed("joining", err)
	return rpc.NewTLS(g)
}

func (s *secured) connect(tr rpc.Transport, target string, kind uint32, uuid byte) (*rpc.Import, error) {
	addr := s.mdsO.Config.Listen
	if strings.Contains(target, "OST") {
		addr = s.ossO.Config.Listen
	}
	i, err := rpc.NewImport(rpc.ImportOptions{Transport: tr, Addresses: []string{addr}, FSName: "strake", Target: target, UUID: [16]byte{uuid}, Kind: kind,
		Peer: "host:/mnt (pid 1)", Features: s.features})
	s.allowed("an import", err)
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	s.t.Cleanup(func() { i.Close(ctx) })
	if err = i.Connect(ctx); err != nil {
		i.Close(ctx)
	}
	return i, err
}

func (s *secured) allowed(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %v", what, err)
	}
}

// refused holds that fn is refused, and that a server counts it.
func (s *secured) refused(says string, fn func() error) {
	s.t.Helper()
	mds, oss := s.mdsO.Stats.Counter("rpc.refused_connections", ""), s.ossO.Stats.Counter("rpc.refused_connections", "")
	count := func() int64 { return mds.Load() + oss.Load() }
	before := count()
	if err := fn(); status.Of(err) != status.Refused || !strings.Contains(err.Error(), says) {
		s.t.Fatalf("%v, want a refusal that says %q", err, says)
	}
	for end := time.Now().Add(time.Minute); count() == before; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("%q was not counted", says)
		}
	}
}

func (s *secured) shut(says string, tr rpc.Transport, target string, kind uint32, uuid byte) {
	s.t.Helper()
	s.refused(says, func() error { _, err := s.connect(tr, target, kind, uuid); return err })
}

const firstMDT, firstOST = "strake-MDT0000", "strake-OST0000"

func TestOSSConnectsToAnOSTOnlyToFetch(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	client, oss := s.join("client", rpc.RoleClient), s.join("other", rpc.RoleOSS)
	s.features = wire.FeatureFetch
	s.shut("is for role client", client, firstOST, rpc.KindOST, 1)
	s.shut("is for role oss", oss, firstOST, rpc.KindMDT, 1)
	s.shut("is for role oss", oss, firstMDT, rpc.KindOST, 1)
	i, err := s.connect(oss, firstOST, rpc.KindOST, 1)
	s.allowed("an OSS", err)
	read := &rpc.Request{Op: wire.OpRead, Body: &wirepb.ReadRequest{Object: &wirepb.Object{Id: 1}, Length: 1}, Into: make([]byte, 1)}
	if err := i.Do(t.Context(), read); status.Of(err) != status.BadHandle {
		t.Errorf("a read without a capability: %v", err)
	}
}

func TestCertificateAllowsItsRoleOnly(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	client, oss := s.join("client", rpc.RoleClient), s.join("rogue", rpc.RoleOSS)
	for _, target := range []string{mgs.Name, firstMDT, firstOST} {
		s.shut("TLS only", rpc.NewTCP(), target, rpc.KindClient, 1)
		for _, kind := range []uint32{0, rpc.KindMDT, rpc.KindOST, rpc.KindTool} {
			s.shut("is for role client", client, target, kind, 1)
			if target != mgs.Name || kind != rpc.KindOST {
				s.shut("is for role oss", oss, target, kind, 1)
			}
		}
		s.shut("is for role oss", oss, target, rpc.KindClient, 1)
	}
	for target, ops := range map[string][]wire.Op{
		firstMDT: {wire.OpInspect, wire.OpRepair},
		firstOST: {wire.OpInspect, wire.OpRepair, wire.OpPrecreate, wire.OpDestroy, wire.OpObjectSetattr, wire.OpQuotaSlave},
	} {
		i, err := s.connect(client, target, rpc.KindClient, 1)
		s.allowed("a client", err)
		for _, op := range ops {
			if err := i.Do(t.Context(), &rpc.Request{Op: op}); status.Of(err) != status.Perm {
				t.Errorf("%v of a client at %s: %v", op, target, err)
			}
		}
	}
	register := func(tr rpc.Transport, as, kind uint32, uuid []byte) func() error {
		return func() error {
			i, err := s.connect(tr, mgs.Name, as, 1)
			s.allowed("the MGS", err)
			return i.Do(t.Context(), &rpc.Request{Op: wire.OpRegister, Body: &wirepb.RegisterRequest{Fsname: []byte("strake"), Kind: kind, Index: -1, Uuid: uuid}})
		}
	}
	known := view(t, s.mds, 2).Targets
	s.stopOSS()
	s.refused("needs oss", register(client, rpc.KindClient, mgs.KindOST, make([]byte, 16)))
	s.refused("needs mds", register(oss, rpc.KindOST, mgs.KindMDT, known[0].Uuid))
	s.refused("belongs to another node", register(oss, rpc.KindOST, mgs.KindOST, known[1].Uuid))
}

func TestExportStaysWithItsNode(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	owner, thief := s.join("owner", rpc.RoleClient), s.join("thief", rpc.RoleClient)
	i, err := s.connect(owner, firstOST, rpc.KindClient, 1)
	s.allowed("the owner", err)
	s.shut("another node", thief, firstOST, rpc.KindClient, 1)
	s.stopOSS()
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	i.Close(gone)
	start(t, overTLS(&s.ossO))
	_, err = s.connect(thief, firstOST, rpc.KindClient, 2) // It calls itself as the owner did, and would be its successor.
	s.allowed("a mount of its own", err)
	s.shut("another node", thief, firstOST, rpc.KindClient, 1)
	_, err = s.connect(owner, firstOST, rpc.KindClient, 1)
	s.allowed("the owner, after a restart", err)
}

func TestRevokedStaysOut(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	early, late := s.join("early", rpc.RoleClient), s.join("late", rpc.RoleClient)
	var open []*rpc.Import
	for _, target := range []string{mgs.Name, firstMDT, firstOST} {
		i, err := s.connect(early, target, rpc.KindClient, 1)
		s.allowed(target, err)
		open = append(open, i)
	}
	for tries := 0; len(s.obey(auth.Order{Verb: auth.VerbRevoke, Name: "early"}).Untold) > 0; tries++ {
		if tries == 10 {
			t.Fatal("the servers do not confirm")
		}
	}
	for _, i := range open {
		if err := i.Do(t.Context(), &rpc.Request{Op: wire.OpStatfs}); status.Of(err) != status.Refused {
			t.Errorf("a request after the revocation: %v", err)
		}
		i.Close(t.Context())
	}
	for _, o := range []server.Options{s.mdsO, s.ossO} {
		if events := o.Stats.EventsText(); !strings.Contains(events, "its node was revoked") {
			t.Errorf("no eviction among %s", events)
		}
	}
	s.stopOSS()
	if untold := s.obey(auth.Order{Verb: auth.VerbRevoke, Name: "late"}).Untold; !slices.Contains(untold, firstOST) {
		t.Errorf("untold: %v", untold)
	}
	_, s.stopOSS = start(t, overTLS(&s.ossO))
	s.shut("revoked", late, firstOST, rpc.KindClient, 2)
	s.stopOSS()
	s.stopMDS()
	s.ossO.Config.MGSTimeout = time.Millisecond
	start(t, overTLS(&s.ossO)) // from what it has kept
	s.shut("revoked", late, firstOST, rpc.KindClient, 2)
	start(t, overTLS(&s.mdsO))
	s.shut("revoked", early, firstMDT, rpc.KindClient, 1)
}

func TestTargetGoesToAnotherNode(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	c, release := &s.ossO.Config, &auth.Order{Verb: auth.VerbRelease, Name: firstOST}
	again := func() error { _, err := server.Start(t.Context(), overTLS(&s.ossO)); return err }
	if _, err := s.mds.Obey(t.Context(), release); !errors.Is(err, status.Busy) {
		t.Errorf("release of a target that is served: %v", err)
	}
	s.stopOSS()
	s.obey(auth.Order{Verb: auth.VerbRevoke, Name: "oss"})
	s.refused("revoked", again)
	c.Token = s.token(rpc.RoleOSS)
	_, s.stopOSS = start(t, overTLS(&s.ossO))
	s.stopOSS()

	s.allowed("removing the certificate", os.Remove(filepath.Join(c.Targets[0].Dir, auth.FileName)))
	c.NodeName = "other"
	s.refused("strake node release "+firstOST, again)
	s.obey(*release)
	start(t, overTLS(&s.ossO))
	nodes := s.obey(auth.Order{Verb: auth.VerbList}).Nodes
	if last := nodes[len(nodes)-1]; len(nodes) != 4 || last.Name != "other" || !slices.Equal(last.Targets, []string{firstOST}) {
		t.Error(nodes)
	}
}
