package lfs

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/virtual"
)

// answer sets what the master of quota says to a question.
func (m *fakeMount) answer(t *testing.T, q virtual.QuotaQuery, a virtual.QuotaAnswer) {
	t.Helper()
	m.setJSON(t, q.Name(), a)
}

func ofUser(id uint32) virtual.QuotaQuery {
	return virtual.QuotaQuery{About: virtual.QuotaOfID, Kind: virtual.QuotaUser, ID: id}
}

// padded is the mount point as the first column has it.
func (m *fakeMount) padded() string { return fmt.Sprintf("%16s", m.dir) }

func TestQuota(t *testing.T) {
	m := newMount(t)
	soon := time.Now().Add(49*time.Hour + 30*time.Second).Unix()
	r := virtual.QuotaReport{ID: 1234, Bytes: 1<<20 + 1, Inodes: 7, Limits: virtual.QuotaLimits{BlockSoft: 1 << 20, BlockHard: 2 << 20, InodeHard: 7, BlockGrace: soon}}
	m.answer(t, ofUser(1234), virtual.QuotaAnswer{Reports: []virtual.QuotaReport{r}})
	const head = "      Filesystem   kbytes   bquota   blimit   bgrace    files   iquota   ilimit   igrace\n"
	out, errs, code := lfs(t, "quota", "-u", "1234", m.dir)
	if code != 0 || errs != "" || !strings.HasPrefix(out, "Disk quotas for usr 1234 (uid 1234):\n"+head) {
		t.Fatalf("%d %s%s", code, out, errs)
	}
	f := strings.Fields(out[strings.LastIndex(strings.TrimSpace(out), "\n"):])
	if want := []string{m.dir, "1025*", "1024", "2048", f[4], "7*", "0", "7", "-"}; fmt.Sprint(f) != fmt.Sprint(want) || !strings.HasPrefix(f[4], "2d1h") {
		t.Errorf("%q", f)
	}

	r.Limits.BlockGrace, r.Missing, r.Limits.Default, r.Limits.InodeHard = 1, true, true, 0
	r.Targets = []virtual.QuotaTarget{
		{Name: "strake-MDT0000", Inodes: 7, GrantedInodes: 100},
		{Name: "strake-OST0000", Bytes: 1<<20 + 1, GrantedBytes: 1 << 20},
		{Name: "strake-OST0001", GrantedBytes: 4096, Missing: true},
	}
	q := ofUser(1234)
	q.Targets = true
	m.answer(t, q, virtual.QuotaAnswer{Reports: []virtual.QuotaReport{r}})
	const partial = "lfs quota: MNT: a target did not answer: figures in [ ] may be too low or too high\n"
	m.want(t, 1, "Disk quotas for usr 1234 (uid 1234):\n"+head+
		strings.Replace(m.padded(), m.dir, "MNT", 1)+`  [1025]*     1024     2048  expired      [7]        0        0        -
strake-MDT0000_UUID        0        -        0        -        7        -      100        -
strake-OST0000_UUID    1025*        -     1024        -        -        -        -        -
strake-OST0001_UUID[inact]      [0]        -        4        -        -        -        -        -
Total allocated inode limit: 100, total allocated block limit: 1028
uid 1234 is using default block quota setting
`, partial, "quota", "-v", "-u", "1234", "MNT")
	m.want(t, 0, "strake-OST0000_UUID,  1025*,      -,   1024,      -,      -,      -,      -,      -\n", "", "quota", "-q", "-o", "0", "--delimiter", ",", "-u", "1234", "MNT")
	m.want(t, 0, "strake-MDT0000_UUID        7\n", "", "quota", "-q", "-m", "0", "--filesystem", "--inodes", "-u", "1234", "MNT")
	m.want(t, 0, "strake-MDT0000_UUID        7\n", "", "quota", "-qu1234", "-m", "0", "--filesystem", "--inodes", "MNT")
	m.want(t, 2, "", "lfs setquota: --block-hardlimit is given without a value\n", "setquota", "-u1234", "-b", "5M", "-B", "", "MNT")
	m.want(t, 2, "", "lfs project: --projid is given without a value\n", "project", "-p", "", "MNT")
	m.want(t, 1, "", "lfs quota: MNT: there is no OST 9 (lfs osts lists them)\n", "quota", "-q", "-o", "9", "-u", "1234", "MNT")
	r.Missing, r.Limits.Default = false, false
	m.answer(t, ofUser(1234), virtual.QuotaAnswer{Reports: []virtual.QuotaReport{r}})
	m.want(t, 0, "Disk quotas for usr 1234 (uid 1234):\n   used   blimit\n  1.0M*     2.0M\n", "", "quota", "-h", "--blocks", "--bhardlimit", "-u", "1234", "MNT")
}

func TestQuotaOfTheCaller(t *testing.T) {
	m := newMount(t)
	m.answer(t, ofUser(0), virtual.QuotaAnswer{Reports: []virtual.QuotaReport{{Bytes: 4096, Inodes: 1}}})
	q := ofUser(0)
	q.Kind = virtual.QuotaGroup
	m.answer(t, q, virtual.QuotaAnswer{Reports: []virtual.QuotaReport{{Bytes: 8192, Inodes: 2}}})
	m.want(t, 0, "Disk quotas for usr root (uid 0):\n kbytes    files\n      4        1\nDisk quotas for grp root (gid 0):\n kbytes    files\n      8        2\n", "",
		"quota", "--blocks", "--inodes", "MNT")
}

func TestQuotaTimesAndDefaults(t *testing.T) {
	m := newMount(t)
	m.answer(t, virtual.QuotaQuery{About: virtual.QuotaGrace, Kind: virtual.QuotaUser}, virtual.QuotaAnswer{BlockGrace: 604800, InodeGrace: 950400})
	m.want(t, 0, "Block grace time: 1w; Inode grace time: 1w4d\n", "", "quota", "-t", "-u", "MNT")
	m.answer(t, virtual.QuotaQuery{About: virtual.QuotaDefault, Kind: virtual.QuotaGroup},
		virtual.QuotaAnswer{Reports: []virtual.QuotaReport{{Limits: virtual.QuotaLimits{BlockHard: 1 << 30}}}})
	m.answer(t, virtual.QuotaQuery{About: virtual.QuotaGrace, Kind: virtual.QuotaGroup}, virtual.QuotaAnswer{BlockGrace: 60})
	m.want(t, 0, "Disk default grp quota:\n      Filesystem   bquota   blimit   bgrace   iquota   ilimit   igrace\n"+
		strings.Replace(m.padded(), m.dir, "MNT", 1)+"        0  1048576       1m        0        0       0s\n", "", "quota", "-G", "MNT")
}

// TestQuotaOfAll: a list goes on page by page, with names where there are some.
func TestQuotaOfAll(t *testing.T) {
	m := newMount(t)
	q := virtual.QuotaQuery{About: virtual.QuotaList, Kind: virtual.QuotaUser, Last: virtual.IDMax}
	m.answer(t, q, virtual.QuotaAnswer{Reports: []virtual.QuotaReport{{Bytes: 4096}, {ID: 1, Bytes: 1024}}, More: true, Next: 70})
	q.ID = 70
	m.answer(t, q, virtual.QuotaAnswer{Reports: []virtual.QuotaReport{{ID: 4294967294, Bytes: 2048}}})
	m.want(t, 0, "            root        4\n          daemon        1\n      4294967294        2\n", "", "quota", "-q", "-a", "-u", "--filesystem", "--blocks", "MNT")
	m.want(t, 0, "Disk quotas for all usr on MNT:\n             usr   kbytes\n      4294967294        2\n", "", "quota", "-a", "-n", "-s", "70", "-u", "--filesystem", "--blocks", "MNT")
	m.answer(t, q, virtual.QuotaAnswer{More: true, Next: 70})
	m.want(t, 1, "", "lfs quota: MNT: the mount's answer is damaged: a list from 70 goes on with 70\n", "quota", "-q", "-a", "-s", "70", "-u", "MNT")
}

func TestSetquota(t *testing.T) {
	m := newMount(t)
	for _, c := range []struct{ args, name, value string }{
		{"-u 1234 -b 900 -B 1T -i 10k -I 20000", "id.usr.1234", `{"block_soft":921600,"block_hard":1099511627776,"inode_soft":10240,"inode_hard":20000}`},
		{"-g 4294967294 --block-hardlimit 0", "id.grp.4294967294", `{"block_hard":0}`},
		{"-p 7 -D", "id.prj.7", "removed"},
		{"--delete -u 8", "id.usr.8", "removed"},
		{"-U -I 5", "default.usr", `{"inode_hard":5}`},
		{"-t -u -b 1w2d -i 0", "grace.usr", `{"block_grace":777600,"inode_grace":0}`},
		{"-t -g --block-grace 36000", "grace.grp", `{"block_grace":36000}`},
	} {
		m.want(t, 0, "", "", append(strings.Fields("setquota "+c.args), "MNT")...)
		m.mu.Lock()
		if got := m.taken[virtual.Quota+c.name]; got != c.value || len(m.taken) != 1 {
			t.Errorf("%s: %v", c.args, m.taken)
		}
		clear(m.taken)
		m.mu.Unlock()
	}
	for errno, text := range map[syscall.Errno]string{
		syscall.ERANGE: "a limit or time is larger than there can be: numerical result out of range",
		syscall.EPERM:  "only root may set quota: operation not permitted",
		syscall.EINVAL: "the file system does not take this: a soft limit must not be above its hard limit: invalid argument",
	} {
		m.mu.Lock()
		m.refuse = errno
		m.mu.Unlock()
		m.want(t, 1, "", "lfs setquota: MNT: "+text+"\n", "setquota", "-u", "5", "-b", "1", "MNT")
	}
}

func TestQuotaCommandLine(t *testing.T) {
	for _, c := range []struct{ args, errs string }{
		{"quota -u", "quota: the user is missing: a name or a number"},
		{"quota -u 4294967295 x", "quota: user 4294967295 is not an id: they go from 0 to 4294967294"},
		{"quota -u 99999999999999999999 x", "quota: user 99999999999999999999 is not an id: they go from 0 to 4294967294"},
		{`quota -u DOM\nobody@here x`, `quota: there is no user "DOM\\nobody@here" on this machine`},
		{"quota -p climate x", `quota: there is no project "climate": write a number, or a name of /etc/projid`},
		{"quota -u -g x", "quota: -u, -g, -p, -U, -G and -P exclude each other"},
		{"quota -a x", "quota: say whose: -u, -g or -p"},
		{"quota -s 5 -u 1 x", "quota: -n, -s and -e go with -a"},
		{"quota --pool a -u 1 x", "quota: --pool is not supported by this version: limits for pools come with a later version"},
		{"quota -a -u -s 9 -e 5", "quota: -s 9 is behind -e 5"},
		{"setquota -u 5 -b 2G -B 1G x", "setquota: the soft limit -b 2G is above the hard limit -B 1G"},
		{"setquota -u 5 -i 3 -I 2 x", "setquota: the soft limit -i 3 is above the hard limit -I 2"},
		{"setquota -u 5 -b -1 x", `setquota: -b "-1" is not a limit; write a number with one of K, M, G, T, P behind it, or 0 for none`},
		{"setquota -u 5 -B 8E x", "setquota: -B 8E is too large"},
		{"setquota -u 5 -B 9007199254740992 x", "setquota: -B 9007199254740992 is too large"},
		{"setquota -u 5 -I 99999999999999999999 x", "setquota: -I 99999999999999999999 is too large"},
		{"setquota -u 5 -I 1.5 x", `setquota: -I "1.5" is not a limit; write a number with one of K, M, G, T, P behind it, or 0 for none`},
		{"setquota -u 0 -b 1 x", "setquota: uid 0 is never limited"},
		{"setquota -u root -b 1 x", "setquota: uid 0 is never limited"},
		{"setquota -u 5 x", "setquota: nothing to set: give one of -b, -B, -i and -I"},
		{"setquota -u 5 -b 1", "setquota: the mount point is missing"},
		{"setquota -b 1 x", "setquota: say whose, one of -u, -g, -p, -U, -G and -P"},
		{"setquota -t -u -b notify x", "setquota: a grace time of notify is not supported by this version: a soft limit that is exceeded for longer than a grace time blocks"},
		{"setquota -r -u 5 x", "setquota: -r (--reset) is not supported by this version: usage changes with the files; lctl quota recount counts anew on a server"},
		{"project -c -C x", "project: -c and -C exclude each other"},
		{"project -p 4294967295 x", "project: project 4294967295 is not an id: they go from 0 to 4294967294"},
		{"project -p -1 x", `project: there is no project "-1": write a number, or a name of /etc/projid`},
	} {
		out, errs, code := lfs(t, strings.Fields(c.args)...)
		if out != "" || code != exitUsage || errs != "lfs "+c.errs+"\n" {
			t.Errorf("lfs %s: status %d\n%s%s\nwant %s", c.args, code, out, errs, c.errs)
		}
	}
}

func TestGrace(t *testing.T) {
	for text, sec := range map[string]uint64{"0": 0, "36000": 36000, "1w2d": 777600, "1w2d3h4m5s": 788645, "5s": 5, "1.5 days": 129600, "281474976710655": graceMaxSec} {
		if got, err := parseGrace(text); err != nil || got != sec {
			t.Errorf("%s: %d %v", text, got, err)
		}
	}
	for _, text := range []string{"", "w", "1x", "1w5", "-1", "281474976710656", "999999999w", "notify"} {
		if got, err := parseGrace(text); err == nil {
			t.Errorf("%q: %d", text, got)
		}
	}
	for sec, text := range map[uint64]string{0: "0s", 59: "59s", 604800: "1w", 777601: "1w2d1s"} {
		if got := graceText(sec); got != text {
			t.Errorf("%d: %s, want %s", sec, got, text)
		}
	}
}

// TestMasterAway: who asks is told which target does not answer, in time.
func TestMasterAway(t *testing.T) {
	m := newMount(t)
	m.mu.Lock()
	m.held = make(chan struct{})
	m.mu.Unlock()
	defer close(m.held)
	_, err := (&master{m.dir, 30 * time.Millisecond}).ask(ofUser(5))
	if err == nil || err.Error() != "strake-MDT0000 has not answered for 30ms: is its server up?" {
		t.Error(err)
	}
}

func TestProject(t *testing.T) {
	m := newMount(t)
	for _, dir := range []string{"/d", "/d/e", "/d/e/g"} {
		if err := os.Mkdir(m.dir+dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mknod(m.dir+"/d/e/f\n", syscall.S_IFREG|0o644, 0); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mknod(m.dir+"/d/fifo", syscall.S_IFIFO|0o644, 0); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("e", m.dir+"/d/link"); err != nil {
		t.Fatal(err)
	}
	m.want(t, 0, "    0 - MNT/d/e\n", "", "project", "MNT/d")
	m.want(t, 0, "", "", "project", "-p", "7", "-s", "MNT/d")
	m.want(t, 0, "    7 P MNT/d\n", "", "project", "-d", "MNT/d")
	m.want(t, 0, "MNT/d/e - belongs to project 0, not 7\nMNT/d/e - does not hand its project on\n", "", "project", "-c", "MNT/d")
	out, errs, code := lfs(t, "project", "-cr0", m.dir+"/d")
	if names := strings.Split(strings.ReplaceAll(out, m.dir, "MNT"), "\x00"); code != 0 || errs != "" || len(names) != 4 || names[0] != "MNT/d/e" {
		t.Errorf("%d %q %s", code, names, errs)
	}
	m.want(t, 0, "", "", "project", "-srp", "4294967294", "MNT/d")
	m.want(t, 0, "", "", "project", "-cr", "-p", "4294967294", "MNT/d")
	m.want(t, 0, "4294967294 - \"MNT/d/e/f\\n\"\n", "", "project", "MNT/d/e/f\n")
	m.want(t, 0, "", "", "project", "-C", "-k", "MNT/d")
	m.want(t, 0, "4294967294 - MNT/d\n", "", "project", "-d", "MNT/d")
	m.want(t, 0, "", "", "project", "-C", "-r", "MNT/d")
	m.want(t, 0, "    0 - MNT/d/e\n", "", "project", "MNT/d")
	m.mu.Lock()
	m.gone = "/g"
	m.mu.Unlock()
	m.want(t, 0, "    0 - MNT/d/e\n    0 - \"MNT/d/e/f\\n\"\n", "", "project", "-r", "MNT/d")
	m.want(t, 1, "", "lfs project: MNT/d/e/g: no such file or directory\n", "project", "-d", "MNT/d/e/g")
	const alone = "only files and folders have a project of their own\n"
	m.want(t, 1, "", "lfs project: MNT/d/link: is a symbolic link: "+alone+"lfs project: MNT/d/fifo: is a special file: "+alone+
		"lfs project: MNT/no: no such file or directory\n", "project", "-p", "5", "MNT/d/link", "MNT/d/fifo", "MNT/no")
	m.want(t, 1, "", "lfs project: /proc/self: is a symbolic link: "+alone, "project", "/proc/self")
}
