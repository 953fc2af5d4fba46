package server_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/internal/membership"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/store/boltdev"
)

func failsToStart(t *testing.T, o server.Options, says string) {
	t.Helper()
	n, err := server.Start(t.Context(), o)
	if err == nil {
		t.Fatal(errors.Join(errors.New("the server has started"), n.Close(t.Context())))
	}
	if !strings.Contains(err.Error(), says) {
		t.Fatalf("no %q in: %v", says, err)
	}
}

// usedTargets returns the MDT and the OST of a file system that has run once.
func usedTargets(t *testing.T) []config.Target {
	list := targets(t.TempDir(), config.MDT, config.OST)
	_, stop := start(t, options(config.Config{HostMGS: true, Targets: list}))
	stop()
	return list
}

func startCount(t *testing.T, dir string) uint64 {
	t.Helper()
	dev, err := boltdev.Open(boltdev.Options{Dir: dir, ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	return dev.Starts()
}

func TestFailedStartUsesNoStartCountAndNoIndex(t *testing.T) {
	t.Parallel()
	own, foreign := usedTargets(t), usedTargets(t)[1]
	counts := func() []uint64 {
		return []uint64{startCount(t, own[0].Dir), startCount(t, own[1].Dir), startCount(t, foreign.Dir)}
	}
	before := counts()
	failsToStart(t, options(config.Config{HostMGS: true, Targets: append(own, foreign)}), "another file system")
	address := freePort(t)
	mds, _ := start(t, options(config.Config{HostMGS: true, Listen: address, Targets: targets(t.TempDir(), config.MDT)}))
	oss := config.Config{MGS: []string{address}, Listen: freePort(t), Targets: append(targets(t.TempDir(), config.OST), foreign)}
	failsToStart(t, options(oss), "another file system")
	if after := counts(); !slices.Equal(before, after) {
		t.Errorf("the start counts have gone from %v to %v", before, after)
	}
	if c, err := mds.View(t.Context()); err != nil || len(c.Targets) != 1 {
		t.Errorf("the MGS has %v, %v", c.GetTargets(), err)
	}
}

func TestFailedStartKeepsItsNameAndCertificate(t *testing.T) {
	t.Parallel()
	const lifetime = 3 * time.Second
	s := &secured{t: t}
	s.mdsO.Config = config.Config{HostMGS: true, Listen: freePort(t), Targets: targets(t.TempDir(), config.MDT), CertLifetime: lifetime}
	s.mds, _ = start(t, overTLS(&s.mdsO))
	dirs, state := targets(t.TempDir(), config.OST, config.OST), t.TempDir()
	c := config.Config{MGS: []string{s.mdsO.Config.Listen}, Listen: freePort(t), Targets: dirs, NodeName: "oss", Token: s.token(rpc.RoleOSS)}
	next := func() server.Options {
		o := overTLS(&server.Options{Config: c})
		o.StateDir = state
		return o
	}
	// A link to nowhere passes for a directory that is yet to be made, so the start fails after it has got a certificate.
	s.allowed("a link", os.Symlink("nowhere", dirs[0].Dir))
	failsToStart(t, next(), "no such file")
	s.allowed("its removal", os.Remove(dirs[0].Dir))
	_, stop := start(t, next())
	stop()
	first := filepath.Join(dirs[0].Dir, auth.FileName)
	outdated, err := os.ReadFile(first)
	s.allowed("reading the certificate", err)

	c.Token = ""
	time.Sleep(lifetime)
	c.Targets = append(targets(t.TempDir(), config.OST), dirs...)
	s.allowed("a link", os.Symlink("nowhere", c.Targets[0].Dir))
	failsToStart(t, next(), "no such file")
	c.Targets = dirs
	_, stop = start(t, next())
	stop()

	s.allowed("a disk that has missed a renewal", os.WriteFile(first, outdated, 0o600))
	start(t, next())
}

func TestCopyOfAnOSTInItsOwnServerStaysOffline(t *testing.T) {
	t.Parallel()
	own, clone := usedTargets(t), targets(t.TempDir(), config.OST)[0]
	if err := os.CopyFS(clone.Dir, os.DirFS(own[1].Dir)); err != nil {
		t.Fatal(err)
	}
	o := options(config.Config{HostMGS: true, Targets: append(own, clone)})
	n, _ := start(t, o)
	if dirs, events := n.DataDirs(), o.Stats.EventsText(); dirs[firstOST] != own[1].Dir || !strings.Contains(events, "is a copy") {
		t.Errorf("the server has %v, and says %s", dirs, events)
	}
}

func TestServerStartsWithoutADamagedOST(t *testing.T) {
	t.Parallel()
	own := usedTargets(t)
	if err := os.Truncate(filepath.Join(own[1].Dir, "meta.db"), 100); err != nil {
		t.Fatal(err)
	}
	o := options(config.Config{HostMGS: true, Targets: own, Base: t.TempDir()})
	n, _ := start(t, o)
	if dirs, events := n.DataDirs(), o.Stats.EventsText(); len(dirs) != 1 || !strings.Contains(events, "check --repair") {
		t.Errorf("the server has %v, and says %s", dirs, events)
	}
}

func TestReplicaReturnsAfterItsCertificateHasExpired(t *testing.T) {
	t.Parallel()
	const lifetime = 3 * time.Second
	s := &secured{t: t}
	s.mdsO.Config = config.Config{HostMGS: true, Listen: freePort(t), Targets: targets(t.TempDir(), config.MDT), CertLifetime: lifetime}
	s.mds, _ = start(t, overTLS(&s.mdsO))
	second := server.Options{Config: config.Config{HostMGS: true, Replica: true, MGS: []string{s.mdsO.Config.Listen}, Listen: freePort(t),
		Targets: targets(t.TempDir(), config.MDT), NodeName: "second", Token: s.token(rpc.RoleMDS), CertLifetime: lifetime}}
	_, stop := start(t, overTLS(&second))
	stop()
	time.Sleep(lifetime)
	second.Config.Token = ""
	n, _ := start(t, overTLS(&second))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := n.View(ctx)
	s.allowed("reaching the group", err)
}

func TestContestedOSTDoesNotDelayItsSiblings(t *testing.T) {
	t.Parallel()
	address := freePort(t)
	mds, _ := start(t, options(config.Config{HostMGS: true, Listen: address, Targets: targets(t.TempDir(), config.MDT)}))
	oss := func(dirs ...config.Target) server.Options {
		return options(config.Config{MGS: []string{address}, Listen: freePort(t), Targets: dirs})
	}
	dirs := targets(t.TempDir(), config.OST, config.OST, config.OST)
	original, sibling, clone := dirs[0], dirs[1], dirs[2]
	_, stop := start(t, oss(original, sibling))
	stop()
	if err := os.CopyFS(clone.Dir, os.DirFS(original.Dir)); err != nil {
		t.Fatal(err)
	}
	_, stop = start(t, oss(original))
	n, _ := start(t, server.AsAnotherProcess(oss(clone, sibling)))
	if served := n.DataDirs(); len(served) != 1 || served[firstOST] != "" {
		t.Fatalf("the server has %v", served)
	}
	// The original has run since it was copied, so the clone may follow it only if the OST is given up.
	if err := mds.SetPermanent(t.Context(), "{osc,osp}."+firstOST+"-osc*.active", "0"); err != nil {
		t.Fatal(err)
	}
	stop() // A start that had waited for the clone would have given it up by now.
	for end := time.Now().Add(20 * time.Second); n.DataDirs()[firstOST] != clone.Dir; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the OST has not taken the place that became free")
		}
	}
}

func TestCertLifetimeSurvivesAFailover(t *testing.T) {
	t.Parallel()
	const lifetime = 3 * time.Hour
	s := &secured{t: t}
	s.mdsO.Config = config.Config{HostMGS: true, Listen: freePort(t), Targets: targets(t.TempDir(), config.MDT), CertLifetime: lifetime}
	s.mds, s.stopMDS = start(t, overTLS(&s.mdsO))
	var others []string
	for _, name := range []string{"second", "third"} {
		c := config.Config{HostMGS: true, Replica: true, MGS: []string{s.mdsO.Config.Listen}, Listen: freePort(t),
			Targets: targets(t.TempDir(), config.MDT), NodeName: name, Token: s.token(rpc.RoleMDS)}
		start(t, overTLS(&server.Options{Config: c}))
		others = append(others, c.Listen)
	}
	learns := func(r membership.Replica) bool { return !r.Voter }
	for end := time.Now().Add(time.Minute); slices.ContainsFunc(s.mds.Replicas().Replicas, learns); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the group is %+v", s.mds.Replicas())
		}
	}
	token := s.token(rpc.RoleClient)
	s.stopMDS()
	guard := new(auth.Guard)
	_, err := auth.Join(t.Context(), guard, auth.Options{FSName: "strake", MGS: others, Roles: rpc.RoleClient, Name: "client",
		Token: string(token), Dir: t.TempDir(), Timeout: time.Minute, Log: s.mdsO.Log})
	s.allowed("joining", err)
	if left := time.Until(guard.Credential().Expires); (left - lifetime).Abs() > 10*time.Minute {
		t.Errorf("a leader without the option has issued a certificate for %v", left)
	}
}

func TestMDTThatIsRefusedAfterItsOpenUsesNoStartCount(t *testing.T) {
	t.Parallel()
	own := usedTargets(t)
	dev, err := boltdev.Open(boltdev.Options{Dir: own[0].Dir})
	if err != nil {
		t.Fatal(err)
	}
	label := dev.Label()
	label.Replica = 1
	if err := errors.Join(dev.SetLabel(label), dev.Close()); err != nil {
		t.Fatal(err)
	}
	before := startCount(t, own[0].Dir)
	failsToStart(t, options(config.Config{HostMGS: true, Targets: own}), "belongs to a group")
	if after := startCount(t, own[0].Dir); after != before {
		t.Errorf("the start count has gone from %d to %d", before, after)
	}
}
