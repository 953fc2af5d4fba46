package suite

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
	"golang.org/x/sys/unix"
)

// fileFacts is what a walk finds at a path.
type fileFacts struct {
	// copied is all that a backup has to keep, and firstName the first of the file's hard links.
	copied, firstName string
	dir               bool
	// ino is the live inode number.
	ino, links uint64
	ctime      unix.Timespec
}

// readFacts walks a tree. The top has the path ".".
func readFacts(t testing.TB, root string) map[string]fileFacts {
	t.Helper()
	all, firstNames := map[string]fileFacts{}, map[uint64]string{}
	must(t, filepath.WalkDir(root, func(full string, e fs.DirEntry, err error) error {
		must(t, err)
		name, err := filepath.Rel(root, full)
		must(t, err)
		var st unix.Stat_t
		must(t, unix.Lstat(full, &st))
		content, _ := os.Readlink(full)
		if e.Type().IsRegular() {
			data, err := os.ReadFile(full)
			must(t, err)
			content = fmt.Sprintf("%d bytes %x", len(data), sha256.Sum256(data))
		}
		if firstNames[st.Ino] == "" {
			firstNames[st.Ino] = name
		}
		all[name] = fileFacts{
			copied:    fmt.Sprintf("%o %d:%d %d %v %q %q", st.Mode, st.Uid, st.Gid, st.Rdev, st.Mtim, content, storedXattrs(t, full)),
			firstName: firstNames[st.Ino], dir: e.IsDir(), ctime: st.Ctim, links: uint64(st.Nlink),
			ino: fid.FromIno(st.Ino).Live().Ino(),
		}
		return nil
	}))
	return all
}

// storedXattrs returns the sorted attributes of a path, with their values.
func storedXattrs(t testing.TB, path string) (all []string) {
	buf := make([]byte, 4096)
	n, err := unix.Llistxattr(path, buf)
	must(t, err)
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if name != "" && name != virtual.Striping {
			n, err := unix.Lgetxattr(path, name, buf)
			must(t, err)
			all = append(all, name+"="+string(buf[:n]))
		}
	}
	slices.Sort(all)
	return all
}

// sameFacts compares what a backup has to keep.
func sameFacts(t testing.TB, what string, got, want map[string]fileFacts) {
	t.Helper()
	for _, name := range allPaths(got, want) {
		if g, w := got[name], want[name]; g.copied != w.copied || g.firstName != w.firstName {
			t.Errorf("%s: %q is %s, linked to %q; want %s, linked to %q", what, name, g.copied, g.firstName, w.copied, w.firstName)
		}
	}
}

func allPaths(a, b map[string]fileFacts) []string {
	both := maps.Clone(a)
	maps.Copy(both, b)
	return slices.Sorted(maps.Keys(both))
}

// shuffleTree makes random changes below a directory. Many of them fail, and change nothing.
func shuffleTree(rng *rand.Rand, root string, count int) {
	somePath := func() string {
		name := root
		for range 1 + rng.IntN(3) {
			name += "/" + pick(rng, "a", "b", "c", "#d")
		}
		return name
	}
	for range count {
		name, other := somePath(), somePath()
		switch rng.IntN(14) {
		case 0, 1:
			_ = os.MkdirAll(name, 0o755)
		case 2, 3, 4:
			if f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW, 0o644); err == nil {
				_, _ = f.WriteAt(randomBytes(rng, 100), rng.Int64N(200<<10))
				f.Close()
			}
		case 5, 6:
			_ = unix.Rename(name, other)
		case 7:
			_ = unix.Renameat2(unix.AT_FDCWD, name, unix.AT_FDCWD, other, unix.RENAME_EXCHANGE)
		case 8, 9:
			_ = unix.Link(name, other)
		case 10:
			_ = os.RemoveAll(name)
		case 11:
			_ = os.Symlink("nowhere", name)
		case 12:
			_ = unix.Lsetxattr(name, "user.k", randomBytes(rng, 4), 0)
		case 13:
			_ = os.Lchown(name, rng.IntN(3), -1)
		}
	}
}

// hadWriter reports whether the MDT had yet to learn of a file's close when a snapshot was made. Clients report closes in the background.
func hadWriter(t testing.TB, snapshot, name string) bool {
	t.Helper()
	buf := make([]byte, 256)
	n, err := unix.Lgetxattr(snapshot+"/"+name, virtual.Som, buf)
	must(t, err)
	var size virtual.SizeOnMDT
	must(t, json.Unmarshal(buf[:n], &size))
	return !size.Sure
}

// wantExactDiff compares the output of lfs snapshot diff with the two trees.
func (c *cluster) wantExactDiff(t *testing.T, dir, from, to string) {
	t.Helper()
	was, now := readFacts(t, inSnapshot(dir, from)), readFacts(t, inSnapshot(dir, to))
	got := map[string]string{}
	for line := range strings.Lines(c.lfs(t, "snapshot", "diff", "--json", from, to, dir)) {
		var e struct{ Change, Type, Path string }
		must(t, json.Unmarshal([]byte(line), &e))
		facts := now[e.Path]
		if e.Change == "-" {
			facts = was[e.Path]
		}
		if facts.copied == "" || got[e.Path] != "" || facts.dir != (e.Type == "d") {
			t.Errorf("from %s to %s: wrong line %s", from, to, line)
		}
		got[e.Path] = e.Change
	}
	moved := map[string]bool{}
	for _, name := range allPaths(was, now) {
		a, b := was[name], now[name]
		moved[name] = a.ino != b.ino || moved[path.Dir(name)]
		want := ""
		switch {
		case a.copied == "":
			want = "+"
		case b.copied == "" && now[path.Dir(name)].dir:
			want = "-"
		case b.copied == "":
		case a.copied != b.copied || a.ctime != b.ctime || moved[name]:
			want = "M"
		case !b.dir && b.links > 1: // Another of its names may have moved.
			continue
		case got[name] == "M" && (hadWriter(t, inSnapshot(dir, from), name) || hadWriter(t, inSnapshot(dir, to), name)):
			want = "M"
		}
		if got[name] != want {
			t.Errorf("from %s to %s: %q is marked %q, want %q: it was %+v, and is %+v", from, to, name, got[name], want, a, b)
		}
	}
}

func TestSnapshotDiffMatchesTheTrees(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	rng := rand.New(rand.NewPCG(seed(t), 0))
	top := c.mnt + "/top"
	c.script(t, "mkdir -p top/random")
	c.makeSnapshot(t, "s0")
	for round := 1; round <= size(8, 100); round++ {
		shuffleTree(rng, top+"/random", pick(rng, 20, 100, 300))
		name, earlier := fmt.Sprint("s", round), fmt.Sprint("s", rng.IntN(round))
		c.makeSnapshot(t, name)
		c.wantExactDiff(t, c.mnt, fmt.Sprint("s", round-1), name)
		c.wantExactDiff(t, top, earlier, name)
		c.wantExactDiff(t, top+"/random", name, earlier)
	}

	// Several pages, and a file with more names than its inode lists.
	long := strings.Repeat("n", 200)
	c.script(t, "cd top; mkdir many links; echo x >linked; for i in $(seq 40); do ln linked links/${i}"+long+"; done")
	open, err := os.Create(top + "/open")
	must(t, err)
	defer open.Close()
	for _, name := range []string{"before", "pages", "written"} {
		_, err = open.WriteAt([]byte(name), 1<<20)
		must(t, err)
		must(t, open.Sync())
		if name == "pages" {
			c.script(t, "cd top; echo y >>linked; cd many; seq -f %g"+long+" 400 | xargs touch")
		}
		c.makeSnapshot(t, name)
	}
	c.wantExactDiff(t, top, "before", "pages")
	c.wantExactDiff(t, top, "pages", "written")

	// An added directory with paths beyond PATH_MAX.
	c.script(t, "cd top; for i in $(seq 25); do mkdir "+long+"; cd -P "+long+"; done; touch bottom")
	c.makeSnapshot(t, "deep")
	if out := c.lfs(t, "snapshot", "diff", "written", "deep", top); !strings.Contains(out, "+ "+strings.Repeat(long+"/", 25)+"bottom\n") {
		t.Errorf("the deepest file is missing from %d lines", strings.Count(out, "\n"))
	}
}

func TestSnapshotDiffLeavesOutDeferredReads(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{mount: "writeback"})
	c.script(t, "mkdir -p d/listed; cd d; echo x | tee read >changed")
	c.makeSnapshot(t, "old")
	c.script(t, "cd d; chmod 600 changed; cat read changed; ls listed")
	c.makeSnapshot(t, "new")
	wantOutput(t, c.mnt+"/d", c.toolBinary(t)+" lfs snapshot diff old new", "M changed")
}

func TestSnapshotDiffAsUsersSeeIt(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	c.script(t, `mkdir -p d/gone/sub d/moved d/back d/private d/hidden/.snapshots; cd d; chmod 700 private
		echo x | tee read moved/f back/same back/f >kept; ln kept moved/link`)
	c.makeSnapshot(t, "old")
	c.script(t, `cd d; cat read back/same; ls back; rm -r gone; mv moved new; mv back away; echo y >away/f; mv away back
		mkdir made; touch private/f "$(printf 'a\nb')"`)
	c.makeSnapshot(t, "new")
	lfs := c.toolBinary(t) + " lfs snapshot diff "
	const visible = "M .\n+ \"a\\nb\"\nM back\nM back/f\n- gone\nM kept\n+ made\n- moved\n+ new\n+ new/f\n+ new/link\nM private"
	wantOutput(t, c.mnt+"/d", lfs+"old new", visible+"\n+ private/f")
	wantOutput(t, c.mnt, lfs+"-0 old new d/back | tr '\\0' '|'; "+lfs+"new new", "./f|")
	must(t, os.Chmod(c.base, 0o755))
	run(t, "", "cp", c.toolBinary(t), c.base+"/strake")
	wantOutput(t, c.mnt+"/d", fmt.Sprintf("setpriv --reuid %d --regid %[1]d --clear-groups %s/strake lfs snapshot diff old new 2>&1 || echo $?",
		limited, c.base), visible+"\nlfs snapshot diff: .: the list is incomplete: "+
		"changes in directories that you may not list, or whose paths are too long, are left out\n1")
	for args, want := range map[string]struct {
		status int
		text   string
	}{
		"old":                      {2, "too few arguments"},
		"old a/b":                  {2, "not the name of a snapshot"},
		"old none":                 {1, `no snapshot "none"`},
		"old new d/made":           {1, `not in the snapshot "old"`},
		"old new d/kept":           {1, "not a directory"},
		"old new d/hidden":         {1, "hides the snapshots"},
		"old new d/.snapshots/new": {1, "name the live directory"},
		"old new " + c.base:        {1, "not on a strake mount"},
	} {
		if out, err := output(c.mnt, strings.Fields(lfs+args)...); cmdStatus(err) != want.status || !strings.Contains(out, want.text) {
			t.Errorf("%s: %v: %s", args, err, out)
		}
	}
}

// offsite runs the commands of docs/offsite-backup.md, with local directories for the other site.
type offsite struct {
	t    *testing.T
	site string
}

// follow runs the commands below a heading, as they are printed.
func (o offsite) follow(c *cluster, heading, from, to string) {
	t := o.t
	t.Helper()
	commands := commandsBelow(t, "docs/offsite-backup.md", heading)
	out := c.script(t, fmt.Sprintf(`FS=%s OLD=%s NEW=%s WORK=%s; COPY=$WORK/copy; cd $WORK
		export RESTIC_REPOSITORY=$WORK/restic RESTIC_PASSWORD=secret RESTIC_CACHE_DIR=$WORK/cache
		lctl() { %s lctl --sock /run/strake/*-%d.sock "$@"; }
		%s`, c.mnt, from, to, o.site, c.toolBinary(t), c.node(t, "mds").cmd.Process.Pid, strings.Join(commands, "")))
	for line := range strings.Lines(out) { // The page repeats rsync for one error only, and that must hide no other.
		if strings.HasPrefix(line, "rsync: ") && !strings.Contains(line, "ACL_TYPE_DEFAULT): Permission denied") {
			t.Errorf("%s: %s", heading, line)
		}
	}
}

func TestOffsiteBackupRestoresIntoANewCluster(t *testing.T) {
	need(t, "restic", "rsync", "setfacl", "setfattr")
	o := offsite{t: t, site: t.TempDir()}
	t.Cleanup(func() { _ = unix.Unmount(o.site+"/snapshot", unix.MNT_DETACH) })
	var want map[string]fileFacts
	if !t.Run("backup", func(t *testing.T) { want = offsite{t: t, site: o.site}.backUp() }) { // Its end destroys the cluster.
		return
	}
	for _, tool := range []string{"rsync", "restic"} {
		t.Run(tool, func(t *testing.T) {
			c := newCluster(t, layoutProcesses, clusterOptions{osts: 3})
			offsite{t: t, site: o.site}.follow(c, "From "+tool, "", "")
			got := readFacts(t, c.mnt)
			if tool == "restic" {
				got["."] = want["."]
				for name, facts := range got { // restic keeps the hard links of regular files only, as the page says.
					if info, err := os.Lstat(filepath.Join(c.mnt, name)); err == nil && !info.Mode().IsRegular() {
						facts.firstName = want[name].firstName
						got[name] = facts
					}
				}
			} else {
				wantOutput(t, c.mnt, "test $(stat -c %b sparse) -lt 4096; "+c.toolBinary(t)+" lfs getstripe -c wide/big", "2")
			}
			sameFacts(t, "restored", got, want)
		})
	}
}

// backUp fills a cluster, backs it up while it changes, and returns what the last snapshot has.
func (o offsite) backUp() (last map[string]fileFacts) {
	t := o.t
	c := newCluster(t, layoutProcesses, clusterOptions{})
	rng := rand.New(rand.NewPCG(seed(t), 0))
	c.script(t, `mkdir -p random wide gone/sub tofile/sub tolink tohardlink moved acl; lfs setstripe -c 2 -S 64K wide; seq 300000 >wide/big
		echo x | tee gone/sub/f tofile/sub/f tolink/f todir stealthy split kept '#comment' ';comment' "$(printf 'odd\n\377')" acl/f >setuid
		truncate -s 16M sparse; echo end >>sparse; ln kept moved/link; ln split split2; ln -s kept soft; mkfifo fifo; mknod null c 1 3
		setfacl -m u:7:rw acl/f; setfacl -m g:8:rx,d:u:7:rwx acl; setfattr -n user.a -v 1 acl/f wide; setfattr -n trusted.b -v 2 sparse
		chown 5:6 setuid; chmod 4755 setuid`)
	shuffleTree(rng, c.mnt+"/random", 200)
	o.follow(c, "Make a snapshot", "", "s0")
	o.follow(c, "Create the repository", "", "")
	o.follow(c, "Add a snapshot", "", "s0")
	o.follow(c, "The first copy", "", "s0")
	c.script(t, `rm -r gone tofile tolink todir; echo y >tofile; ln -s wide tolink; mkdir todir; echo y | tee todir/f '#comment' >';comment'
		rmdir tohardlink; ln kept tohardlink; mv moved arrived; cp -p split new; mv new split2; ln wide/big acl/big; ln -sfn sparse soft; chmod 750 .
		echo y | dd of=sparse bs=1M seek=4 conv=notrunc; echo y | dd of=wide/big bs=64K seek=3 conv=notrunc
		setfacl -b acl/f; setfacl -m u:9:r setuid; setfattr -x user.a wide; setfattr -n user.a -v 3 acl/f
		touch -r stealthy $W/time; echo y >stealthy; touch -r $W/time stealthy`)
	rounds := size(3, 30)
	for round := 1; round <= rounds; round++ {
		from, to := fmt.Sprint("s", round-1), fmt.Sprint("s", round)
		if round == 2 { // restic misses such a change, as the page says.
			c.script(t, "touch stealthy")
		}
		shuffleTree(rng, c.mnt+"/random", 100)
		o.follow(c, "Make a snapshot", from, to)
		last = readFacts(t, c.mnt)
		shuffleTree(rng, c.mnt+"/random", 20)
		o.follow(c, "Later copies", from, to)
		sameFacts(t, "the copy of "+to, readFacts(t, o.site+"/copy"), last)
	}
	o.follow(c, "Add a snapshot", "", fmt.Sprint("s", rounds))
	return last
}
