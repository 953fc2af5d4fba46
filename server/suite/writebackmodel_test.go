package suite

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// randomCall returns a system call, or a few on one open file, on the small tree below a root. Most calls meet what earlier ones have made.
func randomCall(rnd *rand.Rand) (what string, call func(root string) error) {
	name := func() string {
		return []string{"", "", "/a", "/b", "/a/b"}[rnd.IntN(5)] + "/" + string(rune('a'+rnd.IntN(6)))
	}
	a, b, n := name(), name(), rnd.IntN(1<<20)
	mode := []uint32{0o755, 0o700, 0o777, 0o644, 0o444, 0o2775, 0o1777, 0o755}[rnd.IntN(8)]
	data, key := bytes.Repeat([]byte{byte(n)}, []int{0, 1, 700, 4096, 9000, 40000}[rnd.IntN(6)]), fmt.Sprint("user.", n%3)
	write := func(flags int) func(string) error {
		return func(root string) error {
			fd, err := unix.Open(root+a, flags|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode&0o777)
			if err != nil {
				return err
			}
			for i := 0; i <= n%2 && err == nil; i++ {
				_, err = unix.Write(fd, data)
			}
			return cmp.Or(err, unix.Close(fd))
		}
	}
	calls := []struct {
		name   string
		weight int
		call   func(root string) error
	}{
		{"create", 8, write(unix.O_WRONLY | unix.O_EXCL)}, {"append", 3, write(unix.O_WRONLY | unix.O_APPEND)},
		{"overwrite", 3, write(unix.O_RDWR)}, {"rewrite", 1, write(unix.O_RDWR | unix.O_TRUNC)},
		{"mkdir", 6, func(root string) error { return unix.Mkdir(root+a, mode|0o700) }},
		{"symlink", 2, func(root string) error { return unix.Symlink("nowhere"+b, root+a) }},
		{"unlink", 6, func(root string) error { return unix.Unlink(root + a) }},
		{"rmdir", 3, func(root string) error { return unix.Rmdir(root + a) }},
		{"rename", 8, func(root string) error {
			return unix.Renameat2(unix.AT_FDCWD, root+a, unix.AT_FDCWD, root+b, []uint{0, 0, 0, unix.RENAME_NOREPLACE, unix.RENAME_EXCHANGE}[n%5])
		}},
		{"link", 1, func(root string) error { return unix.Link(root+a, root+b) }},
		{"chmod", 3, func(root string) error { return unix.Chmod(root+a, mode) }},
		{"chown", 2, func(root string) error { return unix.Lchown(root+a, limited+n%2, limited+n%3) }},
		{"utimes", 2, func(root string) error {
			return unix.Lutimes(root+a, []unix.Timeval{{Sec: int64(n)}, {Sec: int64(n) + 1}})
		}},
		{"truncate", 1, func(root string) error { return unix.Truncate(root+a, int64(len(data))) }},
		{"setxattr", 3, func(root string) error { return unix.Lsetxattr(root+a, key, data[:min(len(data), 400)], n/3%3) }},
		{"removexattr", 1, func(root string) error { return unix.Lremovexattr(root+a, key) }},
		{"read", 3, func(root string) error {
			got, err := os.ReadFile(root + a)
			return fmt.Errorf("%x, %v", crc32.ChecksumIEEE(got), errors.Unwrap(err))
		}},
	}
	for {
		if c := calls[rnd.IntN(len(calls))]; rnd.IntN(8) < c.weight {
			return fmt.Sprintf("%s %s %s %o %d %d", c.name, a, b, mode, len(data), n), c.call
		}
	}
}

// describeTree prints a tree's attributes. With exact it adds those that differ between file systems, and else the files' bytes.
func describeTree(t testing.TB, root string, exact bool) string {
	var out strings.Builder
	must(t, filepath.WalkDir(root, func(path string, e os.DirEntry, err error) error {
		var st unix.Stat_t
		if err = cmp.Or(err, unix.Lstat(path, &st)); err != nil {
			return err
		}
		fmt.Fprintf(&out, "\n%s %o %d:%d %d", path[len(root):], st.Mode, st.Uid, st.Gid, st.Nlink)
		for i, value := 0, make([]byte, 512); i < 3; i++ {
			if n, err := unix.Lgetxattr(path, fmt.Sprint("user.", i), value); err == nil {
				fmt.Fprintf(&out, " %d=%x", i, crc32.ChecksumIEEE(value[:n]))
			}
		}
		if exact {
			fmt.Fprint(&out, " ", st.Ino, st.Size, st.Blocks, st.Mtim, st.Ctim)
		} else if e.Type().IsRegular() {
			data, err := os.ReadFile(path)
			fmt.Fprint(&out, " ", len(data), crc32.ChecksumIEEE(data), min(st.Mtim.Sec, 1<<30), err)
		}
		return nil
	}))
	return out.String()
}

// TestWriteBackIsLikeALocalFileSystem: random calls end as on a local file system, and the other mount sees what this one has shown, to the
// nanosecond. In the last third the mount's root is squashed, so that the MDT checks every permission by itself.
func TestWriteBackIsLikeALocalFileSystem(t *testing.T) {
	for _, option := range []string{"writeback", "writeback=close"} {
		t.Run(option, func(t *testing.T) { newDeferringMounts(t, option).compareWithLocalFileSystem(t) })
	}
}

func (m *mounts) compareWithLocalFileSystem(t *testing.T) {
	rnd, local := rand.New(rand.NewPCG(seed(t), 0)), t.TempDir()
	must(t, errors.Join(os.Chmod(filepath.Dir(local), 0o755), os.Chmod(local, 0o777), os.Chmod(m.at[0], 0o777)))
	m.set(t, "client", "llite.*.writeback_max_inodes=64")
	rounds := size(30, 1500)
	for round := range rounds {
		dir, uid, squashed := fmt.Sprint("/", round), min(round*3/rounds, 1)*limited, round >= rounds*2/3 && m.tls
		if round == rounds*2/3 && m.tls {
			m.nodemap(t, "add lab", "modify --name lab --property trusted --value 1", "add_range --name lab --range client")
		}
		var trace []string
		as(t, uid, uid, nil, func() {
			for _, root := range []string{m.at[0], local} {
				must(t, errors.Join(os.MkdirAll(root+dir+"/a/b", 0o755), os.Mkdir(root+dir+"/b", 0o755)))
			}
			for range rnd.IntN(150) {
				what, call := randomCall(rnd)
				got, want := fmt.Sprint(call(m.at[0]+dir)), fmt.Sprint(call(local+dir))
				if trace = append(trace, what+": "+got); got != want {
					t.Fatalf("round %d:\n%s\nwant %s", round, strings.Join(trace, "\n"), want)
				}
			}
		})
		same := func(got, want string) {
			if got != want {
				t.Fatalf("round %d:\n%s\ngot:%s\nwant:%s", round, strings.Join(trace, "\n"), got, want)
			}
		}
		if rnd.IntN(2) == 0 && !squashed {
			same(describeTree(t, m.at[0]+dir, true), describeTree(t, m.at[1]+dir, true))
		}
		same(describeTree(t, m.at[1]+dir, false), describeTree(t, local+dir, false))
	}
	if n := m.number(t, "mds", "mdt.*.writeback_changes"); n < 5*rounds || m.logged("are lost") > 0 {
		t.Errorf("%d changes were deferred in %d rounds\n%s", n, rounds, m.complaints())
	}
}

// A killedWriter repeats four steps until its mount is gone: it writes a file, writes a temporary one, renames that over an older one, and removes
// the file of 50 turns before. Files alternate between two directories.
type killedWriter struct {
	dir string
	// large makes every third turn's files outgrow the MDT.
	large bool
	// begun is the number of steps that were begun, synced of those that an fsync has covered.
	begun, synced int
}

// step describes a step: a file is written with content, or renamed to a name, or else removed.
func (w *killedWriter) step(n int) (name, content, to string) {
	turn := n / 4
	content = strings.Repeat(fmt.Sprintln(turn), 1+turn%900)
	if w.large && turn%3 == 0 {
		content = strings.Repeat(fmt.Sprintln(turn), 40_000+turn%7*30_000)
	}
	switch {
	case n%4 == 1:
		return "0/new", content, ""
	case n%4 == 2:
		return "0/new", "", "1/current"
	case n%4 == 0:
		return fmt.Sprint(turn%2, "/", turn), content, ""
	case turn < 50:
		return fmt.Sprint("0/early", turn), content, ""
	}
	return fmt.Sprint(turn%2, "/", turn-50), "", ""
}

func (w *killedWriter) run(root string, syncs bool) (err error) {
	for dir := root + w.dir + "/"; err == nil; {
		name, content, to := w.step(w.begun)
		switch w.begun++; {
		case content != "":
			err = os.WriteFile(dir+name, []byte(content), 0o644)
		case to != "":
			err = unix.Rename(dir+name, dir+to)
		default:
			err = unix.Unlink(dir + name)
		}
		if syncs && err == nil && w.begun%700 == 0 {
			if _, err = output(dir, "sync", "0"); err == nil {
				w.synced = w.begun
			}
		}
	}
	return err
}

// check looks for a number of steps that explains what another mount finds. The file of the next step may exist without its last bytes.
func (w *killedWriter) check(t testing.TB, root string) (empty int) {
	found, model := map[string]string{}, map[string]string{}
	paths, err := filepath.Glob(root + w.dir + "/*/*")
	must(t, err)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		must(t, err)
		found[path[len(root+w.dir)+1:]] = string(data)
	}
	for n := 0; n <= w.begun; n++ {
		name, content, to := w.step(n)
		if n >= w.synced && maps.Equal(model, found) {
			return 0
		}
		if to != "" {
			model[to] = model[name]
		}
		if delete(model, name); content != "" {
			model[name] = ""
			if w.large && strings.HasPrefix(content, found[name]) {
				model[name] = found[name]
			}
			if n >= w.synced && maps.Equal(model, found) {
				return 1
			}
			model[name] = content
		}
	}
	t.Fatalf("%s: no prefix of %d to %d steps leaves %v", w.dir, w.synced, w.begun, slices.Sorted(maps.Keys(found)))
	return 0
}

// TestKilledWriteBackMountLosesASuffix: the cluster's own check at its end finds nothing either.
func TestKilledWriteBackMountLosesASuffix(t *testing.T) {
	m, rnd := newWriteBackMounts(t), rand.New(rand.NewPCG(seed(t), 0))
	steps, empty := 0, [2]int{}
	for kill := range size(3, 100) {
		var running sync.WaitGroup
		var isKilled atomic.Bool
		writers, uuid := make([]killedWriter, 3), m.uuid(t, "mds", 0)
		for i := range writers {
			w := &writers[i]
			w.dir, w.large = fmt.Sprint("/", kill, "-", i), i == 0 && kill%3 != 1
			must(t, errors.Join(os.MkdirAll(m.at[0]+w.dir+"/0", 0o755), os.Mkdir(m.at[0]+w.dir+"/1", 0o755)))
		}
		for i := range writers {
			running.Go(func() {
				// The kill may cause any error. It is EIO if the kernel was copying the request to the client (fuse_dev_do_read).
				if err := writers[i].run(m.at[0], kill%2 == 1); !isKilled.Load() {
					t.Errorf("before the kill: %v", err)
				}
			})
		}
		time.Sleep(time.Duration(50+rnd.IntN(800)) * time.Millisecond)
		isKilled.Store(true)
		m.killClient(t, 0)
		if running.Wait(); kill > 0 { // The first time the recall evicts it.
			m.mustLctl(t, []string{"mds"}, "evict_client", "strake-MDT0000", uuid)
		}
		for i := range writers {
			empty[kill%2] += writers[i].check(t, m.at[1])
			steps += writers[i].begun
		}
		m.startClient(t, 0)
	}
	t.Logf("%d steps; files without their bytes: %d, and %d beside tasks that call fsync", steps, empty[0], empty[1])
}
