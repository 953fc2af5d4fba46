package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/internal/client/session"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/server/config"
)

// groups is a file system under TLS, with one OST and any number of MDSs, which are known by their node names.
type groups struct {
	t     *testing.T
	base  string
	nodes map[string]*node
}

// newGroups starts the MDS "0a" and the OSS.
func newGroups(t *testing.T) *groups {
	t.Parallel()
	g := &groups{t: t, base: t.TempDir(), nodes: map[string]*node{}}
	g.describe("0a", config.MDT).Config.HostMGS = true
	g.nodes["0a"].start()
	g.joining("oss", config.OST).start()
	g.awaitOST("0a")
	return g
}

func (g *groups) describe(name string, kind config.TargetKind) *node {
	n := newNode(g.t)
	n.Config.Insecure = config.InsecureOff
	n.Config.NodeName = name
	n.Config.Targets = []config.Target{{Kind: kind, Dir: filepath.Join(g.base, name)}}
	g.nodes[name] = n
	return n
}

func (g *groups) joining(name string, kind config.TargetKind) *node {
	n := g.describe(name, kind)
	n.Config.MGS = []string{g.nodes["0a"].Config.Listen}
	n.Config.Token = config.Secret(g.token(rpc.RoleServer))
	return n
}

// mds describes an MDS whose name is the index of its MDT and a letter. All but "a" join as replicas.
func (g *groups) mds(name string) *node {
	n := g.joining(name, config.MDT)
	n.Config.Targets[0].Index = uint32(name[0] - '0')
	n.Config.Replica = name[1] != 'a'
	n.Config.HostMGS = name[0] == '0'
	return n
}

// add starts MDSs, and waits until each has a vote.
func (g *groups) add(names ...string) {
	g.t.Helper()
	for _, name := range names {
		g.mds(name).start()
		g.nodes[name].Config.Token = ""
		if name[1] == 'a' {
			g.awaitOST(name)
		}
		g.awaitSound(name)
	}
}

func (g *groups) awaitOST(name string) {
	until(g.t, "the OST at "+name, func() bool { return g.nodes[name].countParams("osp.*.state", "up") == 1 })
}

func (g *groups) awaitSound(name string) {
	g.t.Helper()
	until(g.t, "the vote of "+name, func() bool {
		return slices.ContainsFunc(g.nodes[name].running().Replicas().Replicas, func(r membership.Replica) bool {
			return r.Node == name && r.Voter && r.Handicap().CanLead()
		})
	})
}

func (g *groups) obey(q auth.Order) auth.Outcome {
	g.t.Helper()
	out, err := g.nodes["0a"].running().Obey(g.t.Context(), &q)
	must(g.t, err)
	return out
}

func (g *groups) token(roles rpc.Roles) string {
	return g.obey(auth.Order{Verb: auth.VerbToken, Roles: roles, TTL: time.Hour, Root: roles == rpc.RoleClient}).Secret
}

func (g *groups) mount() *mount {
	g.t.Helper()
	o := newNode(g.t)
	o.Config.Insecure = config.InsecureOff
	o.Config.MGS = []string{g.nodes["0a"].Config.Listen}
	o.Config.Token = config.Secret(g.token(rpc.RoleClient))
	o.Config.CertDir = g.t.TempDir()
	o.Config.Mounts = make([]config.Mount, 1)
	client, err := o.tryStart()
	must(g.t, err)
	return connect(g.t, o.Config.MGS[0], session.Options{Network: client.Network()})
}

// leader waits until one of the MDSs serves its MDT, and returns its name.
func (g *groups) leader(among ...string) (name string) {
	g.t.Helper()
	until(g.t, fmt.Sprint("a leader among ", among), func() bool {
		return slices.ContainsFunc(among, func(candidate string) bool {
			name = candidate
			s := g.nodes[name].running().Replicas()
			return s.Leads() && s.Serving
		})
	})
	return name
}

func (g *groups) refuses(n *node, says string) {
	g.t.Helper()
	if running, err := n.tryStart(); err == nil || !strings.Contains(err.Error(), says) {
		g.t.Fatalf("the start gives %v and %v, want an error with %q", running != nil, err, says)
	}
}

// writeIn makes a file with copies of one stripe whose first is on an OST.
func (m *mount) writeIn(dir fid.FID, name string, ost int32, copies int) fid.FID {
	m.t.Helper()
	l := layout.Plain(1, 1<<20)
	l.Components[0].StripeOffset = ost
	if copies > 1 {
		l.Components[0].Mirrors = layout.NewMirrors(copies)
	}
	what := mdc.Creation{Mode: attr.TypeFile | 0o666, Open: true, Flags: syscall.O_RDWR, Layout: l.Append(nil)}
	h, err := m.Create(m.t.Context(), &root, dir, name, &what, new(attr.Attr))
	must(m.t, err)
	defer h.Release()
	m.write(h, bytes.Repeat([]byte(name), 5000), 0)
	must(m.t, h.Fsync(m.t.Context()))
	return h.FID()
}

// wantWritten reads a file of writeIn.
func (m *mount) wantWritten(f fid.FID, name string) {
	m.t.Helper()
	h := m.open(f, syscall.O_RDONLY)
	defer h.Release()
	if want := bytes.Repeat([]byte(name), 5000); !bytes.Equal(m.read(h, len(want)+1), want) {
		m.t.Errorf("%s has other data", name)
	}
}

func TestAllFollowTheLeaderOfAFurtherMDT(t *testing.T) {
	g := newGroups(t)
	g.add("1a", "1b", "1c")
	m := g.mount()
	dir := m.mkdirOn(fid.Root, "dir", 1, 0)
	files := map[string]fid.FID{}
	use := func(name string) { // It needs the client, the OST and MDT 0 at the leader.
		t.Helper()
		files[name] = m.writeIn(dir, name, 0, 1)
		must(t, m.moveTo(dir, name, fid.Root, name))
	}
	use("founder")
	home := g.nodes["0a"].running()
	must(t, home.TransferLeaderOf(t.Context(), 1, "1c"))
	if s, err := home.ReplicasOf(t.Context(), 1); err != nil || s.MDT != 1 || s.Leader().Node != "1c" || len(s.Replicas) != 3 {
		t.Fatalf("after the transfer the group is %+v, %v", s, err)
	}
	use("transferred")
	g.awaitSound("1a")
	g.nodes["1c"].stop()
	use("failed over")
	g.nodes["1c"].open() // Without a token.
	g.awaitSound("1c")
	g.obey(auth.Order{Verb: auth.VerbRevoke, Name: g.leader("1a", "1b")})
	use("revoked")
	other := g.mount()
	for name, f := range files {
		other.wantWritten(f, name)
	}
	secret, err := os.ReadFile(filepath.Join(g.base, "1b", "replica", "identity"))
	if err != nil || !bytes.Contains(secret, []byte(`"secret":""`)) {
		t.Errorf("a replica of a further MDT keeps %s, %v", secret, err)
	}
}

func TestFurtherMDTsFollowTheLeaderOfMDT0(t *testing.T) {
	g := newGroups(t)
	g.add("0b", "0c", "1a", "1b")
	m := g.mount()
	dir := m.mkdirOn(fid.Root, "dir", 1, 0)
	file := m.writeIn(dir, "file", 0, 1)
	g.nodes["0a"].stop() // The only one that the others were told of.
	must(t, m.moveTo(dir, "file", fid.Root, "file"))
	must(t, g.nodes["1a"].running().TransferLeader(t.Context(), "1b"))
	must(t, m.moveTo(fid.Root, "file", dir, "back"))
	must(t, g.nodes["0b"].running().RemoveReplicaOf(t.Context(), 1, "1a"))
	until(t, "the new members at the MGS", func() bool {
		c, err := g.nodes["0b"].running().View(t.Context())
		return err == nil && len(c.Targets[1].GetGroup().GetNodes()) == 1
	})
	m.wantWritten(file, "file")
}

func TestWrongReplicaOfAFurtherMDTIsRefused(t *testing.T) {
	g := newGroups(t)
	g.add("1a", "2a")
	g.refuses(g.mds("3b"), "has no strake-MDT0003 yet")
	twin := g.mds("1b")
	twin.Config.Replica = false
	g.refuses(twin, "Add --replica")
	if _, err := os.Stat(twin.Config.Targets[0].Dir); err == nil {
		t.Error("a start that was refused has made its directory")
	}
	_, err := rpc.DialStream(t.Context(), g.nodes["2a"].running().Network(), g.nodes["1a"].Config.Listen, "strake", "strake-MDT0001-replica")
	if status.Of(err) != status.Refused {
		t.Errorf("the server of MDT 2 joins the group of MDT 1 with %v", err)
	}
	_, err = rpc.DialStream(t.Context(), g.nodes["1a"].running().Network(), g.nodes["0a"].Config.Listen, "strake", "replica")
	if status.Of(err) != status.Refused {
		t.Errorf("the server of MDT 1 joins the group of MDT 0 with %v", err)
	}
}

func TestForcedReplicaOfAFurtherMDTServes(t *testing.T) {
	g := newGroups(t)
	g.add("1a", "1b")
	m := g.mount()
	file := m.writeIn(m.mkdirOn(fid.Root, "dir", 1, 0), "file", 0, 1)
	m.end()
	g.nodes["1a"].stop()
	survivor := g.nodes["1b"].running()
	until(t, "the force", func() bool { return survivor.ForceReplica(t.Context()) == nil })
	until(t, "the survivor at the MGS", func() bool {
		c, err := survivor.View(t.Context())
		return err == nil && len(c.Targets[1].GetGroup().GetNodes()) == 1
	})
	g.mount().wantWritten(file, "file")
}

func TestKeysAndEvictionsReachAllMDTs(t *testing.T) {
	g := newGroups(t)
	g.add("1a", "2a")
	m := g.mount()
	dir := m.mkdirOn(fid.Root, "dir", 1, 0)
	file := m.writeIn(dir, "file", 0, 1)
	home := g.nodes["0a"].running()
	g.obey(auth.Order{Verb: auth.VerbRotate})
	until(t, "the new keys everywhere", func() bool {
		k := g.obey(auth.Order{Verb: auth.VerbKeys}).Keys
		return len(k.Nodes)+len(k.Mounts) == 0
	})
	g.nodes["2a"].stop()
	if mounts := g.obey(auth.Order{Verb: auth.VerbKeys}).Keys.Mounts; len(mounts) != 1 || !strings.Contains(mounts[0], "MDT0002") {
		t.Errorf("with a silent MDT the old keys are needed by %q", mounts)
	}
	g.nodes["2a"].open()
	until(t, "the retirement", func() bool {
		_, err := home.Obey(t.Context(), &auth.Order{Verb: auth.VerbRetire})
		return err == nil
	})
	m.wantWritten(file, "file")
	must(t, m.moveTo(dir, "file", fid.Root, "file"))
	q := command.Eviction{Targets: "*", Client: fmt.Sprintf("%x", m.uuid), Except: []string{"strake-MDT0002"}}
	results, err := command.Evict.Verb.Call(t.Context(), home, q)
	if err != nil || !slices.Equal(results, []command.Evicted{{Target: "strake-MDT0001"}}) {
		t.Errorf("the eviction gives %+v, %v", results, err)
	}
}

// A follower connects anew for new keys only when it has no request at the leader, which may be long after the rotation.
func TestLateReconnectForNewKeysIsNoOutage(t *testing.T) {
	const longerThanReturnTime = 11 * time.Second
	g := newGroups(t)
	g.add("0b")
	late := g.mds("0c")
	late.Config.Targets = append(late.Config.Targets, config.Target{Kind: config.OST, Dir: filepath.Join(g.base, "ost")})
	late.start()
	g.awaitSound("0c")
	home := g.nodes["0a"].running()
	until(t, "the second OST", func() bool { return g.nodes["0a"].countParams("osp.*.state", "up") == 2 })
	home.HandleAtLeader("rotate_slowly", func(ctx context.Context, _ json.RawMessage) (any, error) {
		_, err := home.Obey(ctx, &auth.Order{Verb: auth.VerbRotate})
		time.Sleep(longerThanReturnTime)
		return nil, err
	})
	must(t, late.running().AskLeader(t.Context(), "rotate_slowly", nil, nil))
	until(t, "the new keys at all replicas", func() bool {
		caughtUp := len(g.obey(auth.Order{Verb: auth.VerbKeys}).Keys.Replicas) == 0
		view, err := home.View(t.Context())
		must(t, err)
		for _, target := range view.Targets {
			if string(target.State) == "disconnected" {
				t.Fatalf("a target counts as down: %v", target)
			}
		}
		return caughtUp
	})
}

func TestReplicaOfAFurtherMDTSharesItsProcessWithAnOST(t *testing.T) {
	g := newGroups(t)
	g.add("1a")
	founder := g.nodes["1a"]
	must(t, statsEntry(t, founder.Stats, "process.target_stop").Set("strake-MDT0001"))
	must(t, statsEntry(t, founder.Stats, "process.target_start").Set(founder.Config.Targets[0].Dir))

	ost := config.Target{Kind: config.OST, Dir: filepath.Join(g.base, "ost")}
	both := g.mds("1b")
	mdt := both.Config.Targets[0]
	both.Config.Targets = []config.Target{mdt, ost}
	both.start()
	g.awaitSound("1b")
	g.add("1c")
	m := g.mount()
	dir := m.mkdirOn(fid.Root, "dir", 1, 0)
	must(t, founder.running().TransferLeader(t.Context(), "1b"))
	file := m.writeIn(dir, "file", 1, 1)
	g.awaitSound("1a")

	must(t, statsEntry(t, both.Stats, "process.target_stop").Set("strake-MDT0001"))
	must(t, m.moveTo(dir, "file", fid.Root, "file"))
	g.mount().wantWritten(file, "file")
	must(t, os.RemoveAll(mdt.Dir))
	must(t, statsEntry(t, both.Stats, "process.target_replace").Set(mdt.Dir))
	g.awaitSound("1b")
	if _, err := os.Stat(filepath.Join(mdt.Dir, auth.FileName)); err != nil {
		t.Errorf("the new disk has no certificate: %v", err)
	}
}
