package suite

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// workIn starts a thread whose working directory is dir, and returns its getcwd(2).
func workIn(t *testing.T, dir string) (getcwd func() (string, error)) {
	t.Helper()
	calls, done := make(chan func()), make(chan struct{})
	go func() {
		runtime.LockOSThread() // For good: the thread ends with the goroutine.
		for call := range calls {
			call()
			done <- struct{}{}
		}
	}()
	onThread := func(call func() error) (err error) {
		calls <- func() { err = call() }
		<-done
		return err
	}
	must(t, onThread(func() error { return unix.Unshare(unix.CLONE_FS) }))
	t.Cleanup(func() {
		_ = onThread(func() error { return unix.Chdir("/") })
		close(calls)
	})
	must(t, onThread(func() error { return unix.Chdir(dir) }))
	return func() (cwd string, err error) {
		err = onThread(func() (err error) {
			cwd, err = unix.Getwd()
			return err
		})
		return cwd, err
	}
}

// occupy makes root/job/tmp with a tmpfs on it, and a thread that works in root/job. It returns a check that both are still there.
func occupy(t *testing.T, root string) (check func(after string)) {
	t.Helper()
	job := root + "/job"
	must(t, os.MkdirAll(job+"/tmp", 0o755))
	must(t, unix.Mount("none", job+"/tmp", "tmpfs", 0, "size=64k"))
	t.Cleanup(func() { _ = unix.Unmount(job+"/tmp", unix.MNT_DETACH) })
	must(t, os.WriteFile(job+"/tmp/mark", nil, 0o644))
	getcwd := workIn(t, job)
	return func(after string) {
		t.Helper()
		if cwd, err := getcwd(); err != nil || cwd != job {
			t.Errorf("getcwd after %s: %q, %v", after, cwd, err)
		}
		if _, err := os.Stat(job + "/tmp/mark"); err != nil {
			t.Errorf("the mount below is gone after %s: %v", after, err)
		}
	}
}

// namesAfterRestart: a restarted MDS has forgotten the locks under which b's kernel has cached names and attributes.
func namesAfterRestart(t *testing.T, m *mounts, a, b string) {
	check := occupy(t, b)
	for _, name := range []string{"conf", "gone", "mode"} {
		must(t, os.WriteFile(b+"/"+name, []byte("old"), 0o644))
		holdsOnAll(t, []string{b}, name, "old")
	}
	must(t, os.Mkdir(b+"/out", 0o755))
	mds := m.node(t, "mds")
	mds.terminate(t)
	mds.again(t)
	must(t, errors.Join(os.Rename(a+"/conf", a+"/conf.old"), os.WriteFile(a+"/conf", []byte("new"), 0o644), os.Remove(a+"/gone"),
		os.Chmod(a+"/mode", 0o600), os.Rename(a+"/out", a+"/out.old"), os.Mkdir(a+"/out", 0o755)))
	holdsOnAll(t, []string{b}, "conf", "new")
	is(t, "a removed name", unix.Access(b+"/gone", unix.F_OK), unix.ENOENT)
	if info, err := os.Stat(b + "/mode"); err != nil || info.Mode() != 0o600 {
		t.Errorf("after chmod: %v, %v", info, err)
	}
	must(t, os.WriteFile(b+"/out/result", []byte("done"), 0o644))
	holdsOnAll(t, []string{a}, "out/result", "done")
	check("a restart of the MDS")
}

// dropLocks makes the second mount give up its locks on names. Two clients with process number 1 have no parameter socket each, and an ordinary
// user's lies elsewhere, so a restart of the MDS takes their locks.
func dropLocks(t *testing.T, m *mounts) {
	t.Helper()
	if client := m.client(t, 1); !inPIDNamespace(client.args[1]) && client.args[0] != "setpriv" {
		_, err := m.lctlOf(t, []string{client.name}, "set_param", "ldlm.namespaces.*mdc*.lru_size=clear")
		must(t, err)
		return
	}
	m.node(t, "mds").terminate(t)
	m.node(t, "mds").again(t)
}

// placesOutliveLocks: a name whose lock goes is still true.
func placesOutliveLocks(t *testing.T, m *mounts, a, b string) {
	check := occupy(t, b)
	dropLocks(t, m)
	check("its locks were given up")
	must(t, errors.Join(os.Chmod(a+"/job", 0o750), os.Chmod(a, 0o750)))
	check("chmod by the other mount")
	must(t, os.Mkdir(a+"/busy", 0o755))
	churn := func(dir, own, other string) func() error {
		return func() error {
			made := errors.Join(os.Mkdir(dir+own, 0o755), os.Rename(dir+own, dir+own+".2"))
			_, _ = os.Stat(dir + other + ".2") // It is there at times.
			return errors.Join(made, os.Remove(dir+own+".2"))
		}
	}
	sideBySide(t, churn(a+"/busy/", "a", "b"), churn(b+"/busy/", "b", "a"))
	check("contention in another directory")
}

// placesFollowRenames: getcwd never fails in a directory that the other mount has renamed, and comes to tell its new path.
func placesFollowRenames(t *testing.T, m *mounts, a, b string) {
	must(t, errors.Join(os.Mkdir(b+"/job", 0o755), os.Mkdir(b+"/elsewhere", 0o755)))
	getcwd, from := workIn(t, b+"/job"), "/job"
	for i, to := range []string{"/job.1", "/elsewhere/job.2", "/job.3", "/elsewhere/job.4"} {
		if i >= 2 { // Without its lock the mount is not told of the rename.
			dropLocks(t, m)
		}
		must(t, os.Rename(a+from, a+to))
		if i >= 1 {
			is(t, "the old name", unix.Access(b+from, unix.F_OK), unix.ENOENT)
		}
		must(t, poll(10*time.Second, func() error {
			cwd, err := getcwd()
			if err == nil && cwd != b+to {
				return retry("getcwd is %s after the rename to %s", cwd, to)
			}
			return err
		}))
		from = to
	}
	// rename(2) looks its names up with locks held that the kernel needs to move a directory's dentry. The pauses make it meet the client's own
	// lookup of the new path.
	must(t, os.Mkdir(a+"/third", 0o755))
	for i := range size(4, 1000) {
		d := fmt.Sprint("/d", i)
		must(t, errors.Join(os.Mkdir(b+d, 0o755), os.Rename(a+d, a+"/elsewhere"+d)))
		_ = unix.Nanosleep(&unix.Timespec{Nsec: int64(i%40) * 60_000}, nil)
		must(t, unix.Rename(b+"/elsewhere"+d, b+"/third"+d))
	}
}

// TestPlacesFollowRenamesWithASlowMDS: the lookup of a directory's old name waits for the move, however slowly the new path is found.
func TestPlacesFollowRenamesWithASlowMDS(t *testing.T) {
	m := faulty(t, 2)
	dirs := m.folders(t)
	m.fail(t, "mds", "delay_request", "60", "op:parents")
	placesFollowRenames(t, m, dirs[0], dirs[1])
}

// fstatBesideRenames: b's creates keep its kernel's lock of the directory taken while a renames files that b has open, every second one with two names.
func fstatBesideRenames(t *testing.T, _ *mounts, a, b string) {
	var files []*os.File
	for i := range 12 {
		files = append(files, openFile(t, fmt.Sprint(b, "/f", i), unix.O_RDONLY|unix.O_CREAT))
		if i%2 == 1 {
			must(t, os.Link(fmt.Sprint(b, "/f", i), fmt.Sprint(b, "/link", i)))
		}
	}
	made, next := 0, 0
	sideBySide(t, func() error {
		made++
		return os.WriteFile(fmt.Sprint(b, "/new", made), nil, 0o644)
	}, func() (err error) {
		for ; next < len(files) && err == nil; next++ {
			err = os.Rename(fmt.Sprint(a, "/f", next), fmt.Sprint(a, "/g", next))
			_, statErr := files[next].Stat()
			is(t, "the old name", unix.Access(fmt.Sprint(b, "/f", next), unix.F_OK), unix.ENOENT)
			err = errors.Join(err, statErr)
		}
		time.Sleep(time.Millisecond) // Nothing is left to do while the creates go on.
		return err
	})
}

// unlinksCross: each mount holds its kernel's lock of the directory for an unlink that recalls a name from the other mount's kernel.
func unlinksCross(t *testing.T, _ *mounts, a, b string) {
	const rounds = 10
	for i := range rounds {
		dir := fmt.Sprint("/", i)
		must(t, errors.Join(os.Mkdir(a+dir, 0o755), os.WriteFile(a+dir+"/x", nil, 0o644), os.WriteFile(a+dir+"/y", nil, 0o644)))
		holdsOnAll(t, []string{b}, dir+"/x", "")
	}
	within(t, 15*time.Second, "unlinks that cross", func() error {
		for i := range rounds {
			dir, other := fmt.Sprint("/", i), make(chan error, 1)
			go func() { other <- unix.Unlink(b + dir + "/y") }()
			if err := errors.Join(unix.Unlink(a+dir+"/x"), <-other); err != nil {
				return err
			}
			if unix.Access(a+dir+"/y", unix.F_OK) == nil || unix.Access(b+dir+"/x", unix.F_OK) == nil {
				return fmt.Errorf("a removed name is still found in %s", dir)
			}
		}
		return nil
	})
}

// TestARefusedLookupTakesNoNameAway: the kernel lets root pass, and only the MDT refuses it once it is squashed.
func TestARefusedLookupTakesNoNameAway(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{tls: true, clients: 2})
	m, home := &mounts{cluster: c, at: c.dirs()}, c.mnt+"/home"
	must(t, errors.Join(os.MkdirAll(home+"/job", 0o755), os.Chmod(home, 0o700), os.Chown(home, 4001, 4001)))
	getcwd := workIn(t, home+"/job")
	m.nodemap(t, "add lab", "modify --name lab --property trusted --value 1", "add_range --name lab --range role:client")
	_, err := c.lctlOf(t, []string{"client"}, "set_param", "ldlm.namespaces.*mdc*.lru_size=clear")
	must(t, err)
	is(t, "a name that the kernel does not have", unix.Access(home+"/other", unix.F_OK), unix.EACCES)
	t.Log("a name that it has:", unix.Access(home+"/job", unix.F_OK)) // Refused or not, as caches have it.
	if cwd, err := getcwd(); err != nil || cwd != home+"/job" {
		t.Errorf("getcwd: %q, %v", cwd, err)
	}
	owner := principal{uid: 4001}
	owner.do(t, func() { is(t, "rename", unix.Rename(m.at[1]+"/home/job", m.at[1]+"/home/moved"), nil) })
	owner.do(t, func() { is(t, "the old name", unix.Access(home+"/job", unix.F_OK), unix.ENOENT) })
	must(t, poll(10*time.Second, func() error {
		if cwd, err := getcwd(); cwd != home+"/moved" {
			return retry("getcwd after a rename by the other mount: %q, %v", cwd, err)
		}
		return nil
	}))
}
