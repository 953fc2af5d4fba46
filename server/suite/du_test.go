package suite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// space is blocks of 512 bytes by "uid 1000" or "gid 1000"; nothing that is zero.
type space map[string]int64

func spaceName(kind string, id uint32) string { return fmt.Sprintf("%s %d", kind, id) }

func (s space) add(kind string, id uint32, blocks int64) {
	name := spaceName(kind, id)
	if s[name] += blocks; s[name] == 0 {
		delete(s, name)
	}
}

// charged reads from the running targets what ids are charged.
func (c *cluster) charged(ctx context.Context) (space, error) {
	sum := space{}
	err := c.eachUsage(ctx, "mds", "strake-MDT0000", func(k, v []byte) error {
		owner, u, err := quota.ParseUsage(k, v)
		sum.add("uid", owner.UID, u.Bytes/512)
		sum.add("gid", owner.GID, u.Bytes/512)
		return err
	})
	for i := 0; i < c.osts && err == nil; i++ {
		err = c.eachUsage(ctx, fmt.Sprintf("oss%d", c.owner(i)), fmt.Sprintf("strake-OST%04x", i), func(k, v []byte) error {
			kind, id, blocks, _, err := ost.DecodeUsage(k, v)
			if kind != "project" {
				sum.add(kind, id, blocks)
			}
			return err
		})
	}
	return sum, err
}

// eachUsage calls fn for the records of a target's table of usage.
func (c *cluster) eachUsage(ctx context.Context, server, name string, fn func(k, v []byte) error) error {
	n := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == server })]
	im, err := rpc.NewImport(rpc.ImportOptions{
		Transport: rpc.NewTCP(), Addresses: []string{n.args[slices.Index(n.args, "--listen")+1]}, FSName: "strake",
		Target: name, UUID: [16]byte{0: 7}, Peer: "suite", Kind: rpc.KindTool,
	})
	if err != nil {
		return err
	}
	var bad error
	if err = im.Connect(ctx); err == nil {
		r := &target.RemoteRecords{Import: im, Specs: []store.Spec{{Name: "usage"}}}
		err = r.Scan(ctx, 0, nil, func(k, v []byte) bool { bad = fn(k, v); return bad == nil })
	}
	return errors.Join(err, bad, im.Close(ctx))
}

// taken sums st_blocks below dir, of each inode once, and of open files without a name.
func taken(dir string, open []*os.File) (space, error) {
	sum, seen := space{}, map[uint64]bool{}
	add := func(st *unix.Stat_t) {
		if !seen[st.Ino] {
			seen[st.Ino] = true
			sum.add("uid", st.Uid, st.Blocks)
			sum.add("gid", st.Gid, st.Blocks)
		}
	}
	var st unix.Stat_t
	for _, f := range open {
		if err := unix.Fstat(int(f.Fd()), &st); err != nil {
			return nil, err
		}
		add(&st)
	}
	return sum, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = unix.Lstat(path, &st)
		}
		add(&st)
		return err
	})
}

// spaceTest changes files of one cluster through its mounts.
type spaceTest struct {
	*cluster
	t      *testing.T
	rnd    *rand.Rand
	mounts []string
	open   []*os.File // without a name
}

// same waits until what the files take, on every mount, is what the OSTs charge. Changes of owner, destroys and the last reports
// of closed files travel by themselves; data is synced.
func (s *spaceTest) same(when string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	err := poll(40*time.Second, func() error {
		for _, m := range s.mounts {
			d, err := os.Open(m)
			if err != nil {
				return err
			}
			err = unix.Syncfs(int(d.Fd()))
			if err = errors.Join(err, d.Close()); err != nil {
				return err
			}
		}
		want, err := s.charged(ctx)
		if err != nil {
			return err
		}
		for i, m := range s.mounts {
			got, err := taken(m, s.open)
			if err != nil {
				return err
			}
			if !maps.Equal(got, want) {
				return retry("mount %d: the files take %v, the OSTs charge %v", i, got, want)
			}
		}
		return nil
	})
	if err != nil {
		s.t.Fatalf("%s: %v", when, err)
	}
}

// change does something to a file's space.
func (s *spaceTest) change(f *os.File) error {
	fd, off, n := int(f.Fd()), s.rnd.Int64N(1<<20), 1+s.rnd.Int64N(100<<10)
	if s.rnd.IntN(2) == 0 {
		off, n = off&^4095, n&^4095+4096
	}
	switch s.rnd.IntN(10) {
	case 0:
		return unix.Ftruncate(fd, off)
	case 1:
		return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	case 2:
		return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, off, n)
	case 3:
		return unix.Fallocate(fd, 0, off, n)
	case 4:
		return unix.Fchown(fd, 1000+s.rnd.IntN(3), 2000+s.rnd.IntN(2))
	case 5:
		return unix.Fsync(fd)
	}
	_, err := unix.Pwrite(fd, make([]byte, n), off)
	return err
}

// TestDuIsWhatIsCharged: for every id, st_blocks of its files add up to what the OSTs charge it, whatever has been done to them from two
// mounts, while files without a name are open, after they are closed, and after an OSS was killed.
func TestDuIsWhatIsCharged(t *testing.T) {
	s := seed(t)
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 4, clients: 2, insecure: true})
	c.real(t)
	w := &spaceTest{cluster: c, t: t, rnd: rand.New(rand.NewPCG(s, 0)), mounts: []string{c.mnt, c.mnt + "1"}}
	must(t, os.Symlink("f0", filepath.Join(c.mnt, "symlink")))
	must(t, os.Mkdir(filepath.Join(c.mnt, "folder"), 0o755))
	name := func(mount, i int) string { return filepath.Join(w.mounts[mount], "folder", fmt.Sprintf("f%d", i)) }
	const files = 24
	for i := range files {
		if i%3 > 0 {
			if i%2 == 1 { // These begin on the MDT.
				must(t, touch(name(0, i)))
			} else {
				c.setstripe(t, name(0, i), i%3*2, "64k")
			}
		}
	}
	for round := range 3 {
		for i := range files {
			// Each is changed by one mount, and every third by both at once.
			var list []*os.File
			for m := range w.mounts {
				if i%3 == 0 || (i+round)%2 == m {
					f, err := os.OpenFile(name(m, i), os.O_RDWR|os.O_CREATE, 0o666)
					must(t, err)
					list = append(list, f)
				}
			}
			for range 8 {
				must(t, w.change(list[w.rnd.IntN(len(list))]))
			}
			for _, f := range list {
				must(t, f.Close())
			}
		}
		w.same(fmt.Sprintf("round %d", round))
	}
	for i := range files / 4 {
		must(t, os.Link(name(0, i), name(0, i)+"-linked"))
		f, err := os.OpenFile(name(0, files-1-i), os.O_RDWR, 0)
		must(t, err)
		must(t, os.Remove(f.Name()))
		must(t, w.change(f))
		w.open = append(w.open, f)
	}
	w.mounts = w.mounts[:1] // the other one cannot see their blocks
	w.same("with open files that have no name")
	for _, f := range w.open {
		must(t, f.Close())
	}
	w.open, w.mounts = nil, []string{c.mnt, c.mnt + "1"}
	w.same("after their close")
	oss := c.node(t, "oss0")
	oss.kill(t)
	oss.again(t)
	w.same("after a crash")
}
