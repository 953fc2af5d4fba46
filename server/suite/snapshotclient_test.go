package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/snapshots"
	"golang.org/x/sys/unix"
)

// snapshotMount is a mount whose directory d is in the snapshot "one".
type snapshotMount struct {
	*cluster
	// old is d in that snapshot.
	old string
}

func TestSnapshotsOnAMount(t *testing.T) {
	for name, options := range map[string]string{"default": "strictatime", "writeback": "writeback"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, mount: options})
			c.script(t, `mkdir -p d/a/b/c/e/f/g d/empty; cd d; echo small >small; ln -s small link; setfattr -n user.k -v v small
				lfs setstripe -c 2 -S 64K big; seq 100000 >big; truncate -s 8M sparse; echo end >>sparse; echo deep >a/b/c/e/f/g/file
				test ! -e .snapshots; test ! -e empty/.snapshots; test ! -e ../.snapshots`)
			c.makeSnapshot(t, "one")
			m := snapshotMount{cluster: c, old: inSnapshot(c.mnt+"/d", "one")}
			t.Run("found", m.isFoundEverywhere)
			t.Run("changes", m.refusesChanges)
			t.Run("reads", m.servesReads)
			t.Run("paths", m.keepsPathsApart)
			t.Run("mounted", m.isMounted)
			t.Run("destroyed", m.endsWithTheSnapshot)
		})
	}
}

func (m snapshotMount) isFoundEverywhere(t *testing.T) {
	wantOutput(t, m.mnt, "echo .snapshots/* d/.snapshots/* d/empty/.snapshots/*; ls -A d/empty",
		".snapshots/one d/.snapshots/one d/empty/.snapshots/one")
	wantOutput(t, m.mnt, "mkdir -p new/sub; ls -A new/sub/.snapshots; ls -A new/.snapshots; ls -A new; rm -r new", "sub")
}

func (m snapshotMount) refusesChanges(t *testing.T) {
	m.script(t, "mkdir -p live/dir; echo x >live/file")
	live := m.mnt + "/live"
	open := func(path string, flags int) error {
		fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
		if err == nil {
			unix.Close(fd)
		}
		return err
	}
	for _, old := range []string{m.old, inSnapshot(m.mnt, "one", "d")} {
		before := readFacts(t, old)
		file, list := old+"/big", m.mnt+"/d/.snapshots"
		for name, err := range map[string]error{
			"open for writing":   open(file, unix.O_WRONLY),
			"O_TRUNC":            open(file, unix.O_RDONLY|unix.O_TRUNC),
			"O_TMPFILE":          open(old, unix.O_RDWR|unix.O_TMPFILE),
			"create":             open(old+"/new", unix.O_WRONLY|unix.O_CREAT),
			"truncate":           unix.Truncate(file, 1),
			"chmod":              unix.Chmod(file, 0o600),
			"chown":              unix.Chown(old, 1, 1),
			"utimes":             os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)),
			"setxattr":           unix.Setxattr(file, "user.k", []byte("w"), 0),
			"removexattr":        unix.Removexattr(old+"/small", "user.k"),
			"mkdir":              unix.Mkdir(old+"/new", 0o755),
			"symlink":            unix.Symlink("x", old+"/new"),
			"unlink":             unix.Unlink(file),
			"rmdir":              unix.Rmdir(old + "/empty"),
			"rename in":          unix.Rename(live+"/file", old+"/new"),
			"rename out":         unix.Rename(file, live+"/new"),
			"link in":            unix.Link(live+"/file", old+"/new"),
			"link out":           unix.Link(file, live+"/new"),
			"mkdir a snapshot":   unix.Mkdir(list+"/two", 0o755),
			"rmdir a snapshot":   unix.Rmdir(list + "/one"),
			"rmdir .snapshots":   unix.Rmdir(list),
			"rename .snapshots":  unix.Rename(list, live+"/new"),
			"replace .snapshots": unix.Rename(live+"/dir", live+"/.snapshots"),
			"chmod .snapshots":   unix.Chmod(list, 0o777),
		} {
			is(t, name, err, unix.EROFS)
		}
		is(t, "unlink .snapshots", unix.Unlink(list), unix.EISDIR)
		is(t, "mkdir .snapshots", unix.Mkdir(list, 0o755), unix.EEXIST)
		lfs := m.toolBinary(t) + " lfs "
		for _, command := range []string{
			lfs + "setstripe -c 1 new", lfs + "setstripe -c 1 empty", lfs + "migrate -c 1 big", lfs + "mirror extend -N big",
			lfs + "project -p 1 big", lfs + "swap_layouts " + live + "/file big", "fallocate -l 1M big", "chattr +i big",
		} {
			if out, err := output(old, strings.Fields(command)...); err == nil || !strings.Contains(strings.ToLower(out), "read-only") {
				t.Errorf("%s: %v: %s", command, err, out)
			}
		}
		sameFacts(t, "after refused changes", readFacts(t, old), before)
	}
	wantOutput(t, live, "ls -A; cat file", "dir\nfile\nx")
}

func (m snapshotMount) servesReads(t *testing.T) {
	m.script(t, "echo new | tee d/big d/small >d/sparse; lfs sync .")
	const times = "stat -c '%n %x' . a big small link"
	before := shell(t, m.old, times)
	wantOutput(t, m.old, "seq 100000 | cmp - big; cat link; ls a; flock big sync big . ..; getfattr --only-values -n user.k small", "small\nb\nv")
	m.lfs(t, "sync", m.mnt)
	if after := shell(t, m.old, times); after != before {
		t.Errorf("reading has moved access times from\n%s to\n%s", before, after)
	}
	f, err := os.Open(m.old + "/sparse")
	must(t, err)
	defer f.Close()
	if at, err := f.Seek(0, unix.SEEK_DATA); err != nil || at == 0 || at > 8<<20 {
		t.Errorf("SEEK_DATA: %d, %v", at, err)
	}
	if at, err := f.Seek(0, unix.SEEK_HOLE); err != nil || at != 0 {
		t.Errorf("SEEK_HOLE: %d, %v", at, err)
	}
	mapped, err := unix.Mmap(int(f.Fd()), 8<<20, 4, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	if !bytes.Equal(mapped, []byte("end\n")) {
		t.Errorf("mapped: %q", mapped)
	}
	must(t, unix.Munmap(mapped))
	must(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
	wantOutput(t, m.dirs()[1], "flock -n d/sparse echo live; flock -n .snapshots/one/d/sparse true || echo locked", "live\nlocked")
	got := m.script(t, `cd d/.snapshots/one; lfs getstripe -c big; lfs find . -type f -size +7M; lfs find . -name file
		lfs fid2path ../../.. "$(lfs path2fid big)" | sed 's/.*[.]snap/.snap/'`)
	if want := "2\n./sparse\n./a/b/c/e/f/g/file\n.snapshots/one/d/big\n"; got != want {
		t.Errorf("lfs prints %q, want %q", got, want)
	}
}

// keepsPathsApart uses one directory of the snapshot through several .snapshots.
func (m snapshotMount) keepsPathsApart(t *testing.T) {
	paths := []string{inSnapshot(m.mnt, "one", "d/a/b"), m.old + "/a/b", inSnapshot(m.mnt+"/d/a", "one", "b"), inSnapshot(m.mnt+"/d/a/b", "one")}
	all := strings.Join(paths, " ")
	wantOutput(t, "", "stat -c %i "+all+" | uniq | wc -l", "1")
	var tasks []func() error
	for _, path := range paths {
		wantOutput(t, path+"/c", "ls "+all+" >/dev/null; /bin/pwd -P; cd -P ../..; /bin/pwd -P", path+"/c\n"+filepath.Dir(path))
		tasks = append(tasks, func() error {
			out, err := output(path, "sh", "-euc", `for i in $(seq 20); do find . -type f -execdir cat {} +; /bin/pwd -P; done`)
			if err != nil || out != strings.Repeat("deep\n"+path+"\n", 20) {
				return fmt.Errorf("find in %s: %v: %s", path, err, out)
			}
			return nil
		})
	}
	together(t, time.Minute, tasks...)
	wantOutput(t, m.old+"/a", fmt.Sprintf("mv %[1]s/d %[1]s/e; /bin/pwd -P; mv %[1]s/e %[1]s/d", m.mnt), m.mnt+"/e/.snapshots/one/a")
}

func (m snapshotMount) isMounted(t *testing.T) {
	n := m.node(t, "client1")
	n.terminate(t)
	n.changeFlag("-o", "fileset=/.snapshots/one")
	n.again(t)
	must(t, m.waitMounted())
	sameFacts(t, "the mounted snapshot", readFacts(t, n.mnt), readFacts(t, inSnapshot(m.mnt, "one")))
	var st unix.Statfs_t
	must(t, unix.Statfs(n.mnt, &st))
	if st.Flags&unix.ST_RDONLY == 0 {
		t.Error("the mount is not read-only")
	}
}

func (m snapshotMount) endsWithTheSnapshot(t *testing.T) {
	m.script(t, "seq 200000 >d/unread")
	m.makeSnapshot(t, "two")
	old := []string{inSnapshot(m.mnt+"/d", "two"), inSnapshot(m.mnt, "two", "d")}
	f, err := os.Open(old[0] + "/unread")
	must(t, err)
	defer f.Close()
	for _, dir := range old {
		wantOutput(t, dir, "cat small a/b/c/e/f/g/file", "new\ndeep")
	}
	m.destroySnapshot(t, "two")
	within(t, 10*time.Second, "a read in a destroyed snapshot", func() error {
		if n, err := f.Read(make([]byte, 4096)); !errors.Is(err, unix.ESTALE) && !errors.Is(err, unix.EIO) {
			return fmt.Errorf("%d bytes, %v", n, err)
		}
		return nil
	})
	wantOutput(t, m.mnt, "test ! -e "+old[0]+"; test ! -e "+old[1]+"; ls d/.snapshots; echo newer | tee d/a/b/c/e/f/g/file >d/small", "one")
	m.makeSnapshot(t, "two")
	for _, dir := range old {
		wantOutput(t, dir, "cat small a/b/c/e/f/g/file", "newer\nnewer")
	}
	m.destroySnapshot(t, "one")
	m.destroySnapshot(t, "two")
	if out, err := output("", "ls", m.dirs()[1]); err == nil {
		t.Errorf("the mount of a destroyed snapshot lists %q", out)
	}
	wantOutput(t, m.mnt, "test ! -e d/.snapshots; mkdir d/.snapshots; ls -d d/.snapshots; rmdir d/.snapshots", "d/.snapshots")
}

func TestSnapshotFilesOutliveTheWorker(t *testing.T) {
	m := newMounts(t, 2)
	m.script(t, "mkdir -p d/sub; echo old >d/sub/f")
	m.makeSnapshot(t, "s")
	m.script(t, "echo new >d/sub/f")
	path := inSnapshot(m.mnt+"/d", "s", "sub")
	dir, file := openForTest(t, path, os.O_RDONLY), openForTest(t, path+"/f", os.O_RDONLY)
	m.crashWorker(t, m.client(t, 0))
	wantText(t, file, "old\n")
	if names, err := dir.Readdirnames(0); err != nil || len(names) != 1 {
		t.Errorf("the open directory lists %q, %v", names, err)
	}
	wantOutput(t, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), dir.Fd()), "cat f "+inSnapshot(m.mnt, "s", "d/sub/f")+"; /bin/pwd -P", "old\nold\n"+path)
}

// A slot's next snapshot has the same FIDs as its last one, so no cache may outlive that.
func TestSnapshotInAReusedSlot(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	const read = `for d in .snapshots/s/d d/.snapshots/s; do cat $d/sub/f; ls $d/sub; stat -c %a $d/sub; getfattr --only-values -n user.k $d/sub/f; done`
	c.script(t, "mkdir -p d/sub; cd d/sub; echo old | tee f >gone; setfattr -n user.k -v 1 f")
	c.makeSnapshot(t, "s")
	wantOutput(t, c.mnt, read, strings.Repeat("old\nf\ngone\n755\n1", 2))
	first := c.lfs(t, "path2fid", inSnapshot(c.mnt, "s"))
	c.script(t, "cd d/sub; printf new 1<>f; mv gone new; chmod 700 .; setfattr -n user.k -v 2 f")
	for range snapshots.Max {
		c.destroySnapshot(t, "s")
		c.makeSnapshot(t, "s")
	}
	if again := c.lfs(t, "path2fid", inSnapshot(c.mnt, "s")); again != first {
		t.Fatalf("the slot was not reused: %s, then %s", first, again)
	}
	wantOutput(t, c.mnt, read, strings.Repeat("new\nf\nnew\n700\n2", 2))
}

func TestSnapshotDiffWithOlderNodes(t *testing.T) {
	old, _ := baseline(t)
	for name, nodes := range map[string][]string{"client": {"client"}, "servers": {"mds", "oss0", "oss1"}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, layoutProcesses, clusterOptions{binary: old})
			must(t, c.stop())
			c.switchBinary(c.toolBinary(t), "mds", "oss0", "oss1", "client")
			c.switchBinary(old, nodes...)
			c.restart(t)
			out, err := output(c.mnt, c.toolBinary(t), "lfs", "snapshot", "diff", "a", "b")
			if cmdStatus(err) != 1 || !strings.Contains(out, "without snapshots: upgrade it") {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}
