package suite

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// storedFeatures is what snapshotBaseline has stored with the features that it introduced.
type storedFeatures struct {
	c *codedCluster
	// mds is the node that commands and logins go to: the MDS, or one of its replicas.
	mds *node

	// coded has the bytes of the coded file /ec/file.
	coded []byte
	// overwritten has the bytes of /ec/overwritten in the snapshot "first", when that file was coded.
	overwritten []byte
	// snapshots has the trees as they were in the live file system when the snapshots were made.
	snapshots past
	// token belongs to the account "viewer".
	token string
	// lists is what describe returned after everything was stored.
	lists string
}

const storedPassword = "correct horse battery"

// storeFeatures makes coded files, snapshots and accounts, and replaces the keys once, with the cluster's tools.
func storeFeatures(t *testing.T, c *codedCluster, mds *node) *storedFeatures {
	s := &storedFeatures{c: c, mds: mds, snapshots: past{}}
	// The first MiB stays mirrored, and the rest is coded.
	shell(t, c.mnt, "mkdir ec plain")
	c.lfs(t, "setstripe", "-E", "1M", "-c", "1", "-E", "eof", "-S", "64k", "--ec", "2+1", c.mnt+"/ec")
	writeCoded := func(name string, size int) []byte {
		data := c.write(name, size)
		c.code(name)
		c.wantStates(name, "mc")
		return data
	}

	s.coded = writeCoded("/ec/file", 1<<20+400_003)
	s.overwritten = writeCoded("/ec/overwritten", 1<<20+300_001)
	writeCoded("/ec/removed", 1<<20+200_000)
	shell(t, c.mnt+"/plain", "echo small >small; seq 50000 >patched; seq 60000 >cut; ln cut link; ln -s small symlink")
	s.snapshot(t, "first")
	shell(t, c.mnt+"/plain", "echo changed >small; echo patch | dd of=patched bs=1k seek=100 conv=notrunc status=none")
	s.strake(t, "lctl", "snapshot_create", "-n", "destroyed")
	shell(t, c.mnt, "rm ec/removed; truncate -s 70000 plain/cut; mv plain/symlink plain/moved")
	c.write("/ec/overwritten", 1<<20+100_000)
	s.snapshot(t, "second")
	s.strake(t, "lctl", "snapshot_destroy", "-n", "destroyed")
	shell(t, c.mnt, "seq 1000 >>plain/patched")

	s.token = strings.TrimSpace(s.strake(t, "user", "add", "viewer", "--role", "viewer", "--token"))
	add := exec.Command(c.toolBinary(t), "user", "add", "operator", "--role", "admin", "--sock", mds.sock(t))
	add.Stdin = strings.NewReader(storedPassword + "\n")
	if out, err := add.CombinedOutput(); err != nil {
		t.Fatalf("user add: %v: %s", err, out)
	}

	s.strake(t, "key", "rotate")
	s.strake(t, "key", "retire", "--wait")
	c.lfs(t, "sync", c.mnt)
	s.lists = s.describe(t)
	return s
}

// strake runs a command of the cluster's tools at the MDS.
func (s *storedFeatures) strake(t *testing.T, args ...string) string {
	t.Helper()
	sock := []string{"--sock", s.mds.sock(t)}
	if args[0] == "lctl" {
		return run(t, "", slices.Concat([]string{s.c.toolBinary(t), "lctl"}, sock, args[1:])...)
	}
	return run(t, "", slices.Concat([]string{s.c.toolBinary(t)}, args, sock)...)
}

// snapshot makes a snapshot, and notes what it must hold.
func (s *storedFeatures) snapshot(t *testing.T, name string) {
	t.Helper()
	for _, dir := range []string{"ec", "plain"} {
		tree, err := hashTree(filepath.Join(s.c.mnt, dir))
		must(t, err)
		s.snapshots[name+"/"+dir] = tree
	}
	s.strake(t, "lctl", "snapshot_create", "-n", name)
}

// describe returns the names of the snapshots, the accounts, and the live files.
func (s *storedFeatures) describe(t *testing.T) string {
	t.Helper()
	text := shell(t, s.c.mnt, "ls .snapshots") + s.strake(t, "user", "list")
	for _, dir := range []string{"ec", "plain"} {
		tree, err := hashTree(filepath.Join(s.c.mnt, dir))
		must(t, err)
		text += tree
	}
	return text
}

// keyGeneration returns the line of strake key status that has the generation and the authority.
func (s *storedFeatures) keyGeneration(t *testing.T) string {
	t.Helper()
	line, _, _ := strings.Cut(s.strake(t, "key", "status"), "\n")
	return line
}

// login returns the role that the dashboard grants, or its HTTP status if it refuses.
func (s *storedFeatures) login(t *testing.T, user, secret string) string {
	t.Helper()
	body, err := json.Marshal(map[string]string{"user": user, "secret": secret})
	must(t, err)
	reply, err := http.Post(s.mds.pageURL()+"api/v1/session", "application/json", bytes.NewReader(body))
	must(t, err)
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return reply.Status
	}
	var session struct{ Role string }
	must(t, json.NewDecoder(reply.Body).Decode(&session))
	return session.Role
}

// verify checks the files, the snapshots and the accounts, and changes none of them.
func (s *storedFeatures) verify(t *testing.T, when string) {
	t.Helper()
	s.c.wantStates("/ec/file", "mc")
	s.c.want("/ec/file", s.coded)
	s.c.want("/.snapshots/first/ec/overwritten", s.overwritten)
	s.snapshots.verify(t, s.c.mnt, when)
	if got := s.describe(t); got != s.lists {
		t.Errorf("%s:\n%s\nstored:\n%s", when, got, s.lists)
	}
	for _, tc := range []struct{ user, secret, want string }{
		{"operator", storedPassword, "admin"},
		{"", s.token, "viewer"},
		{"operator", "wrong password", "401 Unauthorized"},
	} {
		if got := s.login(t, tc.user, tc.secret); got != tc.want {
			t.Errorf("%s: the login of %q gives %q, want %q", when, tc.user, got, tc.want)
		}
	}
}

// change writes to the coded file, codes a new one, and replaces a snapshot. The other snapshots must not change.
func (s *storedFeatures) change(t *testing.T) {
	t.Helper()
	s.snapshot(t, "third")
	f := openForTest(t, s.c.mnt+"/ec/file", os.O_WRONLY)
	const offset, patch = 1<<20 + 70_000, "written after the upgrade"
	_, err := f.WriteAt([]byte(patch), offset)
	must(t, err)
	must(t, f.Close())
	copy(s.coded[offset:], patch)
	s.c.want("/ec/file", s.coded)
	added := s.c.write("/ec/added", 1<<20+100_000)
	s.c.code("/ec/added")
	s.c.want("/ec/added", added)

	s.strake(t, "lctl", "snapshot_destroy", "-n", "second")
	delete(s.snapshots, "second/ec")
	delete(s.snapshots, "second/plain")
	s.snapshots.verify(t, s.c.mnt, "after changes")
}

// TestFeaturesOfTheBaselineOpenWhole: this build starts on what killed servers of 0.3.0 have left in the middle of their
// second key rotation. Then it restores the MDT from their backup.
func TestFeaturesOfTheBaselineOpenWhole(t *testing.T) {
	t.Parallel()
	old, _ := baselineAt(t, snapshotBaseline)
	current, err := strakeBinary()
	must(t, err)
	c := newCodedCluster(t, clusterOptions{servers: 4, tls: true, binary: old})
	c.tools = old
	mds := c.node(t, "mds")
	describe := storeEveryRecord(t, c.cluster)
	s := storeFeatures(t, c, mds)
	records := describe()
	s.strake(t, "key", "rotate")
	keys := s.keyGeneration(t)
	backup := filepath.Join(c.base, "backup")
	c.lfs(t, "sync", c.mnt)
	s.strake(t, "lctl", "backup", "strake-MDT0000", backup)

	for _, n := range slices.Backward(c.nodes) {
		if n.mnt != "" {
			n.terminate(t) // Else the servers would wait for it in their recovery.
		} else {
			n.kill(t)
		}
	}
	c.switchBinary(current)
	// The nodes still get the token that the first rotation has made void, so only their stored certificates admit them.
	c.restart(t)
	verify := func(when string) {
		t.Helper()
		s.verify(t, when)
		if got := s.keyGeneration(t); got != keys {
			t.Errorf("%s: %q, want %q", when, got, keys)
		}
	}
	verify("after the upgrade")
	compareInventory(t, 0, describe(), records)

	must(t, c.stop())
	must(t, os.RemoveAll(mds.data[0]))
	run(t, "", current, "restore", backup, "--data", mds.data[0])
	c.restart(t)
	verify("after the restore")

	c.key(t, 0, "still trusted", "status")
	c.key(t, 0, "the old keys are retired", "retire", "--wait")
	// Without a data shard, the bytes come from the parity that the baseline has computed.
	lost := c.server(t, int(c.shards("/ec/file")[0].OST))
	lost.terminate(t)
	c.want("/ec/file", s.coded)
	lost.again(t)
	s.change(t)
	goOn(t, filepath.Join(c.mnt, "tree"))
}

// TestMountOfTheBaselineIsUpgradedWhileItRuns follows "A rolling restart" in docs/maintenance.md from three hosts of 0.3.0.
// Open files and locks outlast the upgrade of all servers and of their own client. The second mount stays at 0.3.0.
func TestMountOfTheBaselineIsUpgradedWhileItRuns(t *testing.T) {
	old, _ := baselineAt(t, snapshotBaseline)
	current, err := strakeBinary()
	must(t, err)
	g := newThreeHosts(t, clusterOptions{binary: old, clients: 2}, "")
	c := &codedCluster{mounts: g.mounts, t: t, rng: rand.New(rand.NewPCG(seed(t), 0))}
	s := storeFeatures(t, c, g.hosts[0].node)
	keys := s.keyGeneration(t)
	use := holdFilesOpen(t, s)

	g.tools = current
	for _, h := range g.hosts {
		use("before the upgrade of " + h.name)
		g.restartByTheManual(h, func() {
			h.terminate(t)
			g.switchBinary(current, h.name)
			h.again(t)
			g.awaitUp(h)
		})
	}
	use("on the new servers")

	client := g.client(t, 0)
	mustRestartClient(t, "--binary", current, g.at[0])
	for n, bin := range map[*node]string{client: current, g.client(t, 1): old} {
		run(t, "", "test", fmt.Sprintf("/proc/%d/exe", n.workerPID()), "-ef", bin)
	}
	use("on the new client")
	s.verify(t, "after the upgrade")
	if got := s.keyGeneration(t); got != keys {
		t.Errorf("after the upgrade: %q, want %q", got, keys)
	}

	// The handles that were opened on the old client, and the client that is still old, follow new keys.
	s.strake(t, "key", "rotate")
	s.strake(t, "key", "retire", "--wait")
	use("with new keys")
	s.change(t)
	for _, n := range g.nodes {
		log, err := os.ReadFile(n.log)
		must(t, err)
		if bytes.Contains(log, []byte("evicted: ")) || bytes.Contains(log, []byte("bad request")) {
			t.Errorf("%s has evicted or refused somebody:\n%s", n.name, log)
		}
	}
}

// holdFilesOpen opens files on the first mount: a locked one, a removed one, a mapped one and one of a snapshot. The
// function that it returns checks all of them, and then leaves dirty data in the first three.
func holdFilesOpen(t *testing.T, s *storedFeatures) (use func(when string)) {
	first, second := s.c.at[0], s.c.at[1]
	create := func(name string) *os.File { return openForTest(t, first+name, os.O_RDWR|os.O_CREATE) }
	locked, removed, mapped := create("/locked"), create("/removed"), create("/mapped")
	must(t, flock(locked, unix.LOCK_EX))
	must(t, os.Remove(second+"/removed"))
	rival := openForTest(t, second+"/locked", os.O_RDONLY)
	frozen := openForTest(t, inSnapshot(first, "first", "ec", "overwritten"), os.O_RDONLY)

	wantPage := make([]byte, os.Getpagesize())
	must(t, mapped.Truncate(int64(len(wantPage))))
	page, err := unix.Mmap(int(mapped.Fd()), 0, len(wantPage), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Munmap(page)) })

	var written []byte
	return func(when string) {
		t.Helper()
		for f, want := range map[*os.File][]byte{locked: written, rival: written, removed: written, frozen: s.overwritten} {
			got, err := io.ReadAll(io.NewSectionReader(f, 0, int64(len(want))+1))
			if err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s: %s differs, with %d bytes for %d: %v", when, f.Name(), len(got), len(want), err)
			}
		}
		is(t, when+": a lock on the other mount", flock(rival, unix.LOCK_SH|unix.LOCK_NB), unix.EAGAIN)
		must(t, unix.Msync(page, unix.MS_SYNC))
		must(t, differ(readPastCache(t, second+"/mapped"), wantPage, 0))

		block := pattern(when, 100<<10)
		for _, f := range []*os.File{locked, removed} {
			_, err := f.Write(block)
			must(t, err)
		}
		written = append(written, block...)
		copy(wantPage, block)
		must(t, faultless(func() { copy(page, block) }))
	}
}
