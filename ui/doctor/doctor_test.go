package doctor

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/internal/base/disks"
)

// host makes a folder that stands for a host's root.
func host(t *testing.T, mode os.FileMode, files map[string]string) string {
	root := t.TempDir()
	for name, text := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(root+name), 0o755), os.WriteFile(root+name, []byte(text), 0), os.Chmod(root+name, mode)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestSickHost(t *testing.T) {
	root := host(t, 0o666, map[string]string{
		"/proc/sys/kernel/osrelease":               "5.4.0-generic",
		"/proc/meminfo":                            "MemTotal: 9000000 kB\nMemAvailable:   102400 kB\n",
		"/proc/self/limits":                        "Max file size   4096  4096 bytes\nMax open files   1024   1024 files\nMax address space  8589934592  unlimited bytes\n",
		"/sys/class/net/eth0/operstate":            "up",
		"/sys/class/net/eth0/statistics/rx_errors": "7",
		"/etc/fstab":                               "#a:/b /c strake ro\nmds1:/fs /mnt strake token=x 0 0\n",
		"/etc/strake/a.yaml":                       "role: mds\ndatta: /x\n",
		"/etc/strake/b.yaml":                       "token: x\n",
		"/etc/strake/c.yaml":                       "{role: client, mgs: '127.0.0.1:1', mount: /m, insecure: any}\n",
		"/data/meta.db":                            "",
	})
	e := &exam{root: root, version: "v2", sockets: []string{root + "/none.sock"}, data: []string{root + "/data", root + "/etc/fstab"}}
	e.run(t.Context())
	e.judgeOthers("fs", []other{{"oss1\x1b", "v1", -61000}})
	e.judgeSpace("/a", &unix.Statfs_t{Type: unix.TMPFS_MAGIC, Bsize: 4096, Bavail: 256}, []string{"nobarrier"})
	e.judgeSpace("/b", &unix.Statfs_t{Bsize: 4096, Bavail: 1 << 20, Files: 1000, Ffree: 3}, nil)
	for what, l := range map[string]level{
		"before 5.11": warn, "direct_mmap: no, it needs Linux 6.6": note, "nothing can be mounted": fail, "only 100 MiB": warn, "only 1024 files": warn,
		"8 GiB of address space": fail, "more than 4096 bytes": fail, "eth0: 7 errors": warn, "/mnt does not wait": warn, "token of /mnt": warn,
		"needs /sbin/mount.strake": warn, `a.yaml:2: unknown key "datta"`: fail, "can read the secret in": warn, "can change": warn,
		"insecure: any": warn, "MGS at 127.0.0.1:1": fail, "meta.db holds secrets and has mode 0666": warn, "fstab cannot be written": fail, "none.sock": fail,
		"oss1? is 1m1s off": warn, "oss1? runs v1": note, "/a is in memory": warn, "power cut": warn, "/a: 1 MiB free": fail, "/b: 3 inodes": warn,
	} {
		if !slices.ContainsFunc(e.findings, func(f finding) bool { return f.Level == l && strings.Contains(f.What, what) && f.Remedy != "" }) {
			t.Errorf("no %s with a remedy for %q", l, what)
		}
	}
	if names, _ := os.ReadDir(root + "/data"); t.Failed() || len(names) != 1 || strings.Contains(e.text(), "before 4.20") {
		t.Errorf("in the data folder: %v; findings:\n%s", names, e.text())
	}
}

func TestSoundHost(t *testing.T) {
	e := &exam{fsname: "absent", root: host(t, 0o700, map[string]string{
		"/proc/sys/kernel/osrelease": "7.0.1", "/dev/fuse": "", "/sbin/mount.strake": "", "/sbin/umount.fuse.strake": "",
		"/proc/self/limits": "Max open files  65536  65536 files\nMax address space  unlimited  unlimited bytes\n",
		"/etc/fstab":        "mds1:/fs /mnt strake _netdev 0 0\n",
	})}
	e.checkMounts()
	e.checkKernel()
	e.checkLimits()
	e.judgeOthers("fs", []other{{"oss1", "", 900}})
	if e.count(ok) != len(e.findings) {
		t.Error(e.text())
	}
}

func TestBundleHasNoSecret(t *testing.T) {
	hex := strings.Repeat("5ec2", 16)
	root := host(t, 0o600, map[string]string{
		"/etc/fstab":         "mds1:/fs /mnt strake token=HUSH,ro 0 0\n//s/x /y cifs pass=HUSH 0 0\n",
		"/etc/strake/a.yaml": "# HUSH\nrole: oss\ntoken: >\n  HUSH\n",
		"/var/log/strake-mnt.log": "HUSH\n-----END PRIVATE KEY-----\nkept1 strake1_a-b_HUSH --token HUSH STRAKE_TOKEN=HUSH Bearer HUSH " + hex +
			` {"password":"a \" HUSH"} ` + "-----BEGIN PRIVATE KEY-----\nHUSH\n-----END PRIVATE KEY-----\nkept2\n-----BEGIN X-----\nHUSH",
		"/var/log/strake-long.log": "strake1_" + strings.Repeat("HUSH", tailBytes/4) + "\nkept3\n",
		"/data/node.pem":           "HUSH",
	})
	var packed bytes.Buffer
	b := &bundle{name: "b", exam: exam{root: root, sockets: []string{root + "/none"}, data: []string{root + "/data"}}}
	if err := b.write(t.Context(), &packed); err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(&packed)
	if err != nil {
		t.Fatal(err)
	}
	all, _ := io.ReadAll(r)
	for word, want := range map[string]bool{"HUSH": false, hex: false, "kept1": true, "kept2": true, "kept3": true, `role="oss"`: true, "],ro": true} {
		if bytes.Contains(all, []byte(word)) != want {
			t.Errorf("%q in the bundle: %v", word, !want)
		}
	}
}

func TestDiskThatIsNotMounted(t *testing.T) {
	root, disk := t.TempDir(), t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, ""); err != nil {
		t.Skipf("no tmpfs: %v", err)
	}
	err := disks.Memory{StateDir: root + disks.UnitStateDir}.Save(disks.Record{Target: "fs-MDT0000", Dir: disk + "/s/mdt0"})
	mounted := (&exam{root: root}).checkMounted(disk + "/s")
	if err := errors.Join(err, unix.Unmount(disk, unix.MNT_DETACH)); err != nil || !mounted {
		t.Fatal(mounted, err)
	}
	for _, dir := range []string{"/s", "/s/mdt0"} {
		e := &exam{root: root, data: []string{disk + dir}}
		if e.checkDisks(); e.count(fail) != 1 || e.count(ok) != 0 || !strings.Contains(e.text(), "held fs-MDT0000") {
			t.Error(e.text())
		}
	}
}
