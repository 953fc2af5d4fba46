package suite

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/layout"
)

// firstStripeEnd is where the first component on OSTs ends in the default layout.
const firstStripeEnd = 20 << 20

// undoneResync is a file with a mirror on each of three OSTs, and the snapshot "s". Only OST0002 has the snapshot's bytes of the first stripe:
// OST0001 was absent from the cut, and OST0000 was out of sync at the cut and is rolled back to that time. OST0000 and OST0002 are down, and
// their copies of the first stripe are stale.
type undoneResync struct {
	*cluster
	path string
	file *os.File
	// then is what the snapshot has.
	then []byte
}

func newUndoneResync(t *testing.T) *undoneResync {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 3, servers: 3})
	x := &undoneResync{cluster: c, path: filepath.Join(c.mnt, "file"), then: pattern("then", firstStripeEnd+4096)}
	c.lfs(t, "mirror", "create", "-N3", x.path)
	var err error
	x.file, err = os.OpenFile(x.path, os.O_WRONLY, 0)
	must(t, err)
	t.Cleanup(func() { _ = x.file.Close() }) // Only a test that has failed leaves it open.
	x.write(t, x.then)
	x.write(t, pattern("before", firstStripeEnd))
	oss0, oss1 := c.node(t, "oss0"), c.node(t, "oss1")
	oss0.kill(t)
	x.write(t, x.then[:firstStripeEnd])
	c.mustLctl(t, []string{"mds"}, "set_param", "lod.*.rebuild_rate_mb=1", "lod.*.rebuild_threads=1") // So the cut falls into the resync.
	oss1.signal(t, syscall.SIGSTOP)
	c.node(t, "mds").said(t, `"OST is down: new files avoid it","ost":"strake-OST0001"`, 1)
	oss0.again(t)
	x.awaitCopyOnOST0(t, layout.Syncing)
	made := make(chan error, 1)
	go func() { // The snapshot appears only after the resynchronisation.
		_, err := c.lctlOf(t, []string{"mds"}, "snapshot_create", "-F", "strake", "-n", "s")
		made <- err
	}()
	must(t, poll(startTimeout, func() error {
		if !slices.ContainsFunc(c.undoFiles(), func(path string) bool { return strings.HasPrefix(path, oss0.data[0]) }) {
			return retry("OST0000 has saved nothing for the snapshot")
		}
		return nil
	}))
	image := snapshot(t, oss0, oss0.data[0])
	c.mustLctl(t, []string{"mds"}, "set_param", "lod.*.rebuild_rate_mb=0")
	must(t, <-made)
	x.awaitCopyOnOST0(t, layout.InSync)
	oss0.kill(t)
	c.node(t, "oss2").kill(t)
	putBack(t, image, oss0.data[0])
	oss1.signal(t, syscall.SIGCONT)
	oss1.said(t, "lacks its bytes of a snapshot", 1)
	_, err = x.file.WriteAt(pattern("now", 1<<20), 0) // An fsync would make the copies of the other stripes stale too.
	must(t, errors.Join(err, x.file.Close()))
	x.awaitCopyOnOST0(t, layout.Stale)
	return x
}

func (x *undoneResync) write(t *testing.T, data []byte) {
	t.Helper()
	_, err := x.file.WriteAt(data, 0)
	must(t, errors.Join(err, x.file.Sync()))
}

// awaitCopyOnOST0 waits for a state of the first stripe's copy.
func (x *undoneResync) awaitCopyOnOST0(t *testing.T, want layout.CopyState) {
	t.Helper()
	must(t, poll(startTimeout, func() error {
		l, err := layoutAt(x.path)
		if err != nil {
			return err
		}
		for _, c := range l.Components[1].Copies {
			if c.OST == 0 && c.State == want {
				return nil
			}
		}
		return retry("no copy on OST0000 is %v: %+v", want, l)
	}))
}

// TestRolledBackCopyIsNoWitness: a rollback gives a copy back the wrong bytes that it had in a snapshot. They never reach the other copies.
func TestRolledBackCopyIsNoWitness(t *testing.T) {
	t.Run("another copy is up", func(t *testing.T) {
		x := newUndoneResync(t)
		x.node(t, "oss0").again(t)
		x.verify(t)
	})
	t.Run("its other object is refused", func(t *testing.T) {
		x := newUndoneResync(t)
		x.node(t, "oss1").terminate(t)
		x.node(t, "oss0").again(t)
		x.awaitHealthText(t, "mds", "obdfilter.strake-OST0000.outdated=accept")
		x.node(t, "oss1").again(t)
		x.verify(t)
	})
}

// verify lets OST0000 be resynchronised while the snapshot's bytes are away, brings those back, and reads them.
func (x *undoneResync) verify(t *testing.T) {
	t.Helper()
	x.awaitCopyOnOST0(t, layout.InSync)
	x.node(t, "oss2").again(t)
	x.awaitSettled(t)
	must(t, differ(readPastCache(t, inSnapshot(x.mnt, "s", "file")), x.then, 0))
}
