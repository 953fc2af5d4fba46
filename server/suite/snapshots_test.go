package suite

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/internal/snapshots"
)

// twoDomains puts the OSSs of layoutProcesses into two failure domains, and gives files two copies.
func twoDomains() map[string]string {
	return map[string]string{"mds": "--copies 2", "oss0": "--failure-domain a", "oss1": "--failure-domain b"}
}

func (c *cluster) makeSnapshot(t testing.TB, name string) {
	t.Helper()
	c.mustLctl(t, []string{"mds"}, "snapshot_create", "-F", "strake", "-n", name)
}

func (c *cluster) destroySnapshot(t testing.TB, name string) {
	t.Helper()
	c.mustLctl(t, []string{"mds"}, "snapshot_destroy", "-F", "strake", "-n", name)
}

func (c *cluster) snapshotStatus(t testing.TB, node string) (st snapshots.Status) {
	t.Helper()
	must(t, json.Unmarshal([]byte(c.mustLctl(t, []string{node}, "snapshot_list", "--json")), &st))
	return st
}

func inSnapshot(mnt, name string, path ...string) string {
	return filepath.Join(append([]string{mnt, ".snapshots", name}, path...)...)
}

// hashTree describes all that a snapshot must keep of a tree. It reads past the page cache.
func hashTree(root string) (string, error) {
	var out strings.Builder
	err := filepath.WalkDir(root, func(path string, e os.DirEntry, err error) error {
		var st unix.Stat_t
		if err = cmp.Or(err, unix.Lstat(path, &st)); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		fmt.Fprintf(&out, "%s %o %d:%d links %d", path[len(root):], st.Mode, st.Uid, st.Gid, st.Nlink)
		value := make([]byte, 1<<16)
		if n, err := unix.Lgetxattr(path, "user.note", value); err == nil {
			fmt.Fprintf(&out, " note %.6x", sha256.Sum256(value[:n]))
		}
		if target, err := os.Readlink(path); err == nil {
			fmt.Fprint(&out, " -> ", target)
		}
		if e.Type().IsRegular() {
			sum, err := hashFile(path)
			if err != nil {
				return err
			}
			fmt.Fprintf(&out, " size %d mtime %d.%09d %.8x", st.Size, st.Mtim.Sec, st.Mtim.Nsec, sum)
		}
		out.WriteByte('\n')
		return nil
	})
	return out.String(), err
}

func hashFile(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, struct{ io.Reader }{bufio.NewReaderSize(f, 1<<20)})
	return h.Sum(nil), err
}

// past is what some snapshots must hold, by their names.
type past map[string]string

// add notes what a new snapshot holds.
func (p past) add(t testing.TB, mnt, name string) {
	t.Helper()
	var err error
	p[name], err = hashTree(inSnapshot(mnt, name))
	must(t, err)
}

func (p past) check(mnt string) error {
	for _, name := range slices.Sorted(maps.Keys(p)) {
		got, err := hashTree(inSnapshot(mnt, name))
		if err != nil {
			return err
		}
		if got != p[name] {
			return fmt.Errorf("the snapshot %s has changed from\n%sto\n%s", name, p[name], got)
		}
	}
	return nil
}

func (p past) verify(t testing.TB, mnt, when string) {
	t.Helper()
	within(t, tortureStall, "reading the snapshots "+when, func() error { return p.check(mnt) })
}

// changer makes random changes to a few files, of all kinds that a snapshot has to survive.
type changer struct {
	*cluster
	t   *testing.T
	rng *rand.Rand
}

func (c changer) path() string {
	return filepath.Join(c.mnt, []string{"striped", "plain", "plain/deep"}[c.rng.IntN(3)], strconv.Itoa(c.rng.IntN(4)))
}

func (c changer) prepare() {
	must(c.t, os.MkdirAll(filepath.Join(c.mnt, "plain/deep"), 0o755))
	must(c.t, os.Mkdir(filepath.Join(c.mnt, "striped"), 0o755))
	c.lfs(c.t, "setstripe", "-c", "2", "-S", "64K", filepath.Join(c.mnt, "striped"))
}

func (c changer) change(count int) {
	for range count {
		if err := c.changeOne(); err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, os.ErrExist) {
			c.t.Fatal(err)
		}
	}
}

func (c changer) changeOne() error {
	path := c.path()
	switch c.rng.IntN(16) {
	case 0:
		return os.Remove(path)
	case 1:
		return os.Rename(path, c.path())
	case 2:
		return os.Link(path, c.path())
	case 3:
		return os.Chmod(path, 0o600|os.FileMode(c.rng.IntN(0o100)))
	case 4:
		return unix.Setxattr(path, "user.note", randomBytes(c.rng, 1+c.rng.IntN(5000)), 0)
	case 5:
		if _, err := os.Stat(path); err == nil {
			c.lfs(c.t, "migrate", "-c", strconv.Itoa(1+c.rng.IntN(2)), "-S", "128K", path)
		}
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	off, length := c.rng.Int64N(5<<20)>>c.rng.IntN(8), 1+c.rng.IntN(2<<20)>>c.rng.IntN(12)
	switch c.rng.IntN(6) {
	case 0:
		err = f.Truncate(off)
	case 1:
		err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, int64(length))
	default:
		_, err = f.WriteAt(randomBytes(c.rng, length), off)
	}
	return errors.Join(err, f.Close())
}

// history makes snapshots between changes, and destroys some. Each must equal the live tree of its time.
func (c changer) history(p past, prefix string, rounds int) {
	for i := range rounds {
		c.change(25)
		name := fmt.Sprint(prefix, i)
		c.makeSnapshot(c.t, name)
		var err error
		p[name], err = hashTree(c.mnt)
		must(c.t, err)
		if names := slices.Sorted(maps.Keys(p)); i%3 == 2 {
			gone := names[c.rng.IntN(len(names))]
			c.destroySnapshot(c.t, gone)
			delete(p, gone)
		}
	}
	c.change(25)
}

// awaitNoHistory destroys all snapshots, and waits until they hold no space.
func (c *cluster) awaitNoHistory(t testing.TB, node string) {
	t.Helper()
	for _, s := range c.snapshotStatus(t, node).Snapshots {
		c.mustLctl(t, []string{node}, "snapshot_destroy", "-n", s.Name)
	}
	must(t, poll(tortureStall, func() error {
		if st := c.snapshotStatus(t, node); st.Bytes+st.Freeing > 0 {
			time.Sleep(100 * time.Millisecond)
			return retry("destroyed snapshots hold %d bytes", st.Bytes+st.Freeing)
		}
		if files := c.undoFiles(); len(files) > 0 {
			return retry("undo files are left: %v", files)
		}
		return nil
	}))
}

// undoFiles are those of all OSTs whose servers run.
func (c *cluster) undoFiles() (files []string) {
	for _, n := range c.nodes {
		for _, dir := range n.data {
			found, _ := filepath.Glob(dir + "/O/128/*/*")
			if n.cmd != nil {
				files = append(files, found...)
			}
		}
	}
	return files
}

// TestSnapshotsKeepThePast: through random changes, the removal of other snapshots, kills, and a drain of every OST.
func TestSnapshotsKeepThePast(t *testing.T) {
	for name, extra := range map[string]map[string]string{"one copy": nil, "two copies": twoDomains()} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, layoutProcesses, clusterOptions{osts: 4, extra: extra})
			w, p := changer{cluster: c, t: t, rng: rand.New(rand.NewPCG(seed(t), 0))}, past{}
			w.prepare()
			w.history(p, "a", size(5, 40))
			p.verify(t, c.mnt, "after changes")

			c.killServers(t, "mds", "oss0", "oss1")
			must(t, c.startServers("mds", "oss0", "oss1"))
			w.change(25)
			p.verify(t, c.mnt, "after a kill of all servers")

			for ost := range 4 {
				target := fmt.Sprintf("strake-OST%04d", ost)
				c.mustLctl(t, []string{"mds"}, "drain", target, "--mount", c.mnt)
				c.mustLctl(t, []string{"mds"}, "undrain", target)
				w.history(p, fmt.Sprint("drained", ost, "-"), size(1, 6))
				p.verify(t, c.mnt, "after the drain of "+target)
			}

			c.awaitNoHistory(t, "mds")
			shell(t, c.mnt, "rm -r plain striped")
			must(t, poll(startTimeout, func() error {
				if n := c.objectFiles(t); n > 0 {
					return retry("%d objects with data are left", n)
				}
				return nil
			}))
		})
	}
}

// numberedFiles has two mounts take turns in syncing the next numbered file.
type numberedFiles struct {
	at   []string
	next int
}

const numberedBytes = 70 << 10 // A file's end lies on an OST.

func (n *numberedFiles) step() error {
	dir := filepath.Join(n.at[n.next%2], "numbered")
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = writeAndSync(filepath.Join(dir, strconv.Itoa(n.next)), pattern(strconv.Itoa(n.next), numberedBytes))
	}
	if err == nil && n.next >= numberedKept {
		err = os.Remove(filepath.Join(dir, strconv.Itoa(n.next-numberedKept)))
	}
	n.next++
	return err
}

// numberedKept is how many of the files stay.
const numberedKept = 12

// checkNumbered checks that a snapshot has a row of files without a gap, all whole but for the last, up to least at least.
func checkNumbered(root string, least int) error {
	entries, err := os.ReadDir(filepath.Join(root, "numbered"))
	if err != nil {
		return err
	}
	var numbers []int
	for _, e := range entries {
		number, _ := strconv.Atoi(e.Name())
		numbers = append(numbers, number)
	}
	slices.Sort(numbers)
	if len(numbers) == 0 || numbers[len(numbers)-1] < least || numbers[len(numbers)-1]-numbers[0] != len(numbers)-1 {
		return fmt.Errorf("%s has the files %v: a gap, or fewer than up to %d", root, numbers, least)
	}
	for i, number := range numbers {
		got, err := os.ReadFile(filepath.Join(root, "numbered", strconv.Itoa(number)))
		if err == nil && (i < len(numbers)-1 || number <= least) {
			err = differ(got, pattern(strconv.Itoa(number), numberedBytes), 0)
		}
		if err != nil {
			return fmt.Errorf("%s: file %d of %v: %w", root, number, numbers, err)
		}
	}
	return nil
}

// TestSnapshotsOfRunningWriters: no gap among synced files, and a file that stays open is the same on each of its copies.
func TestSnapshotsOfRunningWriters(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: 2, extra: twoDomains()})
	var over atomic.Bool
	var synced atomic.Int64
	files := &numberedFiles{at: c.dirs()}
	must(t, files.step())
	open, err := os.Create(filepath.Join(c.mnt, "open"))
	must(t, err)
	errs := make(chan error, 2)
	go func() {
		var err error
		for err == nil && !over.Load() {
			if err = files.step(); err == nil {
				synced.Store(int64(files.next - 1))
			}
		}
		errs <- err
	}()
	go func() {
		var err error
		rng := rand.New(rand.NewPCG(seed(t), 1))
		for err == nil && !over.Load() {
			_, err = open.WriteAt(randomBytes(rng, 1+rng.IntN(300<<10)), rng.Int64N(12<<20))
			time.Sleep(time.Millisecond)
		}
		errs <- errors.Join(err, open.Close())
	}()
	p := past{}
	for i := range size(6, 100) {
		name, least := strconv.Itoa(i), int(synced.Load())
		c.makeSnapshot(t, name)
		must(t, checkNumbered(inSnapshot(c.dirs()[1], name), least))
		p.add(t, c.dirs()[1], name)
	}
	over.Store(true)
	must(t, errors.Join(<-errs, <-errs))
	c.lfs(t, "sync", c.mnt)
	for _, oss := range []string{"oss0", "oss1"} {
		c.node(t, oss).terminate(t)
		p.verify(t, c.dirs()[1], "without "+oss)
		c.node(t, oss).again(t)
	}
}

// TestSnapshotRetainsOnlyWhatChanges: making one copies nothing, and an overwrite keeps its blocks and holes.
func TestSnapshotRetainsOnlyWhatChanges(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2})
	path := filepath.Join(c.mnt, "large")
	c.setstripe(t, path, 1, "1M")
	total := size(64, 1024)
	shell(t, c.mnt, fmt.Sprintf("head -c %dM /dev/urandom > large && fallocate -p -o 8M -l 4M large && sync large", total))
	c.makeSnapshot(t, "before")
	if files := c.undoFiles(); len(files) > 0 {
		t.Errorf("a new snapshot has copied %v", files)
	}
	shell(t, c.mnt, "for at in 5000 2100; do dd if=/dev/urandom of=large bs=4K count=1 seek=$at conv=notrunc,fsync status=none; done")
	var st unix.Stat_t
	files := c.undoFiles()
	if len(files) != 1 || unix.Stat(files[0], &st) != nil || st.Blocks*512 >= 64<<10 {
		t.Errorf("an overwrite of 4 KiB retains %d bytes in %v", st.Blocks*512, files)
	}
	if held := c.snapshotStatus(t, "mds").Snapshots[0].Bytes; held < 4096 || held >= 64<<10 {
		t.Errorf("the snapshot is listed with %d bytes", held)
	}

	must(t, os.Truncate(path, 1<<20))
	f, err := os.Open(inSnapshot(c.mnt, "before", "large"))
	must(t, err)
	defer f.Close()
	hole, holeErr := f.Seek(0, unix.SEEK_HOLE)
	data, dataErr := f.Seek(8<<20, unix.SEEK_DATA)
	end, endErr := f.Seek(12<<20, unix.SEEK_HOLE)
	if err := errors.Join(holeErr, dataErr, endErr); err != nil || hole != 8<<20 || data != 12<<20 || end != int64(total)<<20 {
		t.Errorf("the snapshot has a hole from %d to %d, and ends at %d: %v", hole, data, end, err)
	}
}
