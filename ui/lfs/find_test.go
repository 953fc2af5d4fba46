package lfs

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// pageEntries is how many entries a page of the mount has.
const pageEntries = 5

// entries answers as the client does, with few entries a page and cookies that are spread evenly.
func (n *node) entries(name string) []byte {
	q, ok := virtual.ParseEntries(name)
	if !ok {
		return nil
	}
	children := n.Children()
	names := slices.Sorted(maps.Keys(children))
	p := virtual.NewEntryPage(nil, n.fid)
	last, left := q.After, pageEntries
	for i, name := range names {
		cookie := (uint64(i) + 1) * (virtual.CookieMax / uint64(len(names)+1))
		if cookie <= q.After || cookie > q.Until {
			continue
		}
		if left--; left < 0 {
			return p.End(last, false)
		}
		child, _ := children[name].Operations().(*node)
		e := virtual.Entry{Name: []byte(name), Attr: attr.Attr{}}
		if !q.Names {
			e.Attr, e.Layout = child.attr, child.layout
			e.Nlink = max(e.Nlink, 1)
		}
		e.FID, e.Mode = child.fid, children[name].StableAttr().Mode|child.attr.Mode
		p.Add(&e)
		last = cookie
	}
	return p.End(last, true)
}

// nodeOf is the node of a path below the mount point.
func (m *fakeMount) nodeOf(t *testing.T, path string) *node {
	t.Helper()
	at := m.root.EmbeddedInode()
	for name := range strings.SplitSeq(path, "/") {
		if at = at.GetChild(name); at == nil {
			t.Fatalf("%s is not there", path)
		}
	}
	n, _ := at.Operations().(*node)
	return n
}

// finds runs find and compares what it lists, sorted, with the mount point left out.
func (m *fakeMount) finds(t *testing.T, want string, args ...string) {
	t.Helper()
	args = append([]string{"find"}, args...)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "MNT", m.dir)
	}
	out, errs, code := lfs(t, args...)
	lines := strings.Fields(strings.ReplaceAll(out, m.dir, "MNT"))
	slices.Sort(lines)
	if got := strings.Join(lines, " "); got != want || errs != "" || code != 0 {
		t.Errorf("lfs %q: status %d\n%s%s\nwant\n%s", args, code, got, errs, want)
	}
}

func treeOf(t *testing.T, m *fakeMount, names ...string) {
	t.Helper()
	for _, name := range names {
		p := filepath.Join(m.dir, name)
		var err error
		if strings.HasSuffix(name, "/") {
			err = os.Mkdir(p, 0o755)
		} else {
			err = syscall.Mknod(p, syscall.S_IFREG|0o644, 0)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestFindWalks(t *testing.T) {
	m := newMount(t)
	treeOf(t, m, "a/", "a/f", "a/b/", "a/b/g", "a/b/c/", "h")
	m.finds(t, "MNT MNT/a MNT/a/b MNT/a/b/c MNT/a/b/g MNT/a/f MNT/h", "MNT")
	m.finds(t, "MNT/a MNT/a/b MNT/a/f", "MNT/a", "-maxdepth", "1")
	m.finds(t, "MNT/a", "MNT/a", "-D0")
	m.finds(t, "MNT/a/b/c MNT/a/b/g", "-mindepth=2", "MNT/a")
	m.finds(t, "MNT/a/ MNT/a/b MNT/a/f", "MNT/a/", "-D", "1")
	m.finds(t, "MNT/a/b/g MNT/a/f MNT/h", "MNT", "-type", "f")
	m.finds(t, "MNT/a/b/g", "MNT", "-type", "f", "--name", "g")
	m.finds(t, "MNT/a/b/g MNT/h", "MNT", "-type", "f", "!", "-name", "f")
	m.finds(t, "MNT/h", "MNT/h", "MNT/a/f", "-name", "h")
	m.finds(t, "a/b/c:c:3:d:MNT/a/b a/b/g:g:3:f:MNT/a/b", "MNT", "-mindepth", "3", "-printf", `%P:%f:%d:%y:%h\n`)
	m.finds(t, "MNT MNT/a MNT/a/b MNT/a/b/c MNT/a/b/g MNT/a/f MNT/h", "MNT", "-skip", "0")
	m.finds(t, "", "MNT", "-skip", "100")
	if out, _, _ := lfs(t, "find", m.dir, "-name", "[bc]", "-print0"); out != m.dir+"/a/b\x00"+m.dir+"/a/b/c\x00" {
		t.Errorf("%q", out)
	}
}

// TestFindReadsLargeFoldersWhole: however a folder is cut into pages and parts, each entry is there once.
func TestFindReadsLargeFoldersWhole(t *testing.T) {
	m := newMount(t)
	var want []string
	for i := range 40*pageEntries + 3 {
		name := fmt.Sprintf("f%04d", i)
		treeOf(t, m, name)
		want = append(want, "MNT/"+name)
	}
	m.finds(t, strings.Join(want, " "), "MNT", "-type", "f")
}

func TestFindByAttributes(t *testing.T) {
	m := newMount(t)
	treeOf(t, m, "d/", "old", "big", "striped")
	hour := func(n int) attr.Time { return attr.TimeOf(time.Now().Add(-time.Duration(n) * time.Hour)) }
	m.mu.Lock()
	for name, a := range map[string]attr.Attr{
		"d":       {Mode: 0o700, Nlink: 2, Mtime: hour(3), Atime: hour(3)},
		"old":     {Mode: 0o4755, UID: 7, GID: 8, Flags: attr.FlagImmutable, Mtime: hour(24 * 10), Atime: hour(2)},
		"big":     {Mode: 0o600, Size: 3 << 20, Blocks: 10, ProjID: 5, Nlink: 3, Mtime: hour(1), Atime: hour(1)},
		"striped": {Mode: 0o644, Size: 100, Mtime: hour(30), Atime: hour(73)},
	} {
		a.SizeValid = true
		m.nodeOf(t, name).attr = a
	}
	l := composite()
	l.Components[1].Flags, l.Components[1].StripeCount = layout.FlagInit, 2
	l.Components[1].Stripes = []layout.Stripe{{OST: 3, Object: fid.ObjectID{ID: 1}}, {OST: 0x1b, Object: fid.ObjectID{ID: 2}}}
	m.nodeOf(t, "striped").layout = l.Append(nil)
	plain := layout.Plain(1, 1<<20)
	plain.Components[0].Flags, plain.Components[0].Stripes = layout.FlagInit, []layout.Stripe{{OST: 0, Object: fid.ObjectID{ID: 1}}}
	m.nodeOf(t, "big").layout = plain.Append(nil)
	m.mu.Unlock()
	for _, c := range []struct{ want, args string }{
		{"big", "-size +2m"}, {"big", "-size 3M"}, {"old striped", "-type f -size -1M"}, {"striped", "-size 1"}, {"striped", "-size 100c"},
		{"big", "-blocks 5k"}, {"big", "-blocks 10"}, {"big", "-links +2"}, {"old", "-uid 7"}, {"old", "-gid 8 -user +6"}, {"big", "-projid 5"},
		{"old", "-perm 4755"}, {"old striped", "-type f -perm -g+r"}, {"old", "-perm /u+s,g+s"}, {"old", "-attrs i"}, {"big striped", "-type f -attrs ^Immutable"},
		{"old", "-mtime +5"}, {"striped", "-mtime 1"}, {"big striped", "-type f -mtime -2d"}, {"striped", "-atime +2"}, {"big", "-mmin -90"}, {"old", "-mtime 240h"},
		{"old", "-atime +1h -mtime +8"}, {"big", "-type f -newermt " + time.Now().Add(-2*time.Hour).Format("2006-01-02T15:04:05")},
		{"striped", "-ost 3"}, {"striped", "-ost strake-OST001b_UUID,9"}, {"big striped", "-ost 0-5"}, {"striped", "-stripe-count 2"}, {"big", "-stripe-count -2"},
		{"big", "! -stripe-count 2"}, {"striped", "-stripe-size +1m"}, {"big", "-S1m"}, {"striped", "-pool fast"}, {"striped", "-component-count +1"},
		{"striped", "-component-start 1M"}, {"big striped", "-component-end eof"}, {"striped", "-component-end 1m"}, {"big striped", "-component-flags init,^extension"},
		{"big striped", "-layout raid0"}, {"", "-layout mdt"}, {"", "-extension-size +1m"}, {"big d old striped", "-mdt 0"}, {"", "-mdt strake-MDT0001"}, {"d", "-mdt-count 1"},
	} {
		want := strings.TrimSpace(strings.ReplaceAll(" "+c.want, " ", " MNT/"))
		if c.want == "" {
			want = ""
		}
		m.finds(t, want, append([]string{"MNT", "-mindepth", "1"}, strings.Fields(c.args)...)...)
	}
	out, errs, _ := lfs(t, "find", m.dir+"/striped", m.dir, "-name", "striped", "-printf", `%s %b %M %Lc %LS %Li %Lo %Lp|%LF\n`)
	if want := "100 0 -rw-r--r-- 2 4194304 3 1,3,27 fast|"; !strings.Contains(out, want) || errs != "" {
		t.Errorf("%s%s\nwant %s", out, errs, want)
	}
	if l.Components[1].Extent.End != extent.EOF {
		t.Error("the last component ends")
	}
}

// TestFindAsksForWhatIsBeingWritten: the size of a file that is in use is asked for, but only if it matters.
func TestFindAsksForWhatIsBeingWritten(t *testing.T) {
	m := newMount(t)
	treeOf(t, m, "f")
	m.mu.Lock()
	m.nodeOf(t, "f").attr = attr.Attr{Size: 5000} // stat says 0
	m.mu.Unlock()
	m.finds(t, "MNT/f", "MNT", "-type", "f", "-size", "0")
	m.finds(t, "MNT/f", "MNT", "-type", "f", "-size", "+4k", "-lazy")
	m.finds(t, "MNT/f", "MNT", "-type", "f", "-links", "1")
}

func TestFindErrors(t *testing.T) {
	m := newMount(t)
	treeOf(t, m, "d/", "d/f", "e/")
	elsewhere := t.TempDir()
	m.want(t, exitFailed, "MNT/d/f\n", "lfs find: MNT/none: no such file or directory\nlfs find: "+elsewhere+": is not on a strake mount\n",
		"find", "MNT/none", elsewhere, "MNT", "-name", "f")
	m.mu.Lock()
	m.gone = "e"
	m.mu.Unlock()
	m.want(t, 0, "MNT/d/f\n", "", "find", "MNT", "-name", "f") // What vanishes on the way is no error.
	for args, want := range map[string]string{
		"":                       "too few arguments: name a folder to look in",
		"MNT -nmae x":            "-nmae is none of the words that find takes; see lfs find --help",
		"MNT -name":              "-name needs a value",
		"MNT -print0=x":          "-print0=x takes no value",
		"MNT !":                  "! stands before a test, and nothing follows",
		"! MNT":                  "! stands before a test, not before MNT",
		"MNT ! -print":           "! stands before a test, not before -print",
		"MNT -newerxy f":         "-newerxy is none of the words that find takes; see lfs find --help",
		"MNT -delete":            "-delete is not supported by this version: pipe the output of -print0 to xargs -0 rm",
		"MNT -mirror-state x":    `-mirror-state: "x" is not a state of mirrors: ro, wp or sp`,
		"MNT -type x":            `-type: "x" is not a type: b, c, d, f, l, p or s`,
		"MNT -size 1x":           `-size: "1x" is not a size; write a number with one of c (bytes), k, m, g behind it, and + or - before it for more or less`,
		"MNT -printf %q":         `"%q" is not known in a format`,
		"MNT -ost x":             `-ost: "x" is not an index, a range of them such as 3-5, or a name such as OST0003`,
		"MNT -layout released":   "-layout: files that were moved to an archive come with a later version",
		"MNT -maxdepth -1":       `"-1" is not a number of levels`,
		"MNT -user no-such-user": `-user: there is no user "no-such-user" on this machine`,
		"MNT -newer MNT/none":    "-newer: MNT/none: no such file or directory",
	} {
		m.want(t, exitUsage, "", "lfs find: "+want+"\n", append([]string{"find"}, strings.Fields(args)...)...)
	}
}

func TestGlob(t *testing.T) {
	for _, c := range []struct {
		pattern  string
		yes, not []string
	}{
		{"*", []string{"", "a", ".hidden", "\xff"}, nil},
		{"a*b*c", []string{"abc", "axxbxxc", "abcbc"}, []string{"ab", "abcd", "xabc"}},
		{"?", []string{"a", "ö", "\xff", "漢"}, []string{"", "ab"}},
		{"[a-c]x", []string{"ax", "cx"}, []string{"dx", "x", "-x"}},
		{"[!a-c]", []string{"d", "ö"}, []string{"b", ""}},
		{"[^a]", []string{"b"}, []string{"a"}},
		{"[]a]", []string{"]", "a"}, []string{"b"}},
		{"[[:digit:]_]", []string{"5", "_"}, []string{"x", ":"}},
		{"[a", []string{"[a"}, []string{"a"}},
		{`\*`, []string{"*"}, []string{"a", `\*`}},
		{"a\nb", []string{"a\nb"}, []string{"ab"}},
		{"\xff*", []string{"\xff", "\xffa"}, []string{"\xfe", "\ufffd"}},
		{"", []string{""}, []string{"a"}},
	} {
		g, err := parseGlob(c.pattern, false)
		if err != nil {
			t.Errorf("%q: %v", c.pattern, err)
			continue
		}
		for _, name := range c.yes {
			if !g.matches([]byte(name)) {
				t.Errorf("%q does not match %q", c.pattern, name)
			}
		}
		for _, name := range c.not {
			if g.matches([]byte(name)) {
				t.Errorf("%q matches %q", c.pattern, name)
			}
		}
	}
	g, err := parseGlob("Ö[a-c]*", true)
	if err != nil || !g.matches([]byte("öBX")) || g.matches([]byte("öDX")) {
		t.Errorf("upper and lower case: %v", err)
	}
	if _, err := parseGlob(`a\`, false); err == nil {
		t.Error("a backslash at the end is taken")
	}
}

// FuzzFind: patterns, values and formats from outside give an error or something that can be used.
func FuzzFind(f *testing.F) {
	f.Add("a*[!b-c]?[[:alpha:]]", "abcd")
	f.Add("-u+rwx,g=s", "+8h20m")
	f.Add(`%-20p %05s\t%LF\012%%`, "x")
	f.Fuzz(func(t *testing.T, a, b string) {
		if g, err := parseGlob(a, len(b)%2 == 0); err == nil {
			g.matches([]byte(b))
		}
		if g, err := parseGlob(strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(a), false); err != nil || !g.matches([]byte(a)) {
			t.Fatalf("%q is not found by its own name: %v", a, err)
		}
		if p, err := parsePermission(a); err == nil && p.bits&^attr.PermMask != 0 {
			t.Fatal(p)
		}
		if x, err := parseAge(a); err == nil && x.n < 0 {
			t.Fatal(x)
		}
		q := &query{}
		if q.format(a, true) == nil {
			e := found{dir: b, top: true}
			q.actions[0].print(nil, &e)
		}
	})
}

func TestLongPathsAreReached(t *testing.T) {
	dir := t.TempDir()
	name := strings.Repeat("x", 200)
	at := dir
	t.Chdir(dir)
	for len(at) < 9000 {
		if err := os.Mkdir(name, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Chdir(name); err != nil {
			t.Fatal(err)
		}
		at += "/" + name
	}
	if err := os.Chdir(dir); err != nil {
		t.Fatal(err)
	}
	var e found
	if err := e.stat(at); err != nil || !e.IsDir() {
		t.Errorf("%v", err)
	}
	if err := e.stat(at + "/none"); !vanished(err) {
		t.Errorf("%v", err)
	}
}

// TestFindKnowsAllWordsOfTheManual: each is taken, or refused by name.
func TestFindKnowsAllWordsOfTheManual(t *testing.T) {
	all := words()
	for _, name := range strings.Fields(`-atime -A -attrs -blocks -b -btime -Btime -crtime -B -ctime -C -component-count -comp-count -component-end -comp-end -E
		-component-flags -comp-flags -component-start -comp-start -extension-size -ext-size -z -foreign -gid -g -group -G -help -h -layout -L -lazy -l -ls -links
		-maxdepth -D -mindepth -d -mdt -mdt-index -m -mdt-count -T -mdt-hash -H -mirror-count -N -mirror-state -mtime -M -name -n -newer -newerBt -ost -O -perm
		-pool -print -P -print0 -0 -printf -projid -size -s -skip -k -stripe-count -c -stripe-index -i -stripe-size -S -type -t -uid -u -user -U -xattr`) {
		if w, _, _ := named(all, name); w == nil || w.test == nil && w.set == nil && w.why == "" {
			t.Errorf("%s is not known", name)
		}
		if w, _, _ := named(all, "-"+name); w == nil && len(name) > 2 {
			t.Errorf("-%s is not known", name)
		}
	}
}
