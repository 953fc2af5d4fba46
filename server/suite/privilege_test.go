package suite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// principal is the credentials of a calling thread.
type principal struct {
	name   string
	uid    int // and gid
	groups []uint32
	caps   []int
}

// The owner and the group of the files that principals try.
const (
	fixtureOwner = 4001
	fixtureGroup = 5000
)

func principals() []principal {
	list := []principal{
		{name: "owner", uid: fixtureOwner},
		{name: "owner in the group", uid: fixtureOwner, groups: []uint32{fixtureGroup, 5001}},
		{name: "member", uid: 4002, groups: []uint32{fixtureGroup}},
		{name: "stranger", uid: 4002},
		{name: "root without capabilities"},
		{name: "root with DAC_OVERRIDE and FOWNER", caps: []int{unix.CAP_DAC_OVERRIDE, unix.CAP_FOWNER}},
		{name: "FOWNER and FSETID", uid: 4002, caps: []int{unix.CAP_FOWNER, unix.CAP_FSETID}},
		{name: "FOWNER and LINUX_IMMUTABLE", uid: 4002, caps: []int{unix.CAP_FOWNER, unix.CAP_LINUX_IMMUTABLE}},
	}
	for _, c := range []int{unix.CAP_CHOWN, unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH, unix.CAP_FOWNER, unix.CAP_FSETID, unix.CAP_MKNOD,
		unix.CAP_SYS_ADMIN, unix.CAP_SETFCAP} {
		list = append(list, principal{name: fmt.Sprint("capability ", c), uid: 4002, caps: []int{c}})
	}
	return list
}

// do runs f on a thread that has the principal's credentials and ends with it.
func (p principal) do(t testing.TB, f func()) {
	t.Helper()
	done := make(chan error)
	var work func()
	work = func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() { // The first thread cannot end. It is kept busy, so that another one is taken.
			defer runtime.UnlockOSThread()
			over := make(chan struct{})
			go func() { defer close(over); work() }()
			<-over
			return
		}
		err := p.assume()
		if err == nil {
			f()
		}
		done <- err
	}
	go work()
	must(t, <-done)
}

func (p principal) assume() error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	if _, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(p.groups)), uintptr(unsafe.Pointer(unsafe.SliceData(p.groups))), 0); errno != 0 {
		return errno
	}
	if err := errors.Join(unix.Setfsgid(p.uid), unix.Setfsuid(p.uid), unix.Capget(&header, &sets[0])); err != nil {
		return err
	}
	sets[0].Effective, sets[1].Effective = 0, 0
	for _, c := range p.caps {
		sets[0].Effective |= 1 << c
	}
	return unix.Capset(&header, &sets[0])
}

// guardedCall is one call that needs some permission. Its fixture is a file of that mode, in a directory of that mode; both are the fixture's owner's.
type guardedCall struct {
	name      string
	dir, file uint32
	try       func(dir, file string) error
}

func withFd(path string, flags int, f func(fd int) error) error {
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o2755)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return f(fd)
}

func opensWith(flags int) func(_, file string) error {
	return func(_, file string) error { return withFd(file, flags, func(int) error { return nil }) }
}

// Inode flags of chattr(1).
const (
	flagImmutable = 0x10
	flagAppend    = 0x20
	flagNoDump    = 0x40
)

// changeFlags sets or clears inode flags and keeps the others.
func changeFlags(path string, set, clear uint32) error {
	return withFd(path, unix.O_RDONLY, func(fd int) error {
		now, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
		if err != nil {
			return err
		}
		return unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(now&^clear|set))
	})
}

// groupACL is an access ACL that gives the owner and one more group everything.
func groupACL(gid uint32) []byte {
	b := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range [][3]uint32{{0x01, 7, ^uint32(0)}, {0x04, 0, ^uint32(0)}, {0x08, 7, gid}, {0x10, 7, ^uint32(0)}, {0x20, 0, ^uint32(0)}} {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, e[0]|e[1]<<16), e[2])
	}
	return b
}

// guardedCalls are those of a place whose ids are shift above the file system's.
func guardedCalls(shift int) []guardedCall {
	write := func(fd int) error { _, err := unix.Write(fd, []byte("y")); return err }
	setxattr := func(name string, value []byte) func(_, file string) error {
		return func(_, file string) error { return unix.Setxattr(file, name, value, 0) }
	}
	return []guardedCall{
		{"read", 0o755, 0o640, opensWith(unix.O_RDONLY)},
		{"open to write", 0o755, 0o660, opensWith(unix.O_WRONLY)},
		{"O_NOATIME", 0o755, 0o644, opensWith(unix.O_RDONLY | unix.O_NOATIME)},
		{"search", 0o710, 0o644, func(dir, _ string) error { return unix.Access(dir+"/none", 0) }},
		{"list", 0o750, 0o644, func(dir, _ string) error { _, err := os.ReadDir(dir); return errors.Unwrap(err) }},
		{"mkdir", 0o2770, 0o644, func(dir, file string) error { return errors.Join(unix.Mkdir(dir+"/d", 0o755), unix.Rmdir(dir+"/d")) }},
		{"create with set-gid", 0o2777, 0o644, func(dir, file string) error {
			return errors.Join(unix.Unlink(file), withFd(file, unix.O_CREAT|unix.O_WRONLY, func(int) error { return nil }))
		}},
		{"mknod", 0o777, 0o644, func(dir, _ string) error { return unix.Mknod(dir+"/null", unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))) }},
		{"unlink", 0o770, 0o644, func(_, file string) error { return unix.Unlink(file) }},
		{"unlink, sticky", 0o1777, 0o666, func(_, file string) error { return unix.Unlink(file) }},
		{"rename, sticky", 0o1777, 0o666, func(dir, file string) error { return unix.Rename(file, dir+"/new") }},
		{"chmod", 0o755, 0o644, func(_, file string) error { return unix.Chmod(file, 0o2755) }},
		{"chown", 0o755, 0o644, func(_, file string) error { return unix.Chown(file, 4003+shift, -1) }},
		{"chgrp", 0o755, 0o644, func(_, file string) error { return unix.Chown(file, -1, 5001+shift) }},
		{"utimes", 0o755, 0o666, func(_, file string) error { return unix.Utimes(file, make([]unix.Timeval, 2)) }},
		{"touch", 0o755, 0o664, func(_, file string) error { return unix.Utimes(file, nil) }},
		{"write, set-id", 0o755, 0o6777, func(_, file string) error { return withFd(file, unix.O_WRONLY, write) }},
		{"append, set-id", 0o755, 0o6777, func(_, file string) error { return withFd(file, unix.O_WRONLY|unix.O_APPEND, write) }},
		{"truncate, set-id", 0o755, 0o6777, func(_, file string) error { return unix.Truncate(file, 0) }},
		{"O_TRUNC, set-id", 0o755, 0o6777, opensWith(unix.O_WRONLY | unix.O_TRUNC)},
		{"ACL, set-gid", 0o755, 0o2755, setxattr("system.posix_acl_access", groupACL(uint32(5001+shift)))},
		{"user attribute", 0o755, 0o660, setxattr("user.a", []byte("1"))},
		{"trusted attribute", 0o755, 0o644, setxattr("trusted.a", []byte("1"))},
		{"security attribute", 0o755, 0o644, setxattr("security.a", []byte("1"))},
		{"file capability", 0o755, 0o755, setxattr("security.capability", append([]byte{0, 0, 0, 2, 1}, make([]byte, 15)...))},
		{"chattr +d", 0o755, 0o644, func(_, file string) error { return changeFlags(file, flagNoDump, 0) }},
		{"chattr +a", 0o755, 0o644, func(_, file string) error {
			return errors.Join(changeFlags(file, flagAppend, 0), changeFlags(file, 0, flagAppend))
		}},
	}
}

// callOutcomes has each principal make each guarded call, and returns the error and what has become of the file. Fixtures are made in root, and tried in
// view, which is the same directory with ids that are shift higher.
func callOutcomes(t *testing.T, root, view string, shift int, who []principal) map[string]string {
	t.Helper()
	got := map[string]string{}
	for i, p := range who {
		p.uid, p.groups = p.uid+shift, append([]uint32(nil), p.groups...)
		for g := range p.groups {
			p.groups[g] += uint32(shift)
		}
		list := guardedCalls(shift)
		errs := make([]error, len(list))
		name := func(j int) string { return fmt.Sprintf("/%d-%d", i, j) }
		for j, a := range list {
			dir, file := root+name(j), root+name(j)+"/f"
			must(t, errors.Join(unix.Mkdir(dir, 0o700), os.WriteFile(file, []byte("x"), 0o600), unix.Chown(file, fixtureOwner, fixtureGroup),
				unix.Chmod(file, a.file), unix.Chown(dir, fixtureOwner, fixtureGroup), unix.Chmod(dir, a.dir)))
		}
		p.do(t, func() {
			for j, a := range list {
				errs[j] = a.try(view+name(j), view+name(j)+"/f")
			}
		})
		for j, a := range list {
			var st unix.Statx_t
			_ = unix.Statx(unix.AT_FDCWD, root+name(j)+"/f", unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, &st) // zeros if it is gone
			got[p.name+": "+a.name] = fmt.Sprintf("%v, then mode %o of %d:%d, %d bytes", errs[j], st.Mode, st.Uid, st.Gid, st.Size)
		}
	}
	return got
}

func sameOutcomes(t *testing.T, got, want map[string]string) {
	t.Helper()
	for what, w := range want {
		if got[what] != w {
			t.Errorf("%s: %q, want %q", what, got[what], w)
		}
	}
}

func outcomesIn(t *testing.T, dir string, who []principal) map[string]string {
	t.Helper()
	return callOutcomes(t, dir, dir, 0, who)
}

func TestPrivilegeFollowsCapabilities(t *testing.T) {
	t.Parallel()
	small(t, func(t *testing.T, c *cluster) {
		sameOutcomes(t, outcomesIn(t, c.folder(t), principals()), outcomesIn(t, reference(t), principals()))
	})
}

// TestTrustedAttributesAreListedByCapability: the kernel checks nothing of a listing.
func TestTrustedAttributesAreListedByCapability(t *testing.T) {
	t.Parallel()
	small(t, func(t *testing.T, c *cluster) {
		file := c.folder(t) + "/f"
		must(t, errors.Join(os.WriteFile(file, nil, 0o644), unix.Setxattr(file, "trusted.a", []byte("1"), 0)))
		for _, p := range []principal{{name: "root without capabilities"}, {name: "SYS_ADMIN", uid: 4002, caps: []int{unix.CAP_SYS_ADMIN}}} {
			var n int
			p.do(t, func() { n, _ = unix.Listxattr(file, nil) })
			if listed := n > 0; listed != (p.caps != nil) {
				t.Errorf("%s: listed is %v", p.name, listed)
			}
		}
	})
}

// userNamespace are the attributes of a process that is root of a user namespace whose ids begin at shift.
func userNamespace(shift int) *syscall.SysProcAttr {
	ids := []syscall.SysProcIDMap{{HostID: shift, Size: 65536}}
	return &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true,
		Credential: &syscall.Credential{}}
}

// asNamespaceRoot is what root of a user namespace can do to files of its own ids and to those of others.
func asNamespaceRoot(t *testing.T, dir string) string {
	t.Helper()
	shell(t, dir, `mkdir in out; echo x > in/f; echo x > in/g; echo x > in/s; echo x > out/f; echo x > out/g; chown -R 304001:304001 in; chown -R 4001:4001 out
		chmod 600 in/f out/f; chmod 1777 in out; chmod 4777 in/s`)
	cmd := exec.Command("sh", "-c", `try() { "$@" 2>/dev/null >/dev/null; echo "$*: $?"; }
		for d in in out; do
			try cat $d/f; try chmod 2750 $d/f; try chown 7:7 $d/f; try touch -d @5 $d/f; try rm -f $d/g; try mknod $d/null c 1 3
			stat -c '%n %a %u %g' $d/f
		done
		echo y >> in/s; stat -c %a in/s`)
	cmd.Dir, cmd.SysProcAttr = dir, userNamespace(300000)
	out, err := cmd.CombinedOutput()
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOSPC) {
		t.Skipf("no user namespaces here: %v", err)
	}
	must(t, err)
	return string(out)
}

func TestRootOfAUserNamespace(t *testing.T) {
	t.Parallel()
	small(t, func(t *testing.T, c *cluster) {
		if got, want := asNamespaceRoot(t, c.folder(t)), asNamespaceRoot(t, reference(t)); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	})
}

// idmappedView attaches a view of dir in which all ids are shift higher, and returns it.
func idmappedView(t *testing.T, dir string, shift int) (string, error) {
	t.Helper()
	holder := exec.Command("sleep", "600")
	holder.SysProcAttr = userNamespace(shift)
	if err := holder.Start(); err != nil {
		t.Skipf("no user namespaces here: %v", err)
	}
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", holder.Process.Pid))
	_, _ = holder.Process.Kill(), holder.Wait()
	must(t, err)
	defer ns.Close()
	tree, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	must(t, err)
	defer unix.Close(tree)
	if err := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns.Fd())}); err != nil {
		return "", err
	}
	view := reference(t)
	must(t, unix.MoveMount(tree, "", unix.AT_FDCWD, view, unix.MOVE_MOUNT_F_EMPTY_PATH))
	t.Cleanup(func() { must(t, unix.Unmount(view, unix.MNT_DETACH)) })
	return view, nil
}

// needIdmap skips a test on a kernel whose FUSE has no id-mapped mounts.
func needIdmap(t *testing.T) {
	t.Helper()
	if !linuxAtLeast(t, 6, 12) {
		t.Skip("needs Linux 6.12")
	}
}

// linuxAtLeast reports whether the running kernel has this version or a later one.
func linuxAtLeast(t testing.TB, wantMajor, wantMinor int) bool {
	t.Helper()
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	must(t, err)
	var major, minor int
	_, err = fmt.Sscanf(string(release), "%d.%d", &major, &minor)
	must(t, err)
	return major > wantMajor || major == wantMajor && minor >= wantMinor
}

func throughIdmap(t *testing.T, dir string) map[string]string {
	t.Helper()
	const shift = 300000
	view, err := idmappedView(t, dir, shift)
	must(t, err)
	return callOutcomes(t, dir, view, shift, principals()[:6])
}

func TestIdmappedMount(t *testing.T) {
	t.Parallel()
	needIdmap(t)
	small(t, func(t *testing.T, c *cluster) {
		if ns, _ := os.Readlink("/proc/self/ns/pid"); ns != "pid:[4026531836]" {
			t.Skip("needs the host's pid namespace")
		}
		sameOutcomes(t, throughIdmap(t, c.folder(t)), throughIdmap(t, reference(t)))
	})
}

// startContained starts strake with these arguments as a container does: in a pid namespace of its own, with Docker's default capabilities and
// SYS_ADMIN. /proc stays the host's. It returns the mount point and the process.
func startContained(t *testing.T, args ...string) (string, *os.Process) {
	t.Helper()
	needCluster(t)
	need(t, "setpriv")
	bin, err := strakeBinary()
	must(t, err)
	base := reference(t)
	mnt := filepath.Join(base, "mnt")
	must(t, os.Mkdir(mnt, 0o755))
	const caps = "-all,+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap,+net_bind_service,+net_raw,+sys_chroot,+mknod,+audit_write,+setfcap,+sys_admin"
	cmd := exec.Command("setpriv", append([]string{"--bounding-set", caps, bin, "--http", "none", "--mount", mnt}, args...)...)
	var log strings.Builder
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &log, &log, &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID}
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Errorf("the contained process: %v\n%s", err, log.String())
		}
		_ = unix.Unmount(mnt, unix.MNT_DETACH)
	})
	must(t, poll(startTimeout, func() error {
		if !isMounted(mnt) {
			return retry("nothing is mounted on %s", mnt)
		}
		return nil
	}))
	_, err = os.Stat(mnt) // It waits for the reply to INIT, before which the kernel refuses id-mapped mounts.
	must(t, err)
	return mnt, cmd.Process
}

func TestCallersOfAContainedClient(t *testing.T) {
	t.Parallel()
	need(t, "nsenter")
	mnt, process := startContained(t, "--role=all", "--data", t.TempDir())
	sub := func(name string) string {
		must(t, os.Mkdir(mnt+"/"+name, 0o755))
		return mnt + "/" + name
	}
	t.Run("outside", func(t *testing.T) {
		sameOutcomes(t, outcomesIn(t, sub("outside"), principals()), outcomesIn(t, reference(t), principals()))
	})
	t.Run("root of a user namespace", func(t *testing.T) {
		if got, want := asNamespaceRoot(t, sub("userns")), asNamespaceRoot(t, reference(t)); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	})
	t.Run("inside", func(t *testing.T) { // A write keeps set-gid without group execute for members alone, so the client must see the groups.
		dir := sub("inside")
		shell(t, dir, "echo x > f; chgrp 5000 f; chmod 2664 f")
		got := run(t, "", "nsenter", "--pid", "-t", strconv.Itoa(process.Pid), "setpriv", "--reuid=4002", "--regid=4002", "--groups=5000",
			"sh", "-c", "echo y >> $0; stat -c %a $0", dir+"/f")
		if got != "2664\n" {
			t.Errorf("mode %q after a member's write, want 2664", got)
		}
	})
}

// TestIdmappedMountOfAContainedClient: its requests have neither ids nor a thread, and the kernel's check is all there is.
func TestIdmappedMountOfAContainedClient(t *testing.T) {
	t.Parallel()
	needIdmap(t)
	mnt, _ := startContained(t, "--role=all", "--data", t.TempDir(), "-o", "idmap")
	sameOutcomes(t, throughIdmap(t, mnt), throughIdmap(t, reference(t)))
}

// TestSquashBoundsPrivileges: where root is squashed no capability counts, and supplementary groups do, also if the client cannot see them.
func TestSquashBoundsPrivileges(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true})
	m := &mounts{cluster: c, at: c.dirs()}
	shell(t, c.mnt, `mkdir group rootgroup; echo x > secret; chown 4001:4001 secret; chmod 600 secret; chgrp 5000 group; chmod 770 group rootgroup`)
	m.nodemap(t, "add lab", "modify --name lab --property trusted --value 1", "add_range --name lab --range role:client")
	unseen, _ := startContained(t, append(c.trust(), "--role=client", "--mgs", c.mgs, "--node-name", "contained")...)
	places := []string{unseen, c.mnt} // The second was mounted before the nodemap was made, so that its requests may carry no ids.
	all := []int{unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH, unix.CAP_FOWNER, unix.CAP_CHOWN}
	for i, mnt := range places {
		name := "/d" + strconv.Itoa(i)
		for _, p := range []principal{{name: "root", caps: all}, {name: "capable user", uid: 4002, groups: []uint32{0}, caps: all}} {
			p.do(t, func() {
				is(t, p.name+" reads", opensWith(unix.O_RDONLY)("", mnt+"/secret"), unix.EACCES)
				is(t, p.name+" takes a file", unix.Chown(mnt+"/secret", 4002, -1), unix.EPERM)
				is(t, p.name+" uses group 0", unix.Mkdir(mnt+"/rootgroup"+name, 0o755), unix.EACCES)
			})
		}
		principal{caps: all}.do(t, func() { is(t, "root uses a group", unix.Mkdir(mnt+"/group"+name, 0o755), unix.EACCES) })
		principal{uid: 4001, groups: []uint32{5000}}.do(t, func() {
			is(t, "the owner reads", opensWith(unix.O_RDONLY)("", mnt+"/secret"), nil)
			is(t, "a member's mkdir", unix.Mkdir(mnt+"/group"+name, 0o755), nil)
			is(t, "a member's chgrp", unix.Chown(mnt+"/group"+name, -1, 5000), nil)
		})
	}
	m.client(t, 0).terminate(t)
	m.startClient(t, 0)
	_, err := idmappedView(t, c.mnt, 300000)
	is(t, "an id-mapped mount of a squashed client", err, unix.EINVAL)

	t.Run("a signal does not end the call of a caller that cannot be seen", func(t *testing.T) {
		mds := c.node(t, "mds").cmd.Process
		c.node(t, "mds").signal(t, syscall.SIGSTOP)
		defer mds.Signal(syscall.SIGCONT)
		thread, result := make(chan int), make(chan error, 1)
		go func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			thread <- unix.Gettid()
			result <- unix.Access(unseen+"/none", 0)
		}()
		id := <-thread
		for range 10 {
			time.Sleep(100 * time.Millisecond) // The client looks at interrupted requests five times a second.
			_ = unix.Tgkill(os.Getpid(), id, unix.SIGURG)
		}
		must(t, mds.Signal(syscall.SIGCONT))
		is(t, "the interrupted call", <-result, unix.ENOENT)
	})
}

func TestQuotaExemptsByCapability(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layoutAll, clusterOptions{})
	shell(t, c.mnt, "chmod 777 .; : > f; chown 4002 f; chmod 666 f")
	c.lfs(t, "setquota", "-u", "4002", "-B", "1M", "-I", "1", c.mnt)
	write := func() error {
		return withFd(c.mnt+"/f", unix.O_WRONLY|unix.O_SYNC, func(fd int) error {
			for range 3 {
				if _, err := unix.Write(fd, make([]byte, 1<<20)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	principal{}.do(t, func() { is(t, "root without capabilities writes", write(), unix.EDQUOT) })
	principal{uid: 4002}.do(t, func() { is(t, "the user creates", unix.Mkdir(c.mnt+"/d", 0o755), unix.EDQUOT) })
	principal{uid: 4002, caps: []int{unix.CAP_SYS_ADMIN}}.do(t, func() {
		is(t, "a capable user creates", unix.Mkdir(c.mnt+"/d", 0o755), nil)
		is(t, "a capable user writes", write(), nil)
	})
}
