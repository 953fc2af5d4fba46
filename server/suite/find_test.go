package suite

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// findTree makes a tree of files and folders that differ in everything find looks at.
func findTree(t testing.TB, dir string, count int) {
	t.Helper()
	rnd := rand.New(rand.NewPCG(seed(t), 1))
	day := 24 * time.Hour
	names := []string{"f%d", ".hidden%d", "Größe %d.txt", "a\nb%d", "-name%d", "\xff%d", "%d*?[x]", "\x1b[31m%d"}
	sizes := []int64{0, 1, 511, 512, 513, 4096, 65536, 1 << 20, 1<<20 + 1, 3 << 30}
	for i := range count {
		at := filepath.Join(dir, fmt.Sprint(i%7), fmt.Sprint(i%size(10, 50)))
		if i < 350 {
			must(t, os.MkdirAll(at, 0o755))
		}
		p := filepath.Join(at, fmt.Sprintf(names[rnd.IntN(len(names))], i))
		switch i % 100 {
		case 1:
			must(t, os.Symlink("nowhere", p))
			continue
		case 2:
			must(t, unix.Mkfifo(p, 0o600))
			continue
		case 3:
			must(t, os.Mkdir(p, 0o711))
			continue
		}
		f, err := os.OpenFile(p, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o644)
		must(t, err)
		if s := sizes[rnd.IntN(len(sizes))]; s > 0 {
			must(t, f.Truncate(s))
		}
		if i%10 == 0 {
			_, err := f.Write(make([]byte, 10_000))
			must(t, err)
		}
		must(t, f.Close())
		if i%5 == 0 {
			must(t, os.Chown(p, 1000+i%3, 2000+i%4))
			must(t, unix.Chmod(p, uint32(i*size(13, 1)%0o10000))) // Few files reach the set-id bits too.
		}
		if i%50 == 4 {
			must(t, os.Link(p, p+".link"))
		}
		ago := time.Duration(rnd.IntN(20))*day + 6*time.Hour
		must(t, os.Chtimes(p, time.Now().Add(-ago/2), time.Now().Add(-ago)))
	}
}

// sameAsFind compares what lfs find and find(1) list for the same words.
func (c *cluster) sameAsFind(t testing.TB, dir string, words ...string) {
	t.Helper()
	args := append(append([]string{dir}, words...), "-print0")
	lines := func(out string) []string {
		l := strings.Split(strings.TrimSuffix(out, "\x00"), "\x00")
		slices.Sort(l)
		return l
	}
	want := lines(run(t, "", append([]string{"find"}, args...)...))
	got := lines(c.lfs(t, append([]string{"find"}, args...)...))
	if !slices.Equal(got, want) {
		only := func(a, b []string) []string {
			return slices.DeleteFunc(slices.Clone(a), func(s string) bool { _, in := slices.BinarySearch(b, s); return in })
		}
		more, less := only(got, want), only(want, got)
		t.Errorf("find %q: %d entries, find(1) has %d; only here %.300q, only there %.300q", words, len(got), len(want), more, less)
	}
}

// TestFindListsWhatFindLists: on a tree with hostile names, each word gives what find(1) gives, also for files that are being written here
// or on another mount.
func TestFindListsWhatFindLists(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2})
	dir := c.folder(t)
	findTree(t, dir, size(300, 30_000))
	other := filepath.Join(c.node(t, "client1").mnt, filepath.Base(dir))
	for i, at := range []string{dir, other} {
		f, err := os.Create(filepath.Join(at, fmt.Sprintf("writing%d", i)))
		must(t, err)
		defer f.Close()
		_, err = f.Write(make([]byte, 70_000))
		must(t, err)
	}
	ref := filepath.Join(dir, "reference")
	must(t, os.WriteFile(ref, nil, 0o644))
	ago := time.Now().Add(-5*24*time.Hour - time.Hour)
	must(t, os.Chtimes(ref, ago, ago))
	for _, words := range []string{
		"", "-type f", "-type d", "-type l,p", "-maxdepth 2", "-mindepth 3 -type f", "-name *.txt", "-name .*", "-name [a-f]*", "! -name f*", "-iname GRÖSSE*", "-name *\\**",
		"-size 0", "-size +1M", "-size 1M", "-size 1", "-size -513c", "-size 2k", "-size +2G", "-size 137", "-links 2", "-links +1 -type f", "-uid 1001", "-gid +2001", "-user 1002 ! -group 2000",
		"-perm 644", "-perm -u+x", "-perm /o+w,g+w", "-perm /6000", "-mtime 5", "-mtime +5", "-mtime -5", "-atime 3", "-mmin -600", "-mmin +600", "-cmin -60", "-ctime +1",
		"-newer " + ref, "! -newer " + ref + " -type f", "-newerma " + ref, "-type f -size +0 -mtime +2 ! -perm 644 -uid +999",
	} {
		c.sameAsFind(t, dir, strings.Fields(words)...)
	}
	c.sameAsFind(t, filepath.Join(dir, "3")+"/", "-name", "a\nb*")
	c.sameAsFind(t, other, "-size", "137")
	for _, format := range []string{`%p %s %b %k %n %U %G %i %y %d %f %h %P %M\0`, `%-8u|%8g|%5s\t\\%%\0`} {
		want := strings.Split(run(t, "", "find", dir, "-printf", format), "\x00")
		got := strings.Split(c.lfs(t, "find", dir, "-printf", format), "\x00")
		slices.Sort(want)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("-printf %s differs", format)
			for i := range min(len(got), len(want)) {
				if got[i] != want[i] {
					t.Fatalf("%q, want %q", got[i], want[i])
				}
			}
		}
	}
	c.findByLayout(t, c.folder(t))
	c.findWithoutPermission(t, dir)
}

// findByLayout looks for what find(1) does not know.
func (c *cluster) findByLayout(t testing.TB, dir string) {
	t.Helper()
	wide := filepath.Join(dir, "wide")
	c.lfs(t, "setstripe", "-c", "2", "-S", "1m", "-i", "1", wide)
	first := filepath.Join(dir, "first")
	c.lfs(t, "setstripe", "-c", "1", "-i", "0", first)
	c.lfs(t, "project", "-p", "77", first)
	parts := filepath.Join(dir, "parts")
	c.lfs(t, "setstripe", "-E", "1m", "-c", "1", "-S", "64k", "-E", "-1", "-c", "2", parts)
	must(t, unix.Setxattr(first, "user.job", []byte("2026.7"), 0))
	for words, want := range map[string]string{
		"-stripe-count 2": wide, "-stripe-size 1m": wide, "-stripe-count 1 -ost 0 -name first": first, "-ost OST0001 -name [fw]i*": wide,
		"-projid 77": first, "-xattr user.j.*=2026.*": first, "! -stripe-count 1": wide, "-layout raid0 -name wide": wide, "-component-count 1 -projid 77": first,
		"-component-count +1": parts, "-component-end 1m": parts, "-component-flags ^init": parts, "-component-start +0 -stripe-size 64k": parts,
	} {
		if got := strings.TrimSpace(c.lfs(t, append([]string{"find", dir, "-maxdepth", "1"}, strings.Fields(words)...)...)); got != want {
			t.Errorf("%s: %q, want %s", words, got, want)
		}
	}
	if got := c.lfs(t, "find", wide, "-printf", `%Lc %LS %Li %Lo %LF`); got != "2 1048576 1 1,0 "+strings.Trim(strings.TrimSpace(c.lfs(t, "path2fid", wide)), "[]") {
		t.Errorf("-printf: %s", got)
	}
}

// findWithoutPermission: a folder that may not be read is an error, and the search goes on. So it is while root has the folder open.
func (c *cluster) findWithoutPermission(t testing.TB, dir string) {
	t.Helper()
	need(t, "setpriv")
	bin, err := strakeBinary()
	must(t, err)
	shut := filepath.Join(dir, "shut")
	must(t, os.Mkdir(shut, 0o755))
	must(t, os.WriteFile(filepath.Join(shut, "secret"), nil, 0o644))
	for _, mode := range []uint32{0o700, 0o704} { // 0704: names could be listed, but nothing about them
		must(t, unix.Chmod(shut, mode))
		f, err := os.Open(shut)
		must(t, err)
		_, err = f.Readdirnames(1)
		must(t, err)
		out, err := output("", "setpriv", "--reuid", "54321", "--regid", "54321", "--clear-groups", bin, "lfs", "find", dir, "-maxdepth", "2", "-name", "s*", "-size", "0")
		must(t, f.Close())
		if cmdStatus(err) != 1 || strings.Contains(out, "secret") || !strings.Contains(out, "lfs find: "+shut+": permission denied\n") {
			t.Errorf("mode %o: %v\n%s", mode, err, out)
		}
	}
}

// TestFindRate prints how many files a second lfs find and find(1) look at on the same mount, with nothing in the client's caches. By attributes they
// have to be three times as many; names alone come fast to both.
func TestFindRate(t *testing.T) {
	if !soak() {
		t.Skip("takes a million files")
	}
	c := newCluster(t, layoutProcesses, clusterOptions{})
	dir := c.folder(t)
	const count, folders = 1_000_000, 20
	for i := range folders {
		sub := filepath.Join(dir, fmt.Sprint(i))
		must(t, os.Mkdir(sub, 0o755))
		populate(t, sub, count/folders)
	}
	bin, err := strakeBinary()
	must(t, err)
	client := []string{"client"}
	rate := func(words []string, tool ...string) float64 {
		must(t, os.WriteFile("/proc/sys/vm/drop_caches", []byte("2"), 0))
		c.mustLctl(t, client, "set_param", "ldlm.namespaces.*-mdc.lru_size=clear")
		must(t, poll(time.Minute, func() error {
			if out := c.mustLctl(t, client, "get_param", "-n", "ldlm.namespaces.*-mdc.lru_size"); len(strings.TrimSpace(out)) > 3 {
				return retry("%s locks are held", out)
			}
			return nil
		}))
		began := time.Now()
		out := run(t, "", slices.Concat(tool, []string{dir}, words)...)
		took := time.Since(began)
		if n := strings.Count(out, "\n"); n != count {
			t.Errorf("%s: %d files, want %d", tool, n, count)
		}
		return float64(count) / took.Seconds()
	}
	for _, words := range [][]string{{"-type", "f", "-size", "0", "-mtime", "-2"}, {"-type", "f", "-name", "f*"}} {
		theirs, ours := rate(words, "find"), rate(words, bin, "lfs", "find")
		t.Logf("%s: lfs find %.0f a second, find %.0f, %.1f times as fast", words, ours, theirs, ours/theirs)
		if ours < 3*theirs && slices.Contains(words, "-size") {
			t.Error("less than three times as fast")
		}
	}
}
