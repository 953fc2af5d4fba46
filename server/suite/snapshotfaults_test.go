package suite

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/internal/snapshots"
)

// overwritten writes a file, makes a snapshot of the same name, overwrites the file, and returns its first bytes.
func (c *cluster) overwritten(t *testing.T, name string) []byte {
	t.Helper()
	old := pattern("old "+name, 2<<20)
	must(t, writeAndSync(filepath.Join(c.mnt, name), old))
	c.makeSnapshot(t, name)
	must(t, writeAndSync(filepath.Join(c.mnt, name), pattern("new "+name, 3<<20)))
	return old
}

func wantEIO(t *testing.T, path string) {
	t.Helper()
	if _, err := hashFile(path); !errors.Is(err, syscall.EIO) {
		t.Errorf("reading %s: %v, want EIO", path, err)
	}
}

func flipByte(t *testing.T, path string, off int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	b := make([]byte, 1)
	_, err = f.ReadAt(b, off)
	must(t, err)
	_, err = f.WriteAt([]byte{^b[0]}, off)
	must(t, errors.Join(err, f.Close()))
}

// TestMissingHistoryGivesEIO: a flipped bit, a lost undo file and a lost database never show today's bytes.
func TestMissingHistoryGivesEIO(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	c.lfs(t, "setstripe", "-c", "1", "-i", "0", c.mnt)
	c.overwritten(t, "flipped")
	flipByte(t, c.undoFiles()[0], 1<<20)
	wantEIO(t, inSnapshot(c.mnt, "flipped", "flipped"))
	if out := c.lfs(t, "find", c.mnt, "--damaged"); !strings.Contains(out, "flipped") {
		t.Errorf("the damaged files are %q", out)
	}
	c.awaitNoHistory(t, "mds")

	c.overwritten(t, "removed")
	undo := c.undoFiles()[0]
	c.server(t, 0).terminate(t)
	must(t, os.Remove(undo))
	if out, err := output("", c.toolBinary(t), "check", "--data", c.server(t, 0).data[0]); err == nil || !strings.Contains(out, "damaged-history") {
		t.Errorf("strake check: %v: %s", err, out)
	}
	c.server(t, 0).again(t)
	wantEIO(t, inSnapshot(c.mnt, "removed", "removed"))
	c.awaitNoHistory(t, "mds")

	c.overwritten(t, "forgotten")
	must(t, c.stop())
	must(t, os.Remove(filepath.Join(c.server(t, 0).data[0], "meta.db")))
	c.repairStopped(t)
	must(t, c.startAll())
	wantEIO(t, inSnapshot(c.mnt, "forgotten", "forgotten"))
	must(t, differ(readPastCache(t, filepath.Join(c.mnt, "forgotten")), pattern("new forgotten", 3<<20), 0))
	old := c.overwritten(t, "afterwards")
	must(t, differ(readPastCache(t, inSnapshot(c.mnt, "afterwards", "afterwards")), old, 0))
	c.awaitNoHistory(t, "mds")
}

// TestScrubMendsHistory: damage in what only a snapshot has is found without a reader, and repaired from the other copy. So
// is that of a file which only a snapshot has.
func TestScrubMendsHistory(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, extra: twoDomains()})
	old := c.overwritten(t, "file")
	must(t, os.Remove(filepath.Join(c.mnt, "file")))
	undo := c.undoFiles()[0]
	sound, err := os.ReadFile(undo)
	must(t, err)
	flipByte(t, undo, 1<<20)
	_, _ = c.lctlOf(t, []string{"oss0"}, "scrub_start", "--reset", "--wait") // It fails if it finds damage.
	must(t, poll(tortureStall, func() error {
		if now, err := os.ReadFile(undo); err != nil || !bytes.Equal(now, sound) {
			time.Sleep(100 * time.Millisecond)
			return retry("the undo file is not repaired: %v", err)
		}
		return nil
	}))
	c.node(t, "oss1").terminate(t)
	must(t, differ(readPastCache(t, inSnapshot(c.mnt, "file", "file")), old, 0))
	c.node(t, "oss1").again(t)
	c.awaitNoHistory(t, "mds")
}

// TestSnapshotWithoutAnOST: it is refused while files have no other copy. Otherwise the OST catches up when it returns.
func TestSnapshotWithoutAnOST(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, extra: twoDomains()})
	for _, name := range []string{"idle", "later", "meanwhile"} {
		must(t, writeAndSync(filepath.Join(c.mnt, name), pattern(name, 1<<20)))
	}
	single := filepath.Join(c.mnt, "single")
	c.lfs(t, "setstripe", "-N1", "-i", "1", single)
	must(t, writeAndSync(single, pattern("single", 1<<20)))
	c.node(t, "oss1").kill(t)
	if out, err := c.lctlOf(t, []string{"mds"}, "snapshot_create", "-n", "refused"); err == nil || !strings.Contains(out, "OST0001") {
		t.Errorf("a snapshot without the only copy of a file: %v: %s", err, out)
	}
	must(t, os.Remove(single))
	c.makeSnapshot(t, "without")
	if st := c.snapshotStatus(t, "mds"); len(st.Snapshots) != 1 || len(st.Snapshots[0].Missed) != 1 {
		t.Errorf("the snapshots are %+v", st.Snapshots)
	}
	p := past{}
	p.add(t, c.mnt, "without")
	must(t, writeAndSync(filepath.Join(c.mnt, "meanwhile"), pattern("changed", 1<<20)))
	c.node(t, "oss1").again(t)
	c.awaitSettled(t)
	must(t, writeAndSync(filepath.Join(c.mnt, "later"), pattern("changed", 1<<20)))
	c.awaitSettled(t)
	c.node(t, "oss0").terminate(t)
	p.verify(t, c.mnt, "from the OST that was absent")
	c.node(t, "oss0").again(t)
}

// TestHistoryOfUnwrittenObjectsIsRepaired: no write has told the objects their file, under which their OST has to report them.
func TestHistoryOfUnwrittenObjectsIsRepaired(t *testing.T) {
	c := &mounts{cluster: newCluster(t, layoutProcesses, clusterOptions{osts: 2, extra: twoDomains()})}
	sizes := map[string]int64{"sparse": 1 << 20, "empty": 0}
	for name, size := range sizes {
		path := filepath.Join(c.mnt, name)
		c.setstripe(t, path, 1, "1M")
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		must(t, err)
		defer f.Close()
		if size > 0 {
			must(t, errors.Join(f.Truncate(size), f.Sync()))
		}
	}
	oss := c.node(t, "oss1")
	oss.signal(t, syscall.SIGSTOP) // After a restart the copies would be compared, which tells the file too.
	c.makeSnapshot(t, "without")
	oss.signal(t, syscall.SIGCONT)
	oss.said(t, "lacks its bytes of a snapshot", len(sizes))
	must(t, poll(time.Minute, func() error {
		if n := c.number(t, "oss1", "osd-strake.*.damaged_files"); n > 0 {
			time.Sleep(100 * time.Millisecond)
			return retry("%d files stay damaged", n)
		}
		return nil
	}))
	c.node(t, "mds").terminate(t) // Its catalog has the objects.
	c.node(t, "mds").again(t)
	c.node(t, "oss0").terminate(t)
	for name, size := range sizes {
		must(t, differ(readPastCache(t, inSnapshot(c.mnt, "without/"+name)), make([]byte, size), 0))
	}
	c.node(t, "oss0").again(t)
}

func (c *cluster) awaitSettled(t *testing.T) {
	t.Helper()
	awaitHealed(t, c.mnt, func() redundancy.Status { return c.rebuildStatus(t, c.node(t, "mds")) }, true)
}

// TestSnapshotsAfterARestore: those of the backup read as before, and a new one gets none of the lost ones' bytes.
func TestSnapshotsAfterARestore(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	mds, backup, p := c.node(t, "mds"), filepath.Join(c.base, "backup"), past{}
	c.overwritten(t, "early")
	p.add(t, c.mnt, "early")
	c.mustLctl(t, []string{"mds"}, "backup", "strake-MDT0000", backup)
	c.makeSnapshot(t, "lost")
	must(t, writeAndSync(filepath.Join(c.mnt, "early"), pattern("newest", 3<<20)))
	must(t, c.stop())
	must(t, os.RemoveAll(mds.data[0]))
	run(t, "", c.toolBinary(t), "restore", backup, "--data", mds.data[0])
	must(t, c.startAll())
	c.makeSnapshot(t, "next")
	must(t, writeAndSync(filepath.Join(c.mnt, "early"), pattern("last", 3<<20)))
	p.verify(t, c.mnt, "after the restore")
	got := readPastCache(t, inSnapshot(c.mnt, "next", "early"))
	const onMDT = 64 << 10 // Those bytes are the backup's.
	must(t, differ(got[onMDT:], pattern("newest", 3<<20)[onMDT:], onMDT))
	c.mustLctl(t, []string{"mds"}, "restored", "strake-MDT0000", "--destroy-orphans")
	c.awaitNoHistory(t, "mds")
}

// TestSnapshotsWithTheBaseline: its OST is a clear refusal. Its clients keep working, have their writes captured, and read snapshots.
func TestSnapshotsWithTheBaseline(t *testing.T) {
	old, _ := baselineAt(t, groupBaseline)
	current, err := strakeBinary()
	must(t, err)
	c := newCluster(t, layoutProcesses, clusterOptions{binary: old, extra: twoDomains()})
	upgrade := func(name string) {
		c.node(t, name).terminate(t)
		c.switchBinary(current, name)
		c.node(t, name).again(t)
		must(t, writeAndSync(filepath.Join(c.mnt, "after-"+name), pattern(name, 1<<20)))
		c.awaitSettled(t)
	}
	upgrade("mds")
	upgrade("oss0")
	if out, err := c.lctlOf(t, []string{"mds"}, "snapshot_create", "-n", "early"); err == nil || !strings.Contains(out, "OST0001 is too old") {
		t.Errorf("a snapshot with an old OST: %v: %s", err, out)
	}
	upgrade("oss1")
	before := c.overwritten(t, "file")
	must(t, differ(readPastCache(t, inSnapshot(c.mnt, "file", "file")), before, 0))
	if err := os.WriteFile(inSnapshot(c.mnt, "file", "file"), nil, 0o644); !errors.Is(err, syscall.EROFS) {
		t.Errorf("writing to a snapshot: %v", err)
	}
}

// TestSnapshotRefusals: each gives one error and changes nothing.
func TestSnapshotRefusals(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	refused := func(want string, args ...string) {
		t.Helper()
		if out, err := c.lctlOf(t, []string{"mds"}, args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("lctl %q: %v: %s", args, err, out)
		}
	}
	refused("cannot name a snapshot", "snapshot_create", "-n", "a/b")
	refused("cannot name a snapshot", "snapshot_create", "-n", "..")
	refused(`"other"`, "snapshot_create", "-F", "other", "-n", "a")
	refused("there is no snapshot", "snapshot_destroy", "-n", "a")
	if _, err := os.Stat(filepath.Join(c.mnt, ".snapshots")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf(".snapshots without a snapshot: %v", err)
	}
	count := size(2, snapshots.Max)
	for i := range count {
		must(t, writeAndSync(filepath.Join(c.mnt, "file"), pattern(fmt.Sprint(i), 100<<10)))
		c.makeSnapshot(t, fmt.Sprint(i))
	}
	refused("already", "snapshot_create", "-n", "1")
	if count == snapshots.Max {
		refused("can have 254 snapshots", "snapshot_create", "-n", "more")
	}
	entries, err := os.ReadDir(filepath.Join(c.mnt, ".snapshots"))
	if err != nil || len(entries) != count {
		t.Errorf("%d snapshots, want %d: %v", len(entries), count, err)
	}
	for i := range count {
		must(t, differ(readPastCache(t, inSnapshot(c.mnt, fmt.Sprint(i), "file")), pattern(fmt.Sprint(i), 100<<10), 0))
	}
}

// TestFullOSTCanDestroyASnapshot: a truncate without room for the old bytes is refused, and a removed file costs no quota.
func TestFullOSTCanDestroyASnapshot(t *testing.T) {
	needCluster(t)
	disk := filepath.Join(t.TempDir(), "disk")
	tmpfs(t, disk, "size=384m", 0) // 256 MiB of it are the reserve.
	c := newCluster(t, layoutProcesses, clusterOptions{ostData: map[int]string{1: filepath.Join(disk, "ost1")}})
	dir := c.open777(t, "d")
	c.lfs(t, "setstripe", "-c", "1", "-i", "1", dir)
	const uid = 4711
	if _, err := writeAs(t, uid, filepath.Join(dir, "filler"), 1<<20, 1<<30); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the OST: %v", err)
	}
	c.makeSnapshot(t, "full")
	p := past{}
	p.add(t, c.mnt, "full")
	if err := os.Truncate(filepath.Join(dir, "filler"), 0); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a truncate without room for the old bytes: %v", err)
	}
	shell(t, dir, `before=$(stat -c '%s %y' ../.snapshots/full/d/filler)
		for change in 'truncate -s 1' 'cp /dev/null' 'fallocate -p -l 1G'; do
			stat filler >/dev/null
			! $change filler && after=$(stat -c '%s %y' filler) && [ "$after" = "$before" ] || { echo "$change: $before, then $after"; exit 1; }
			[ "$(stat -c %z filler)" = "$(stat --cached=never -c %z filler)" ] || { echo "$change: the kernel keeps the old ctime"; exit 1; }
		done`)
	must(t, os.Remove(filepath.Join(dir, "filler")))
	c.usesSoon(t, uid, 0, 0)
	p.verify(t, c.mnt, "on a full OST")
	if held := c.snapshotStatus(t, "mds").Bytes; held < 64<<20 {
		t.Errorf("the snapshot holds %d bytes", held)
	}
	c.awaitNoHistory(t, "mds")
	must(t, poll(startTimeout, func() error {
		if err := writeAndSync(filepath.Join(dir, "new"), make([]byte, 32<<20)); err != nil {
			return retry("after the snapshot has gone: %v", err)
		}
		return nil
	}))
}

// TestSnapshotsOfAFileset: a tenant sees its own past, with the owners and permissions of that time, and nobody else's.
func TestSnapshotsOfAFileset(t *testing.T) {
	m, dir := withTenant(t)
	shell(t, m.mnt, `mkdir outside && echo secret > outside/file && head -c 200K /dev/urandom > lab/open && echo closed > lab/closed &&
		chown 9501 lab/open && chmod 600 lab/open lab/closed`)
	want, err := os.ReadFile(dir + "/open")
	must(t, err)
	m.makeSnapshot(t, "then")
	shell(t, m.mnt, "mv outside lab/moved && chmod 644 lab/closed && rm lab/open")
	tenant := m.at[1]
	ownedSoon(t, inSnapshot(tenant, "then", "open"), 501)
	as(t, 501, 501, nil, func() {
		got, err := os.ReadFile(inSnapshot(tenant, "then", "open"))
		must(t, cmp.Or(err, differ(got, want, 0)))
		_, err = os.ReadFile(inSnapshot(tenant, "then", "closed"))
		is(t, "reading a file that was closed then", err, syscall.EACCES)
		_, err = os.ReadFile(inSnapshot(tenant+"/moved", "then", "file"))
		is(t, "reading a file that lay outside then", err, syscall.ESTALE, syscall.ENOENT)
	})
	if got := shell(t, inSnapshot(tenant, "then"), "ls -A"); got != "closed\nopen\n" {
		t.Errorf("the tenant's snapshot has %q", got)
	}
}

// TestScheduleOutlastsAFailover: the next leader neither repeats a snapshot nor forgets the schedule.
func TestScheduleOutlastsAFailover(t *testing.T) {
	g := newThreeHosts(t, clusterOptions{}, "")
	await := func(h *replicaHost, classes ...string) (names []string) {
		t.Helper()
		must(t, poll(tortureStall, func() error {
			var got []string
			names = nil
			for _, s := range g.snapshotStatus(t, h.name).Snapshots {
				got, names = append(got, s.Class), append(names, s.Name)
			}
			if !slices.Equal(got, classes) {
				time.Sleep(100 * time.Millisecond)
				return retry("the snapshots are %v", names)
			}
			return nil
		}))
		return names
	}
	first := g.leader()
	g.ctl(first, "set_param", "-P", snapshots.ScheduleParam+"=monthly:1")
	before := await(first, "monthly")
	first.kill(t)
	next := g.leader(first)
	g.ctl(next, "snapshot_create", "-n", "by-hand")
	if after := await(next, "monthly", ""); after[0] != before[0] {
		t.Errorf("the snapshots were %v, and are %v", before, after)
	}
	g.ctl(next, "snapshot_destroy", "-n", before[0])
	await(next, "", "monthly")
	first.again(t)
	g.whole()
}

// TestSnapshotWithoutAStoppedOST: a deactivated OST that was stopped in order has all that it had taken before.
func TestSnapshotWithoutAStoppedOST(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	path, data := filepath.Join(c.mnt, "file"), pattern("last", 300<<10)
	c.lfs(t, "setstripe", "-c", "1", "-i", "1", path)
	must(t, writeAndSync(path, data))
	c.mustLctl(t, []string{"oss1"}, "target_stop", "strake-OST0001")
	c.mustLctl(t, []string{"mds"}, "deactivate", "-P", "strake-OST0001")
	c.makeSnapshot(t, "without")
	c.mustLctl(t, []string{"oss1"}, "target_start", "strake-OST0001")
	c.mustLctl(t, []string{"mds"}, "activate", "-P", "strake-OST0001")
	must(t, poll(startTimeout, func() error {
		if _, err := hashFile(path); err != nil {
			return retry("the live file: %v", err)
		}
		return nil
	}))
	must(t, differ(readPastCache(t, inSnapshot(c.mnt, "without", "file")), data, 0))
}
