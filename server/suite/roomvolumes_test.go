package suite

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// roomVolumes is the torture's application that has the CSI driver make a volume, fills that with lfs copy, and has it deleted.
type roomVolumes struct {
	*roomLoad
	driver *csiDriver
	// trees are two local versions of one tree.
	trees [2]string
	// rounds counts the volumes that were filled and deleted.
	rounds atomic.Int64
}

// newRoomVolumes starts the driver on the default mount. It is no node of the cluster, whose nodes each have a network namespace.
func newRoomVolumes(t *testing.T, l *roomLoad) *roomVolumes {
	need(t, "rsync", "setfacl", "setfattr")
	d := &csiDriver{root: filepath.Join(l.at[0], "volumes"), socket: filepath.Join(l.base, "csi.sock")}
	must(t, os.Mkdir(d.root, 0o700))
	l.lfs(t, "project", "-C", "-d", d.root)
	d.process = newNode("csi", l.base, l.toolBinary(t), "csi", "serve", "--root", d.root, "--socket", d.socket)
	t.Cleanup(func() {
		if d.process.cmd != nil { // The test has not come to finish.
			d.process.kill(t)
			t.Logf("the CSI driver:\n%s", d.process.lastRun())
		}
	})
	d.start(t)
	dir := t.TempDir()
	shell(t, dir, `mkdir -p first/a/b first/gone; cd first
		seq 10 >small; seq 30000 >a/large; seq 20 >gone/f; ln small a/b/link; ln -s small symlink
		seq 100 | dd of=sparse bs=1M seek=1 status=none
		chown 12:34 a/large; setfattr -n user.a -v 1 small a; setfacl -m u:56:r sparse
		cp -a . ../second; cd ../second
		rm -r gone; seq 5 >gone; seq 40000 >a/large; seq 11 >>small; chmod 700 a/b`)
	return &roomVolumes{roomLoad: l, driver: d, trees: [2]string{dir + "/first", dir + "/second"}}
}

// run goes through volumes until over.
func (v *roomVolumes) run(over *atomic.Bool) {
	for !over.Load() {
		if err := v.useVolume(int(v.rounds.Load())); err != nil {
			v.fail(fmt.Errorf("volumes: %w", err))
			return
		}
		v.rounds.Add(1)
		time.Sleep(size(3*time.Second, time.Second))
	}
}

func (v *roomVolumes) useVolume(round int) error {
	id := fmt.Sprint("volume", round)
	if err := v.driver.create(v.t, id, 1<<30); err != nil {
		return err
	}
	if err := v.driver.expand(v.t, id, 2<<30); err != nil {
		return err
	}
	for i, tree := range v.trees {
		if err := v.copyAndCompare(tree, filepath.Join("volumes", id, "tree"), (round+i)%2); err != nil {
			return err
		}
	}
	return v.driver.delete(v.t, id)
}

// copyAndCompare copies a tree through one mount, and compares it on the other.
func (v *roomVolumes) copyAndCompare(tree, destination string, mount int) error {
	if out, err := output(v.at[mount], v.toolBinary(v.t), "lfs", "copy", "--delete", tree, destination); err != nil {
		return fmt.Errorf("lfs copy on %s: %w: %s", v.at[mount], err, out)
	}
	out, err := output(v.at[1-mount], "rsync", "-naHAXci", "--delete", "--modify-window=-1", tree+"/", destination)
	if err != nil {
		return fmt.Errorf("rsync: %w: %s", err, out)
	}
	if out != "" {
		return fmt.Errorf("%s, copied on %s, differs from %s:\n%s", destination, v.at[mount], tree, out)
	}
	return nil
}

// finish waits until all volumes are purged with their limits, and stops the driver. Precondition: run has returned.
func (v *roomVolumes) finish() {
	v.t.Logf("%d volumes were filled and deleted", v.rounds.Load())
	v.driver.awaitOnly(v.t)
	wantLimitedProjects(v.t, v.mnt, 1) // That of the whole file system stays.
	if log := string(v.driver.process.lastRun()); strings.Contains(log, "not purged") {
		v.t.Errorf("a purge has failed:\n%s", log)
	}
	v.driver.process.terminate(v.t)
}
