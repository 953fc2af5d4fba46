package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// nodemap runs verbs of lctl, each without its "nodemap_", and returns what the last one has printed when all OSTs have heard of them.
func (m *mounts) nodemap(t testing.TB, lines ...string) (out string) {
	t.Helper()
	for _, line := range lines {
		var err error
		out, err = m.lctl(append([]string{"--sock", m.node(t, "mds").sock(t)}, strings.Fields("nodemap_"+line)...)...)
		must(t, err)
	}
	serial, _, _ := strings.Cut(m.param(t, "mds", "mdt.*.nodemaps"), "\n")
	must(t, poll(time.Minute, func() error {
		for _, oss := range []string{"oss0", "oss1"} {
			if text := m.param(t, oss, "obdfilter.*.nodemaps"); !strings.HasPrefix(text, serial+"\n") {
				return retry("%s has %q, the MDT %q", oss, text, serial)
			}
		}
		return nil
	}))
	return strings.TrimSpace(out)
}

// withTenant is a cluster with certificates whose second mount is in the nodemap lab, with the fileset /lab; dir is that on the first one.
func withTenant(t *testing.T, more ...string) (m *mounts, dir string) {
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: 2, tls: true, env: []string{"STRAKE_FAULT_INJECTION=on"}})
	m, dir = &mounts{cluster: c, at: c.dirs()}, c.mnt+"/lab"
	must(t, errors.Join(os.Mkdir(dir, 0o777), os.Chmod(dir, 0o777)))
	m.client(t, 1).terminate(t)
	m.nodemap(t, append([]string{"add lab", "set_fileset --name lab --fileset /lab", "add_range --name lab --range client1",
		"add_idmap --name lab --idtype uid --idmap 500-599:9500", "add_idmap --name lab --idtype gid --idmap 500-599:9500"}, more...)...)
	m.startClient(t, 1)
	return m, dir
}

func ownedSoon(t testing.TB, name string, id uint32) {
	t.Helper()
	must(t, poll(time.Minute, func() error {
		var st unix.Stat_t
		if err := unix.Stat(name, &st); err != nil || st.Uid != id {
			return retry("%s belongs to %d, want %d: %v", name, st.Uid, id, err)
		}
		return nil
	}))
}

func TestNodemapOfAMount(t *testing.T) {
	t.Parallel()
	m, dir := withTenant(t)
	lab := m.at[1]
	if got := m.nodemap(t, "test_id --nid client1 --idtype uid --id 501"); got != "9501" {
		t.Errorf("test_id: %q", got)
	}
	must(t, os.WriteFile(dir+"/roots", []byte("x"), 0o600))
	_, err := os.ReadFile(lab + "/roots")
	is(t, "squashed root reads root's file", err, unix.EACCES)
	for name, change := range map[string]func(*os.File) error{
		"/written":   func(f *os.File) error { _, err := f.WriteString("y"); return err },
		"/allocated": func(f *os.File) error { return unix.Fallocate(int(f.Fd()), 0, 0, 2) },
	} {
		must(t, errors.Join(os.WriteFile(dir+name, []byte("x"), 0o600), unix.Chmod(dir+name, 0o6777)))
		f, err := os.OpenFile(lab+name, os.O_WRONLY, 0)
		must(t, err)
		var st unix.Stat_t
		if must(t, errors.Join(change(f), f.Close(), unix.Stat(dir+name, &st))); st.Mode&0o7777 != 0o777 {
			t.Errorf("%s by squashed root: mode %o", name, st.Mode)
		}
	}
	bin, err := strakeBinary()
	must(t, err)
	if out, err := output("", bin, "lfs", "setquota", "-u", "501", "-B", "1G", lab); err == nil {
		t.Errorf("squashed root has set a limit: %s", out)
	}
	for uid, kept := range map[int]uint32{0: 65534, 501: 9501} {
		m.lfs(t, "setquota", "-u", fmt.Sprint(kept), "-B", "2M", m.mnt)
		name := fmt.Sprint("/of", uid)
		n, err := writeAs(t, uid, lab+name, 64<<10, 8<<20)
		if is(t, name, err, unix.EDQUOT); n > 2<<20 || n < 1<<20 {
			t.Errorf("%s: %d bytes under a limit of 2 MiB", name, n)
		}
		ownedSoon(t, dir+name, kept)
	}
	ownedSoon(t, lab+"/of501", 501)

	m.nodemap(t, "del_idmap --name lab --idtype uid --idmap 500-599:9500", "add_idmap --name lab --idtype uid --idmap 700-799:9500",
		"modify --name lab --property admin --value 1")
	ownedSoon(t, lab+"/of501", 701)
	m.lfs(t, "setquota", "-u", "701", "-B", "7M", lab)
	if out := m.lfs(t, "quota", "-u", "9501", m.mnt); !strings.Contains(out, "7168") {
		t.Errorf("the limit that was set for 701:\n%s", out)
	}
	if out := m.lfs(t, "quota", "-a", "-n", "-u", lab); !strings.Contains(out, " 701 ") || strings.Contains(out, " 65534 ") {
		t.Errorf("all users of the nodemap:\n%s", out)
	}
	m.lfs(t, "migrate", "-c", "2", lab+"/of501")
	ownedSoon(t, dir+"/of501", 9501)
	if a, b := m.lfs(t, "data_version", "-w", lab+"/of501"), m.lfs(t, "data_version", dir+"/of501"); a != b {
		t.Errorf("data versions %q and %q", a, b)
	}
	must(t, os.WriteFile(dir+"/small", []byte("x"), 0o644))
	m.lfs(t, "data_version", "-w", lab+"/small")
	m.set(t, "mds", "nodemap.lab.readonly_mount=1")
	m.atMDS(t, 0, "modify lab readonly_mount 1", "get_param", "events")
	is(t, "mkdir", os.Mkdir(lab+"/d", 0o755), unix.EROFS)
	m.crash(t, "mds")
	is(t, "write after a restart", os.WriteFile(lab+"/roots", nil, 0), unix.EROFS)
	m.nodemap(t, "del lab")
	must(t, os.Mkdir(lab+"/d", 0o755))
}

// Files that are open lose nothing, whatever happens to their permissions, their capabilities and the servers.
func TestOpenFilesOutliveTheirCapabilities(t *testing.T) {
	t.Parallel()
	m, dir := withTenant(t, "modify --name lab --property deny_unknown --value 1")
	m.lfs(t, "setstripe", "-C", "520", "-S", "64K", dir+"/wide")
	must(t, os.Chmod(dir+"/wide", 0o666))
	fds, want := map[string]int{}, []byte{}
	starts := map[string]int64{"wide": 511 << 16} // On both sides of the end of one answer's capabilities.
	open := func(name string) {
		var err error
		as(t, 500, 500, nil, func() { fds[name], err = unix.Open(m.at[1]+"/"+name, unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o600) })
		must(t, err)
		t.Cleanup(func() { _ = unix.Close(fds[name]) })
	}
	write := func() {
		t.Helper()
		b := bytes.Repeat([]byte{byte(1 + len(want)>>10)}, 40<<10)
		for name, fd := range fds {
			_, err := unix.Pwrite(fd, b, starts[name]+int64(len(want)))
			is(t, name, err, nil)
		}
		want = append(want, b...)
	}
	for _, name := range []string{"unlinked", "taken", "moved", "migrated", "wide"} {
		open(name)
	}
	write()
	must(t, errors.Join(os.Remove(dir+"/unlinked"), os.Chown(dir+"/taken", 0, 0), os.Rename(dir+"/moved", m.mnt+"/moved")))
	m.nodemap(t, "modify --name lab --property readonly_mount --value 1")
	m.pauseCommits(t)
	write() // It reaches the OSTs.
	m.crash(t, "mds")
	m.lfs(t, "migrate", "-c", "2", dir+"/migrated")
	write()
	m.nodemap(t, "add other") // All capabilities are old.
	m.set(t, "client1", "ldlm.namespaces.*.lru_size=clear")
	write()
	// Other answers renew capabilities on the side, but for those past the first 512. A reader takes the lock of such an object away.
	run(t, "", "dd", "if="+dir+"/wide", "of=/dev/null", "bs=64K", "skip=513", "count=1")
	m.nodemap(t, "add another")
	write()
	if m.number(t, "oss0", "obdfilter.*.expired_capabilities")+m.number(t, "oss1", "obdfilter.*.expired_capabilities") == 0 {
		t.Error("no capability was old")
	}
	m.nodemap(t, "del other")
	m.crash(t, "oss0")
	for name, fd := range fds {
		is(t, name, unix.Fsync(fd), nil)
	}
	m.set(t, "client1", "ldlm.namespaces.*.lru_size=clear")
	for name, fd := range fds {
		got := make([]byte, len(want))
		var err error
		as(t, 500, 500, nil, func() { _, err = unix.Pread(fd, got, starts[name]) })
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s is not what was written: %v", name, err)
		}
	}
	if got, err := os.ReadFile(dir + "/taken"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the other mount reads %d other bytes: %v", len(got), err)
	}
	if n := m.logged("refused", `"node":"client`); n != 0 {
		t.Errorf("an honest client was refused in %d bursts", n)
	}
}

// The tickets from before an eviction are refused at the next start of the MDS. That does no harm to a newer open of the same file.
func TestOpenAfterAnEvictionOutlivesTheMDS(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true})
	m, name := &mounts{cluster: c, at: c.dirs()}, c.mnt+"/f"
	dead, err := os.Create(name)
	must(t, err)
	defer dead.Close()
	m.evict(t, 0)
	c.node(t, "client").said(t, "evicted by the MDT", 1)
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = f.WriteString("before ")
	must(t, err)
	m.crash(t, "mds")
	must(t, f.Sync())
	_, err = f.WriteString("after")
	must(t, errors.Join(err, f.Close()))
	if got, err := os.ReadFile(name); string(got) != "before after" {
		t.Errorf("%q, %v", got, err)
	}
}
