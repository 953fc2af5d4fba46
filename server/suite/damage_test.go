package suite

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestRandomDamage flips bits, zeroes pages, and cuts and removes files of a stopped file system. Every read must then give the right bytes
// or EIO, the process must not end, check and scrub must find whatever a read meets, and after a repair all untouched files must be whole.
// The damaged data directory of a round that fails goes to STRAKE_SUITE_KEEP.
func TestRandomDamage(t *testing.T) {
	const lanes = 2
	base := seed(t)
	for lane := range uint64(lanes) {
		t.Run(fmt.Sprint(lane), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, layoutAll, clusterOptions{osts: 2, env: []string{"STRAKE_WAKEUP_LATENCY=off"}})
			d := &damageTest{cluster: c, data: c.base + "/data", tree: writeStoredTree(t, c, rand.New(rand.NewPCG(base, lane)))}
			must(t, c.stop())
			d.tree.findObjects(t, d.data)
			shell(t, c.base, "cp -a data whole")
			failures := 0
			for round := lane; round < size[uint64](12, 1000) && failures < 10; round += lanes {
				if !t.Run(fmt.Sprint(round), func(t *testing.T) { d.round(t, rand.New(rand.NewPCG(base, lanes+round))) }) {
					failures++
				}
			}
		})
	}
}

type damageTest struct {
	*cluster
	data string
	tree *storedTree
}

func (d *damageTest) round(t *testing.T, r *rand.Rand) {
	h := &harm{touched: map[*storedFile]bool{}, inObject: map[*storedFile]bool{}}
	for range []int{1, 1, 1, 2, 3}[r.IntN(5)] {
		h.inflict(t, r, d.data, d.tree)
	}
	t.Log(strings.Join(h.what, "; "))
	keep := os.Getenv("STRAKE_SUITE_KEEP")
	if keep != "" {
		shell(t, d.base, "rm -rf damaged; cp -a data damaged")
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("%s", d.nodes[0].lastRun())
		}
		if t.Failed() && keep != "" {
			run(t, d.base, "cp", "-aT", "damaged", filepath.Join(keep, strings.ReplaceAll(t.Name(), "/", "-")))
		}
		shell(t, d.base, "rm -rf data; cp -a whole data")
	}()

	report, err := d.inspect()
	if cmdStatus(err) > 1 {
		t.Fatalf("check: %v\n%s", err, report)
	}
	if met := d.serveDamaged(t, h); met != nil && err == nil {
		t.Errorf("check has found nothing, but: %v", met)
	}
	repair, err := d.inspect("--repair")
	if failed := cmdStatus(err) > 2 || !d.startOrRefuse(t); failed && h.mdtGone {
		return // A backup is the way out.
	} else if failed {
		t.Fatalf("no start after the repair: %v\n%s", err, repair)
	}
	d.verifyRepaired(t, h)
	if t.Failed() {
		t.Logf("check:\n%.3000s\ncheck --repair:\n%.3000s", report, repair)
	}
}

// startOrRefuse starts the file system, and reports whether all targets serve. If not, it must have said what to do.
func (d *damageTest) startOrRefuse(t *testing.T) bool {
	n := d.nodes[0]
	must(t, n.start())
	err := d.waitMounted()
	if err == nil {
		if !strings.Contains(d.mustLctl(t, []string{"all"}, "get_param", "process.targets"), " offline ") {
			return true
		}
		if !strings.Contains(string(n.lastRun()), "strake check") {
			t.Error("an OST is left out without naming strake check")
		}
		must(t, d.stop())
		return false
	}
	if said := string(n.lastRun()); d.alive() == nil || strings.Contains(said, "goroutine ") || !strings.Contains(said, "strake check") {
		t.Fatalf("neither a start nor a refusal that names strake check: %v", err)
	}
	n.cmd = nil
	return false
}

// serveDamaged runs the file system without a repair, and returns the first failure that a user has met.
func (d *damageTest) serveDamaged(t *testing.T, h *harm) (met error) {
	if !d.startOrRefuse(t) {
		return errors.New("the server refuses to start")
	}
	scrub, found := d.lctlOf(t, []string{"all"}, "scrub_start", "--reset", "--wait")
	listed := ""
	if len(h.inObject) > 0 {
		listed, _ = output("", d.toolBinary(t), "lfs", "find", d.mnt, "--damaged")
	}
	for _, f := range d.tree.files {
		err := f.verify(d.mnt + f.path)
		switch {
		case err == nil:
			continue
		case !errors.Is(err, unix.EIO):
			t.Error(err)
		case cmdStatus(found) != 1:
			t.Errorf("%v, but scrub said: %v\n%s", err, found, scrub)
		case h.inObject[f] && len(h.what) == 1 && !strings.Contains(listed, f.path+"\n"):
			t.Errorf("%v, but lfs find --damaged listed:\n%s", err, listed)
		}
		met = err
	}
	if err := os.WriteFile(d.mnt+"/new", make([]byte, 100_000), 0o644); err != nil && !errors.Is(err, unix.EIO) {
		t.Error(err)
	}
	must(t, d.stop()) // It fails if the process has ended by itself.
	return met
}

// verifyRepaired holds that untouched files are whole, at their paths unless a directory above them was touched, that the others are whole,
// gone or EIO, and that new files can be made.
func (d *damageTest) verifyRepaired(t *testing.T, h *harm) {
	paths := map[uint64]string{}
	_ = filepath.WalkDir(d.mnt, func(path string, e fs.DirEntry, err error) error {
		if err == nil {
			if info, err := e.Info(); err == nil {
				paths[info.Sys().(*syscall.Stat_t).Ino] = path
			}
		}
		return nil
	})
	moved := map[string]bool{}
	for _, f := range d.tree.files { // Directories come before what they hold.
		path, there := paths[f.ino]
		moved[f.path] = h.touched[f] || moved[filepath.Dir(f.path)]
		switch {
		case !moved[f.path] && path != d.mnt+f.path, !h.touched[f] && !there:
			t.Errorf("after the repair the untouched %s is at %q", f.path, path)
		case !there, f.mode.IsDir():
		default:
			if err := f.verify(path); err != nil && (!h.touched[f] || !errors.Is(err, unix.EIO)) {
				t.Errorf("after the repair: %s (touched: %v): %v", f.path, h.touched[f], err)
			}
		}
	}
	if err := os.WriteFile(d.mnt+"/after", make([]byte, 100_000), 0o644); err != nil {
		t.Errorf("after the repair: %v", err)
	}
}
