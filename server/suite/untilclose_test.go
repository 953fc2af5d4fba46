package suite

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestWriteBackUntilClose has the mount option writeback=close. The simulation tests its deadline, and closes that are given up.
func TestWriteBackUntilClose(t *testing.T) {
	m := newDeferringMounts(t, "writeback=close")
	for _, c := range []struct {
		name string
		test func(t *testing.T, here, there string)
	}{
		{"one request", m.newFileTakesOneRequest},
		{"nothing is left", m.returnedCallsAreAcknowledged},
		{"open files", m.recallKeepsOpenFiles},
		{"each other", m.mountsRecallEachOther},
		{"quota", m.deferredQuotaIsExact},
		{"changelog and jobs", m.deferredChangesAreLogged},
		{"settings", m.settingsEndTerms},
		{"refusal", m.refusalFailsOnlyItsOwnCall},
		{"open file", m.lossOfOpenFileIsReported},
		{"children", m.childrenEndWithoutTheMDS},
		{"nodemap", m.confinedMountIsSynchronous},
	} {
		t.Run(c.name, func(t *testing.T) {
			name := "/" + strings.ReplaceAll(c.name, " ", "_")
			must(t, os.Mkdir(m.at[0]+name, 0o777))
			must(t, os.Chmod(m.at[0]+name, 0o777))
			c.test(t, m.at[0]+name, m.at[1]+name)
		})
	}
}

// unpackFile makes a file with the calls of tar.
func unpackFile(t *testing.T, dir string) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	f, err := os.CreateTemp(dir, "")
	must(t, err)
	_, err = f.Write(make([]byte, 5000))
	must(t, err)
	must(t, os.Chtimes(f.Name(), time.Unix(1, 0), time.Unix(2, 0)))
	must(t, f.Chown(7, 8))
	must(t, f.Chmod(0o640))
	must(t, f.Close())
}

func (m *mounts) newFileTakesOneRequest(t *testing.T, here, there string) {
	const files = 100
	before := m.requestKinds(t)
	for range files {
		unpackFile(t, here)
	}
	after := m.requestKinds(t)
	for _, op := range []string{"create", "open", "lookup", "setattr", "write_data", "report_sizes"} {
		if after[op] != before[op] {
			t.Errorf("%d requests %s", after[op]-before[op], op)
		}
	}
	// On a busy host a file may stay open until its create is due.
	if batches := after["batch"] - before["batch"]; batches < files || batches > files+files/10 {
		t.Errorf("%d batches for %d files", batches, files)
	}
	wantOutput(t, there, "stat -c '%u %g %a %Y %s' * | uniq -c", "100 7 8 640 2 5000")
}

// returnedCallsAreAcknowledged counts at the MDT, since any look through the other mount would recall what is deferred.
func (m *mounts) returnedCallsAreAcknowledged(t *testing.T, here, _ string) {
	for _, script := range []string{
		"mkdir d", "echo 1 >d/f", "echo 2 >>d/f", "chmod 600 d/f", "setfattr -n user.a d/f", "ln -s f l", "mv d/f d/g", "rm d/g", "rmdir d",
	} {
		before := m.number(t, "mds", "mdt.*.writeback_changes")
		shell(t, here, script)
		left := m.number(t, "client", "llite.*.writeback_changes")
		if stored := m.number(t, "mds", "mdt.*.writeback_changes") - before; left != 0 || stored == 0 {
			t.Errorf("after %q, %d changes are deferred and %d stored", script, left, stored)
		}
	}
}

func (m *mounts) refusalFailsOnlyItsOwnCall(t *testing.T, here, there string) {
	for name, call := range map[string]func(dir string) error{
		"close":  func(dir string) error { return os.WriteFile(dir+"/new", []byte("lost"), 0o644) },
		"mkdir":  func(dir string) error { return os.Mkdir(dir+"/new", 0o755) },
		"unlink": func(dir string) error { return unix.Unlink(dir + "/old") },
		"chmod":  func(dir string) error { return os.Chmod(dir+"/old", 0o600) },
		"rename": func(dir string) error { return unix.Rename(dir+"/old", dir+"/new") },
	} {
		dir := here + "/" + name
		must(t, os.Mkdir(dir, 0o755))
		shell(t, dir, "echo kept >old; chmod 644 old")
		m.fail(t, "mds", "error_reply", "ENOSPC", "op:batch")
		if err := call(dir); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("%s returns %v", name, err)
		}
		m.fail(t, "mds", "0", "0", "")
		for _, at := range []string{dir, there + "/" + name} {
			wantOutput(t, at, "test -e new || stat -c '%n %a %s' *; mkdir other; rmdir other", "old 644 5")
		}
	}
}

// lossOfOpenFileIsReported: calls by path must not succeed on the strength of a close that is still to come.
func (m *mounts) lossOfOpenFileIsReported(t *testing.T, here, there string) {
	for name, script := range map[string]string{"fsync": "! sync .", "chmod": "! chmod 600 new", "rename": "! mv new old"} {
		dir := here + "/" + name
		must(t, os.Mkdir(dir, 0o755))
		shell(t, dir, "echo kept >old")
		f, err := os.Create(dir + "/new")
		must(t, err)
		must(t, f.Sync())
		m.fail(t, "mds", "error_reply", "ENOSPC", "op:batch")
		_, err = f.WriteString("lost")
		must(t, err)
		shell(t, dir, script)
		if err := f.Close(); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("the close after the %s returns %v", name, err)
		}
		m.fail(t, "mds", "0", "0", "")
		wantOutput(t, there+"/"+name, "cat old", "kept")
	}
}

// childrenEndWithoutTheMDS: a child may be the command that brings the MDS back, and the kernel cannot kill one that is exiting.
func (m *mounts) childrenEndWithoutTheMDS(t *testing.T, here, there string) {
	m.holdBatches(t)
	f, err := os.Create(here + "/log")
	must(t, err)
	defer f.Close()
	_, err = f.WriteString("parent ")
	must(t, err)
	child := func(script string) func() error {
		command := exec.Command("sh", "-c", script)
		command.Stdout = f
		return command.Run
	}
	within(t, startTimeout, "a child that has inherited the file", child("exec >&-"))
	m.node(t, "mds").kill(t)
	within(t, startTimeout, "a child that has written", child("echo child"))
	m.node(t, "mds").again(t)
	must(t, f.Close())
	wantOutput(t, there, "cat log", "parent child")
}
