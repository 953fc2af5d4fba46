package suite

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// loneCopy is a mirrored file of which only OST0000 has the bytes of the snapshot "without". That OST is down, and its copy is stale.
type loneCopy struct {
	*cluster
	path string
	// then is what the snapshot has, and now what the file has.
	then, now []byte
}

// newLoneCopy puts the file on the last of so many MDTs.
func newLoneCopy(t *testing.T, mdts int) *loneCopy {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, mdts: mdts, extra: twoDomains()})
	c.lfs(t, "mkdir", "-i", strconv.Itoa(mdts-1), filepath.Join(c.mnt, "d"))
	x := &loneCopy{cluster: c, path: filepath.Join(c.mnt, "d/file"), then: pattern("then", 6<<20), now: pattern("now", 3<<20)}
	c.lfs(t, "mirror", "create", "-N2", x.path)
	f, err := os.OpenFile(x.path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.Write(x.then)
	must(t, err)
	must(t, f.Sync())
	c.node(t, "oss1").signal(t, syscall.SIGSTOP)
	c.makeSnapshot(t, "without")
	c.node(t, "oss0").kill(t)
	c.node(t, "oss1").signal(t, syscall.SIGCONT)
	c.node(t, "oss1").said(t, "lacks its bytes of a snapshot", 1)
	_, err = f.WriteAt(x.now[:1<<20], 0)
	must(t, err)
	must(t, f.Truncate(int64(len(x.now))))
	must(t, f.Sync())
	must(t, f.Close())
	copy(x.now[1<<20:], x.then[1<<20:])
	return x
}

func (x *loneCopy) mirrorOnOST0(t *testing.T) int {
	l, err := layoutAt(x.path)
	must(t, err)
	for c := range l.Objects {
		if c.OST == 0 {
			return int(c.Mirror)
		}
	}
	t.Fatalf("no copy is on OST0000: %+v", l)
	return 0
}

// verifyWithoutOST0 reads the file and the snapshot from the other OSTs.
func (x *loneCopy) verifyWithoutOST0(t *testing.T) {
	t.Helper()
	must(t, differ(readPastCache(t, inSnapshot(x.mnt, "without", "d/file")), x.then, 0)) // Without OST0000 a failing read would wait.
	x.node(t, "oss0").terminate(t)
	must(t, differ(readPastCache(t, inSnapshot(x.mnt, "without", "d/file")), x.then, 0))
	must(t, differ(readPastCache(t, x.path), x.now, 0))
	x.node(t, "oss0").again(t)
}

// TestStaleCopyGivesItsSnapshotAway: a snapshot is made without one OST, and the other fails before the first has caught up. Whatever
// becomes of the stale copy, its bytes of the snapshot reach the others first.
func TestStaleCopyGivesItsSnapshotAway(t *testing.T) {
	t.Run("resynchronised", func(t *testing.T) {
		x := newLoneCopy(t, 1)
		x.node(t, "oss0").again(t)
		x.awaitSettled(t)
		x.verifyWithoutOST0(t)
	})
	t.Run("on a further MDT", func(t *testing.T) {
		x := newLoneCopy(t, 2)
		x.node(t, "oss0").again(t)
		x.lfs(t, "mirror", "resync", x.path)
		x.verifyWithoutOST0(t)
	})
	t.Run("replaced", func(t *testing.T) {
		x := newLoneCopy(t, 1)
		x.addOSS(t, 2)
		x.mustLctl(t, []string{"mds"}, "deactivate", "-P", "strake-OST0000")
		x.node(t, "oss0").again(t)
		x.awaitSettled(t)
		x.verifyWithoutOST0(t)
	})
	t.Run("deleted", func(t *testing.T) {
		x := newLoneCopy(t, 1)
		remove := []string{x.toolBinary(t), "lfs", "mirror", "delete", "--mirror-id", strconv.Itoa(x.mirrorOnOST0(t)), x.path}
		if out, err := output("", remove...); err == nil || !strings.Contains(out, `snapshot "without"`) {
			t.Errorf("deleting the mirror that alone has a snapshot: %v: %s", err, out)
		}
		x.node(t, "oss0").again(t)
		x.lfs(t, "mirror", "resync", x.path)
		run(t, "", remove...)
		x.verifyWithoutOST0(t)
	})
}

// TestMovedCopyGivesItsSnapshotAway: the only copy that has a snapshot's bytes is drained to another OST before it goes stale.
func TestMovedCopyGivesItsSnapshotAway(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, extra: twoDomains()})
	path, then := filepath.Join(c.mnt, "file"), pattern("then", 2<<20)
	c.lfs(t, "mirror", "create", "-N2", path)
	c.addOSS(t, 2)
	must(t, os.Remove(filepath.Join(c.mnt, "on2"))) // Its two copies would keep the drain from ending.
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.Write(then)
	must(t, errors.Join(err, f.Sync()))
	c.node(t, "oss1").signal(t, syscall.SIGSTOP)
	c.makeSnapshot(t, "without")
	c.atMDS(t, 0, "is drained", "drain", "OST0000", "--mount", c.mnt)
	c.node(t, "oss-new2").kill(t)
	c.node(t, "oss1").signal(t, syscall.SIGCONT)
	_, err = f.WriteAt(pattern("now", 1<<20), 0)
	must(t, errors.Join(err, f.Sync(), f.Close()))
	c.node(t, "oss-new2").again(t)
	c.awaitSettled(t)
	must(t, differ(readPastCache(t, inSnapshot(c.mnt, "without", "file")), then, 0))
}
