package treecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

// sampleTree makes src, with a file of each kind. The extra of root needs tools that make test installs only for root.
const sampleTree = `
mkdir -p src/a/b src/empty && cd src
echo one >a/one; echo two >a/b/two; : >nothing; seq 100000 >large; echo odd >"$(printf 'odd\377\n.')"
ln a/one a/b/link; ln a/one link; ln -s a/one symlink; ln -s /nowhere dangling; mkfifo fifo
seq 1000 | dd of=sparse bs=1M seek=1 status=none; truncate -s 3M sparse; truncate -s 9000 hole
if [ "$(id -u)" = 0 ]; then
	mknod device c 1 3; chown -h 12:34 symlink large a/b
	setfattr -n user.a -v 1 large a; setfattr -n user.empty nothing; setfattr -h -n trusted.a -v 2 symlink
	setfattr -n security.capability -v 0x0100000200200000000000000000000000000000 large
	setfacl -m u:56:r a/b/two; setfacl -d -m g:78:rx a
fi
chmod 6755 large; chmod 444 nothing; chmod 3777 empty
find . -exec touch -h -d '2001-02-03 04:05:06.789012345' {} +
`

// sandbox is a directory with src and dst.
type sandbox struct {
	*testing.T
	dir string
}

func newSandbox(t *testing.T) sandbox {
	s := sandbox{t, t.TempDir()}
	s.shell(sampleTree)
	return s
}

func (s sandbox) shell(script string) {
	s.Helper()
	command := exec.Command("sh", "-ec", script)
	command.Dir = s.dir
	if out, err := command.CombinedOutput(); err != nil {
		s.Fatalf("%s: %v: %s", script, err, out)
	}
}

func (s sandbox) needRoot() {
	if os.Geteuid() != 0 {
		s.Skip("needs root")
	}
}

type result struct {
	Counts
	changes, failures []string
	err               error
}

// run copies src to dst, unless the options name other entries of the sandbox.
func (s sandbox) run(o Options) (r result) {
	if o.Source == "" {
		o.Source, o.Destination = "src", "dst"
	}
	o.Source = s.dir + "/" + o.Source
	o.Destination = s.dir + "/" + o.Destination
	if o.Jobs == 0 {
		o.Jobs = 4
	}
	o.Changed = func(a Action, path string) { r.changes = append(r.changes, fmt.Sprint(a, " ", path)) }
	o.Failed = func(path string, err error) { r.failures = append(r.failures, fmt.Sprint(path, ": ", err)) }
	var progress Progress
	r.err = Run(o, &progress)
	r.Counts = progress.Counts()
	return r
}

func (s sandbox) copy(o Options) result {
	s.Helper()
	r := s.run(o)
	if r.err != nil || r.Failed > 0 {
		s.Errorf("%v, and the failures %q", r.err, r.failures)
	}
	return r
}

// describe has a line for each entry of a tree, with all that a copy keeps.
func (s sandbox) describe(tree string) (lines []string) {
	top := filepath.Join(s.dir, tree)
	firstNames := map[uint64]string{}
	err := filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err == nil {
			err = unix.Lstat(path, &stat)
		}
		name := "." + strings.TrimPrefix(path, top)
		if firstNames[stat.Ino] == "" {
			firstNames[stat.Ino] = name
		}
		var data []byte
		if err == nil && e.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		target, _ := os.Readlink(path)
		lines = append(lines, fmt.Sprintf("%q is %q, %o %d:%d %v %d %q %.4x %q", name, firstNames[stat.Ino],
			stat.Mode, stat.Uid, stat.Gid, stat.Mtim, stat.Rdev, target, sha256.Sum256(data), xattrsOf(path)))
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return lines
}

func xattrsOf(path string) (all []string) {
	b := make([]byte, 1024)
	n, _ := unix.Llistxattr(path, b)
	for name := range strings.SplitSeq(string(b[:max(n, 0)]), "\x00") {
		n, _ := unix.Lgetxattr(path, name, b)
		all = append(all, name+"="+string(b[:max(n, 0)]))
	}
	slices.Sort(all)
	return all
}

func (s sandbox) wantTree(tree string, want []string) {
	s.Helper()
	if diff := cmp.Diff(want, s.describe(tree)); diff != "" {
		s.Errorf("%s (-want +got):\n%s", tree, diff)
	}
}

func TestCopyKeepsEverything(t *testing.T) {
	s := newSandbox(t)
	if os.Geteuid() == 0 {
		s.shell("setfacl -d -m u:99:rwx .; chgrp 99 .; chmod g+s .") // The copy must inherit neither.
	}
	dry := s.copy(Options{DryRun: true})
	s.shell("! test -e dst")
	if r := s.copy(Options{Verify: true}); r.Linked != 2 || r.Directories != 4 || len(r.changes) != len(dry.changes) {
		t.Errorf("%+v, after a dry run with %+v", r, dry)
	}
	s.wantTree("dst", s.describe("src"))
	s.shell("test $(stat -c %b dst/sparse) -lt 256; test $(stat -c %b dst/hole) -lt 9")
	if r := s.copy(Options{Delete: true, Verify: true}); len(r.changes) > 0 {
		t.Errorf("a second run makes the changes %q", r.changes)
	}
}

func TestLaterRunFollowsEachChange(t *testing.T) {
	for name, c := range map[string]struct {
		script     string
		copied     int64
		needsRoot  bool
		needsBytes bool
	}{
		"size":                   {script: "echo >>src/large; touch -r dst/large src/large", copied: 1},
		"a nanosecond":           {script: "touch -d '2001-02-03 04:05:06.789012346' src/large", copied: 1},
		"bytes alone":            {script: "echo TWO >dst/a/b/two; touch -r src/a/b/two dst/a/b/two", copied: 1, needsBytes: true},
		"bytes in a hole":        {script: "echo x 1<>dst/sparse; touch -r src/sparse dst/sparse", copied: 1, needsBytes: true},
		"modes":                  {script: "chmod 700 src/large src/a src/fifo"},
		"owner of the copy":      {script: "chown 5 dst/large", needsRoot: true},
		"attributes":             {script: "setfattr -x user.a src/a; setfattr -n user.a -v 9 src/large; setfacl -Rb src/a", needsRoot: true},
		"file under an ACL":      {script: "echo >new; mkdir dir; mv new dir src/a", copied: 1},
		"link target":            {script: "ln -sf a/two src/symlink", copied: 1},
		"linked file":            {script: "echo more >>src/link", copied: 1},
		"links are separated":    {script: "cp -a src/link new; mv new src/link", copied: 1},
		"links are joined":       {script: "cp -a dst/link new; mv new dst/link"},
		"file becomes directory": {script: "rm src/large; mkdir src/large; echo >src/large/f", copied: 1},
		"directory becomes file": {script: "rm -r src/a/b; seq 99999 >src/a/b", copied: 1},
		"tree is removed":        {script: "rm -r src/a src/fifo"},
		"copy links elsewhere":   {script: "rm -r dst/empty dst/large; ln -s ../src/a dst/empty; ln -s ../src/hole dst/large", copied: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSandbox(t)
			if c.needsRoot {
				s.needRoot()
			}
			s.copy(Options{})
			s.shell(c.script)
			source, before := s.describe("src"), s.describe("dst")
			dry := s.copy(Options{Delete: true, Verify: c.needsBytes, DryRun: true})
			s.wantTree("dst", before)
			r := s.copy(Options{Delete: true, Verify: c.needsBytes})
			if r.Copied != c.copied || dry.Copied != r.Copied || dry.Deleted != r.Deleted || dry.Updated != r.Updated {
				t.Errorf("%+v, after a dry run with %+v; want %d copied", r, dry, c.copied)
			}
			s.wantTree("src", source)
			s.wantTree("dst", source)
		})
	}
}

func TestRangesOfALargeFile(t *testing.T) {
	s := newSandbox(t)
	s.shell("seq 10000000 | dd of=src/huge bs=1M seek=30 status=none")
	s.copy(Options{Source: "src/huge", Destination: "copy", Verify: true})
	s.shell("cmp src/huge copy; test $(stat -c %b copy) -lt 170000")
}

func TestPathsBeyondTheKernelsLimit(t *testing.T) {
	s := newSandbox(t)
	s.shell(`mkdir deep; echo >deep/f; ln deep/f deep/g
		for i in $(seq 20); do mkdir up; mv deep up/$(printf %0255d 0); mv up deep; done; mv deep src`)
	s.copy(Options{})
	s.shell("test $(find dst/deep -type f -links 2 | wc -l) = 2")
}

func TestShardsCopyEachFileOnce(t *testing.T) {
	s := newSandbox(t)
	whole := s.copy(Options{DryRun: true})
	var results [3]result
	var shards sync.WaitGroup
	for i := range results {
		shards.Go(func() { results[i] = s.copy(Options{Shard: Shard{uint32(i), 3}}) })
	}
	shards.Wait()
	last := s.copy(Options{})
	if sum := results[0].Copied + results[1].Copied + results[2].Copied; sum != whole.Copied || last.Copied+last.Linked != 0 {
		t.Errorf("the shards copy %d of %d files, and leave %+v", sum, whole.Copied, last)
	}
	s.wantTree("dst", s.describe("src"))
}

func TestShardsAreEvenForInodeNumbersInStrides(t *testing.T) {
	for _, stride := range []uint64{1, 2, 8, 4096, 1 << 32} {
		owned := 0
		for i := range uint64(8000) {
			if (Shard{3, 8}).owns(i * stride) {
				owned++
			}
		}
		if owned < 900 || owned > 1100 {
			t.Errorf("stride %d: one of 8 shards has %d of 8000 files", stride, owned)
		}
	}
}

func TestOnlyOwnLeftoversAreRemoved(t *testing.T) {
	s := newSandbox(t)
	own, foreign := "dst/"+temporaryName(2), "dst/"+temporaryName(1)
	s.shell("mkdir dst; touch dst/.lfs-migrate-copy.notes " + own + " " + foreign)
	s.copy(Options{Shard: Shard{0, 2}})
	s.shell("test ! -e " + own + "; test -e " + foreign)
	s.copy(Options{})
	s.shell("test ! -e " + foreign + "; test -e dst/.lfs-migrate-copy.notes")
}

func TestDirectoryIsNotReplacedWithoutDelete(t *testing.T) {
	s := newSandbox(t)
	s.shell("mkdir -p dst/large; touch dst/large/precious")
	if r := s.run(Options{}); len(r.failures) != 1 || !strings.Contains(r.failures[0], "dst/large: not replaced") {
		t.Errorf("%+v", r)
	}
	s.shell("test -e dst/large/precious; cmp src/sparse dst/sparse")
}

// renameAfter renames the file f of a directory, again until the coarse clock of the directory's ctime has passed a time.
func renameAfter(t *testing.T, after time.Time, dir string) {
	var stat unix.Stat_t
	for name := dir + "/f"; stat.Ctim.Nano() <= after.UnixNano(); {
		next := fmt.Sprint(dir, "/", time.Now().UnixNano())
		if err := errors.Join(os.Rename(name, next), unix.Stat(dir, &stat)); err != nil {
			t.Error(err)
			return
		}
		name = next
	}
}

func TestRenameInTheSourceDeletesNothing(t *testing.T) {
	s := newSandbox(t)
	s.shell("mkdir one dst; touch one/f; touch -d @0 one")
	var progress Progress
	err := Run(Options{
		Source: s.dir + "/one", Destination: s.dir + "/dst", Jobs: 1, Delete: true, Failed: func(string, error) {},
		Changed: func(action Action, _ string) {
			if action == Update { // of the directory, with which the first pass ends
				renameAfter(t, time.Now(), s.dir+"/one")
			}
		},
	}, &progress)
	if counts := progress.Counts(); err != nil || counts.Failed == 0 || counts.Deleted > 0 {
		t.Errorf("%v, %+v", err, counts)
	}
}

func TestCopyIsNeverMoreOpenThanItsSource(t *testing.T) {
	s := newSandbox(t)
	s.shell("chmod 700 src; mkdir -m 755 dst")
	s.copy(Options{Shard: Shard{0, 2}})
	s.shell("test $(stat -c %a dst) = 700")
	source := attributes{stat: unix.Stat_t{Mode: 0o6764, Uid: 1, Gid: 1}}
	if mode := source.modeFor(owner{2, 2}); mode != 0o744 {
		t.Errorf("another owner's copy has the mode %o", mode)
	}
}

func TestFullDestinationKeepsTheOldDirectory(t *testing.T) {
	s := newSandbox(t)
	s.mount("none", "dst", "tmpfs", 0, "size=256k")
	s.shell("mkdir plain dst/large dst/lost+found; cat src/large >plain/large; touch dst/large/old")
	if r := s.run(Options{Source: "plain", Destination: "dst", Delete: true}); r.Failed != 1 || r.Deleted != 0 {
		t.Errorf("%+v", r)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	for name, c := range map[string]struct {
		Options
		want string
	}{
		"itself":                {Options{Source: "src", Destination: "src/"}, "inside"},
		"new, inside":           {Options{Source: "src", Destination: "src/a/new"}, "inside"},
		"inside, by a link":     {Options{Source: "src", Destination: "shortcut/../new"}, "inside"},
		"around":                {Options{Source: "src/a", Destination: "src", Delete: true}, "contains the source"},
		"empty source":          {Options{Source: "src/empty", Destination: "src/a", Delete: true}, "it is empty"},
		"no source":             {Options{Source: "absent", Destination: "dst"}, "no such file"},
		"no parent":             {Options{Source: "src", Destination: "absent/dst"}, "no such file"},
		"directory onto file":   {Options{Source: "src/a", Destination: "src/large"}, "not a directory"},
		"file onto itself":      {Options{Source: "src/large", Destination: "src"}, "itself"},
		"file onto a FIFO":      {Options{Source: "src/large", Destination: "src/fifo"}, "another kind"},
		"file with --delete":    {Options{Source: "src/large", Destination: "src/a", Delete: true}, "needs a directory"},
		"file into nothing yet": {Options{Source: "src/large", Destination: "absent/"}, "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t)
			s.shell("ln -s src/a/b shortcut; mkdir src/empty/lost+found")
			before := s.describe(".")
			if r := s.run(c.Options); r.err == nil || !strings.Contains(r.err.Error(), c.want) {
				t.Errorf("%+v, want an error with %q", r, c.want)
			}
			s.wantTree(".", before)
		})
	}
}

// mount skips the test where that is not allowed.
func (s sandbox) mount(source, at, kind string, flags uintptr, options string) {
	s.shell("mkdir -p " + at)
	at = filepath.Join(s.dir, at)
	if err := unix.Mount(source, at, kind, flags, options); err != nil {
		s.Skip("cannot mount: ", err)
	}
	s.Cleanup(func() { _ = unix.Unmount(at, unix.MNT_DETACH) })
}

func TestDeleteSparesAMountedTree(t *testing.T) {
	s := newSandbox(t)
	before := s.describe("src")
	s.mount(s.dir+"/src/a", "dst/mounted", "", unix.MS_BIND, "")
	if r := s.run(Options{Delete: true}); r.Failed != 1 || r.Deleted != 0 {
		t.Errorf("%+v", r)
	}
	s.wantTree("src", before)
}

func TestOverlapThroughABindMountIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		Options
		want string
	}{
		"into the mount":    {Options{Source: "src", Destination: "bound"}, "inside"},
		"new, in the mount": {Options{Source: "src", Destination: "bound/b/new"}, "inside"},
		"out of the mount":  {Options{Source: "bound/b", Destination: "src", Delete: true}, "contains the source"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t)
			s.mount(s.dir+"/src/a", "bound", "", unix.MS_BIND, "")
			before := s.describe("src")
			if r := s.run(c.Options); r.err == nil || !strings.Contains(r.err.Error(), c.want) {
				t.Errorf("%+v, want an error with %q", r, c.want)
			}
			s.wantTree("src", before)
		})
	}
}

func TestDestinationIsNotCopiedIntoItself(t *testing.T) {
	s := newSandbox(t)
	s.shell("mkdir dst")
	s.mount(s.dir+"/dst", "src/empty", "", unix.MS_BIND, "")
	if r := s.run(Options{}); len(r.failures) != 1 || !strings.Contains(r.failures[0], "do not overlap") {
		t.Errorf("%+v", r)
	}
}

func TestJoinedLinksKeepNoStaleBytes(t *testing.T) {
	for _, join := range []string{"ln -f a b", "ln -f b a"} { // The walk meets the stale copy first in one of them.
		s := newSandbox(t)
		s.shell("mkdir plain; cd plain; echo 1 >a; echo 2 >b; touch -r a b")
		o := Options{Source: "plain", Destination: "dst", Jobs: 1}
		s.copy(o)
		s.shell("cd plain; " + join)
		if r := s.run(o); r.Failed > 0 {
			s.shell("cmp plain/a dst/a || cmp plain/a dst/b")
			o.Verify = strings.Contains(r.failures[0], "--verify")
			s.copy(o)
		}
		s.wantTree("dst", s.describe("plain"))
	}
}

func TestReplacementByAnotherKindIsReportedAsADeletion(t *testing.T) {
	s := newSandbox(t)
	s.shell("mkdir -p plain/d dst/f; touch plain/f dst/d; touch -r plain dst")
	for _, dry := range []bool{true, false} {
		r := s.copy(Options{Source: "plain", Destination: "dst", Delete: true, DryRun: dry})
		want := strings.Split(strings.ReplaceAll("delete @/d,mkdir @/d,delete @/f,copy @/f", "@", s.dir+"/dst"), ",")
		if diff := cmp.Diff(want, r.changes); diff != "" {
			t.Errorf("dry run: %v (-want +got):\n%s", dry, diff)
		}
	}
}

func TestFullDestinationKeepsTheOldFile(t *testing.T) {
	s := newSandbox(t)
	s.mount("none", "dst", "tmpfs", 0, "size=256k")
	s.shell("mkdir plain; cat src/large >plain/large; echo old >dst/large; touch dst/extra")
	if r := s.run(Options{Source: "plain", Destination: "dst", Delete: true}); r.err == nil || r.Failed != 1 {
		t.Errorf("%+v", r)
	}
	s.shell(`test $(cat dst/large) = old; test "$(ls -A dst | xargs)" = "extra large"`)
}

func TestFileThatChangesIsNotCopied(t *testing.T) {
	for _, change := range []string{"echo more >>src/large", "echo x 1<>src/large", "truncate -s 5 src/large"} {
		s := newSandbox(t)
		ends, err := openEnds(Options{Source: s.dir + "/src/large", Destination: s.dir + "/src/empty"})
		if err != nil {
			t.Fatal(err)
		}
		defer ends.close()
		s.shell(change)
		progress := new(Progress)
		c := &copier{user: currentUser(), data: newDataMover(1, &progress.bytes), report: &report{progress: progress}}
		err = c.copyFile(&directory{destination: ends.destination}, entry{name: "large"}, ends.file)
		if err == nil || !strings.Contains(err.Error(), "changed meanwhile") {
			t.Errorf("%s: %v", change, err)
		}
		s.shell("rmdir src/empty")
	}
}
