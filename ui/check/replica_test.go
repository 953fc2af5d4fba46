package check_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
	"github.com/strakefs/strake/server/mdt"
	"github.com/strakefs/strake/store/boltdev"
	"github.com/strakefs/strake/ui/check"
)

// startMDS starts a node that is named after its directory. With an address of the MGS it joins as a replica.
func startMDS(t *testing.T, dir string, mgs ...string) (n *server.Node, stop func()) {
	t.Helper()
	n, err := server.Start(t.Context(), server.Options{Log: slog.New(slog.DiscardHandler), Stats: stats.NewRegistry(), Config: config.Config{
		FSName: "strake", Insecure: config.InsecureLoopback, NodeName: filepath.Base(dir), Listen: "127.0.0.1:0", MGSTimeout: time.Minute,
		HostMGS: true, Replica: len(mgs) > 0, MGS: mgs, Targets: []config.Target{{Kind: config.MDT, Dir: dir}},
	}})
	must(t, err)
	stop = sync.OnceFunc(func() { must(t, n.Close(context.Background())) })
	t.Cleanup(stop)
	return n, stop
}

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// pair is a group of two replicas, of which the first leads.
type pair struct {
	a, b   string
	leader *server.Node
	stop   func()
}

func newPair(t *testing.T) *pair {
	p := &pair{a: filepath.Join(t.TempDir(), "a"), b: filepath.Join(t.TempDir(), "b")}
	a, stopA := startMDS(t, p.a)
	b, stopB := startMDS(t, p.b, a.Replicas().Replicas[0].Address)
	await(t, "the replica votes", func() bool { r := b.Replicas().Replicas; return len(r) == 2 && r[1].Voter })
	p.leader, p.stop = a, func() { stopA(); stopB() }
	return p
}

func wantCheck(t *testing.T, code int, words string, args ...string) {
	t.Helper()
	if out, got := run(t, check.NewCommand(), args...); got != code || !strings.Contains(out, words) {
		t.Errorf("check %v: status %d, want %d with %q:\n%s", args, got, code, words, out)
	}
}

func TestCheckOfAGroup(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	for _, r := range p.leader.Replicas().Replicas {
		wantCheck(t, 0, "nothing found", "--insecure", "--repair", "--mgs", r.Address)
	}
	p.stop()
	wantCheck(t, 0, p.a, "--data", p.a)
	wantCheck(t, 0, "are left out", "--data", p.a, "--data", p.b)
	wantCheck(t, 4, "shrink the group to one", "--repair", "--data", p.a)
	wantCheck(t, 4, "needs --repair", "--force-replica", "--data", p.a)
	must(t, os.Remove(filepath.Join(p.a, "meta.db")))
	wantCheck(t, 1, "damaged-database "+p.a, "--data", p.a, "--data", p.b)
	wantCheck(t, 4, "rebuilt from the others", "--repair", "--data", p.a)
	must(t, os.RemoveAll(filepath.Join(p.b, "replica")))
	wantCheck(t, 1, "bad-file", "--data", p.b)
	wantCheck(t, 4, "without its log", "--repair", "--data", p.b)
}

func TestRepairOfAGroupOfOne(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	must(t, p.leader.RemoveReplica(t.Context(), "b"))
	p.stop()
	wantCheck(t, 4, "cannot be repaired", "--repair", "--data", p.b)
	loseRoot(t, p.a)
	wantCheck(t, 2, "0 left", "--repair", "--data", p.a)
	older := t.TempDir()
	must(t, os.CopyFS(older, os.DirFS(p.a)))
	n, stop := startMDS(t, p.a)
	await(t, "the repaired replica serves", n.HasMDT)
	must(t, n.SetPermanent(t.Context(), "ldlm.lock_timeout", "30"))
	stop()
	wantCheck(t, 0, "nothing found", "--data", p.a)

	for _, name := range []string{"meta.db", "meta.copy"} {
		must(t, os.Rename(filepath.Join(older, name), filepath.Join(p.a, name)))
	}
	wantCheck(t, 0, "is behind its log", "--data", p.a)
	wantCheck(t, 4, "is behind its log", "--repair", "--data", p.a)
}

// loseRoot removes the inode of the root directory from a stopped MDT.
func loseRoot(t *testing.T, dir string) {
	d, err := boltdev.Open(boltdev.Options{Dir: dir, Specs: mdt.Specs()})
	must(t, err)
	tx := d.Begin(env.New())
	tx.Delete(mdt.TablesAt(0).Inode, fid.Root.AppendKey(nil))
	_, err = d.Publish(tx)
	must(t, err)
	must(t, d.Close())
}
