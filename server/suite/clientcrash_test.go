package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/mounttab"
)

// crashWorker kills a client's worker, and waits until another one serves. It skips the test on a kernel that cannot resend requests.
func (m *mounts) crashWorker(t testing.TB, n *node) {
	t.Helper()
	must(t, poll(time.Minute, func() error { // A crash before that is a start that fails.
		if n.count("strake is up") == 0 {
			return retry("the client is still starting")
		}
		return nil
	}))
	before := n.count("strake is up")
	must(t, syscall.Kill(n.workerPID(), syscall.SIGKILL))
	must(t, poll(time.Minute, func() error {
		if !linuxAtLeast(t, 6, 9) && n.count("only from Linux 6.9") > 0 {
			<-n.done
			n.cmd = nil
			t.Skip("the kernel cannot resend requests, and the mount has ended")
		}
		if n.count("strake is up") == before {
			return retry("no worker has taken over:\n%s", m.complaints())
		}
		return nil
	}))
}

func TestMountOutlivesItsWorker(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	dirs, client := m.folders(t), m.client(t, 0)
	shell(t, dirs[0], "mkdir work && for f in read written locked renamed mapped; do echo old > $f; done && seq 300000 > large && touch work/entry")
	bound := t.TempDir()
	must(t, unix.Mount(dirs[0]+"/work", bound, "", unix.MS_BIND, ""))
	defer unix.Unmount(bound, unix.MNT_DETACH)
	job := exec.Command("sh", "-c", "read -r go && /bin/pwd && ls")
	var jobSays bytes.Buffer
	job.Dir, job.Stdout, job.Stderr = dirs[0]+"/work", &jobSays, &jobSays
	goOn, err := job.StdinPipe()
	must(t, errors.Join(err, job.Start()))

	read, locked := openForTest(t, dirs[0]+"/read", os.O_RDONLY), openForTest(t, dirs[0]+"/locked", os.O_RDONLY)
	written, listing := openForTest(t, dirs[0]+"/written", os.O_RDWR), openForTest(t, dirs[0]+"/work", os.O_RDONLY)
	wantText(t, read, "old\n")
	removed := openForTest(t, dirs[0]+"/removed", os.O_RDWR|os.O_CREATE)
	must(t, os.Remove(removed.Name()))
	must(t, flock(locked, unix.LOCK_EX))
	_, err = written.WriteAt([]byte("new"), 0)
	must(t, err)
	mapping, err := unix.Mmap(int(openForTest(t, dirs[0]+"/mapped", os.O_RDWR).Fd()), 0, 4, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(mapping)
	shell(t, dirs[0], "echo old > first && ln first second && cat renamed first second")
	large, j := openForTest(t, dirs[0]+"/large", os.O_RDONLY), &jobs{t: t}
	want, err := os.ReadFile(large.Name())
	must(t, err)
	defer j.stop()
	survives := linuxAtLeast(t, 6, 9)
	j.repeat("the reader", func() error {
		got := make([]byte, len(want))
		_, err := large.ReadAt(got, 0)
		if err != nil && !survives { // The mount ends with the crash.
			return nil
		}
		if err != nil || !bytes.Equal(got, want) {
			return fmt.Errorf("wrong bytes, or %w", err)
		}
		return unix.Fadvise(int(large.Fd()), 0, 0, unix.FADV_DONTNEED)
	})

	copy(mapping, "new") // Any close of the file writes it back, so it may or may not be lost.
	m.crashWorker(t, client)
	shell(t, dirs[1], "flock -n locked true && echo new | dd of=read conv=notrunc status=none && mv renamed moved && mv first third && mv second fourth && chmod 600 large")
	wantText(t, read, "new\n")
	shell(t, dirs[0], `set -x; test ! -e renamed && test ! -e first && test ! -e second && cmp third fourth && test "$(stat -c %a large)" = 600 && echo again > written && cmp mapped `+dirs[1]+"/mapped")
	shell(t, bound, "test -e entry")
	if names, err := listing.Readdirnames(0); err != nil || len(names) != 1 {
		t.Errorf("the open directory lists %v, %v", names, err)
	}
	_, err = goOn.Write([]byte("go\n"))
	if err = errors.Join(err, job.Wait()); err != nil || jobSays.String() != job.Dir+"\nentry\n" {
		t.Errorf("the job in its working directory: %q, %v", &jobSays, err)
	}
	lost := func() {
		_, err = written.WriteAt([]byte("x"), 0)
		is(t, "a write through the handle that may have lost one", err, unix.EIO)
		is(t, "its fsync", written.Sync(), unix.EIO)
		_, err = removed.ReadAt(make([]byte, 1), 0)
		is(t, "a read of the removed file", err, unix.EIO)
		is(t, "a truncate of the written file", written.Truncate(0), unix.EIO)
		is(t, "the handle that has lost its lock", flock(locked, unix.LOCK_EX), unix.EIO)
		wantText(t, read, "new\n")
	}
	lost()
	mustRestartClient(t, m.at[0])
	lost()
	m.crashWorker(t, client)
	lost()
	shell(t, dirs[0], `test "$(cat written)" = again`)
	is(t, "its close", written.Close(), unix.EIO)
	if events := m.param(t, client.name, "events"); !strings.Contains(events, "has crashed") {
		t.Errorf("events: %s", events)
	}
}

// TestHardLinksOpenAfterACrash: the kernel's inode from before the crash is kept by the other name, and by an open file.
func TestHardLinksOpenAfterACrash(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	dirs := m.folders(t)
	shell(t, dirs[0], "echo old | tee a >c; ln a b; ln c d; ln -s a e")
	must(t, os.Link(dirs[0]+"/e", dirs[0]+"/f"))
	shell(t, dirs[0], "cat a b c d e f")
	kept := openForTest(t, dirs[0]+"/c", os.O_RDONLY)
	m.crashWorker(t, m.client(t, 0))
	wantOutput(t, dirs[0], "cat a b c d e f | uniq", "old")
	_ = kept.Close() // The kernel forgets the old inode, and keeps the new one.
	shell(t, dirs[1], "echo new | tee a >c; rm d")
	wantOutput(t, dirs[0], "test ! -e d; cat a b c e f | uniq", "new")
	m.crashWorker(t, m.client(t, 0))
	shell(t, dirs[1], "mv a g; mv b h; mv c i")
	wantOutput(t, dirs[0], "test ! -e a; test ! -e b; test ! -e c; cat g h i | uniq", "new")
}

// TestCrashWhileAnOSTIsDown holds that the size of one open file does not keep the mount from being served.
func TestCrashWhileAnOSTIsDown(t *testing.T) { // Not in parallel: another test's child would close the written file, and wait for the OST.
	m := newMounts(t, 1)
	dir := m.folder(t)
	m.setstripe(t, dir+"/log", 2, "64k")
	written, read := openForTest(t, dir+"/log", os.O_WRONLY), openForTest(t, dir+"/log", os.O_RDONLY)
	_, err := written.WriteString("line\n")
	must(t, errors.Join(err, written.Sync()))
	oss := m.server(t, 0)
	oss.kill(t)
	m.crashWorker(t, m.client(t, 0))
	must(t, os.Mkdir(dir+"/served", 0o755))
	oss.again(t)
	wantText(t, read, "line\n")
}

// TestMountEndsWithItsSupervisor: by a kill of the process that was started, and by the third crash in a minute.
func TestMountEndsWithItsSupervisor(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	dead := func(i int) {
		within(t, 2*time.Minute, "the mount's end", func() error { return awaitDeadMount(m.at[i]) })
	}
	worker := m.client(t, 0).workerPID()
	m.client(t, 0).kill(t)
	dead(0)
	m.client(t, 0).unblock()
	must(t, poll(time.Minute, func() error {
		if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", worker)); len(line) > 0 {
			return retry("the worker lives")
		}
		return nil
	}))

	n := m.client(t, 1)
	m.crashWorker(t, n)
	m.crashWorker(t, n)
	must(t, syscall.Kill(n.workerPID(), syscall.SIGKILL))
	within(t, time.Minute, "the supervisor's end", func() error { <-n.done; return nil })
	if n.cmd = nil; cmdStatus(n.err) != 1 || n.count("crashed 3 times") == 0 {
		t.Errorf("%v\n%s", n.err, m.complaints())
	}
}

// TestMountEndsWithAClientKilledAtOnce kills the started process while the new mount answers the client's own first requests.
func TestMountEndsWithAClientKilledAtOnce(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	n := m.client(t, 0)
	for range 20 {
		n.kill(t)
		within(t, 2*time.Minute, "the mount's end", func() error { return awaitDeadMount(m.at[0]) })
		n.unblock()
		must(t, n.start())
		within(t, time.Minute, "the new mount", func() error {
			for { // Without a pause, because the moment is short.
				if e, _ := mounttab.At(m.at[0]); e.Type == mounttab.Strake && unix.Statfs(m.at[0], new(unix.Statfs_t)) == nil {
					return nil
				}
			}
		})
	}
}

// awaitDeadMount returns when calls fail with ENOTCONN. It hangs with the mount.
func awaitDeadMount(dir string) error {
	return poll(time.Minute, func() error {
		if err := unix.Statfs(dir, new(unix.Statfs_t)); !errors.Is(err, unix.ENOTCONN) {
			return retry("%s: %v", dir, err)
		}
		return nil
	})
}

// TestSignalToTheGroupIsOneStop: systemd and a terminal signal the supervisor and its worker, and that is not the second signal of a forced stop.
func TestSignalToTheGroupIsOneStop(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	n := m.client(t, 0)
	mustRestartClient(t, m.at[0])
	openForTest(t, m.folder(t)+"/busy", os.O_RDWR|os.O_CREATE) // The stop then takes its time.
	must(t, syscall.Kill(n.workerPID(), syscall.SIGTERM))
	n.terminate(t)
}

// restartClients replaces the clients that carry the load.
func (r *machineRoom) restartClients(*roomHost) roomFault {
	for _, dir := range r.at[:2] {
		within(r.t, tortureStall, "the restart of "+dir, func() error {
			_, err := restartClient(dir)
			return err
		})
		r.load.goesOn()
	}
	return roomFault{unnamed: true}
}

// crashClient kills the worker of the third client, which has a mirrored file open for reading and one for writing.
func (r *machineRoom) crashClient(*roomHost) roomFault {
	t, dirs, client := r.t, r.folders(r.t), r.client(r.t, 2)
	shell(t, dirs[0], "seq 3 > read && seq 100000 > written")
	read, written := openForTest(t, dirs[2]+"/read", os.O_RDONLY), openForTest(t, dirs[2]+"/written", os.O_WRONLY)
	wantText(t, read, "1\n2\n3\n")
	_, err := written.WriteAt([]byte("1\n"), 0)
	must(t, err)
	r.crashWorker(t, client)
	shell(t, dirs[0], "echo 4 >> read && seq 100000 | cmp - written")
	wantText(t, read, "1\n2\n3\n4\n")
	is(t, "the close of the written file", written.Close(), unix.EIO)
	must(t, read.Close())
	client.terminate(t) // A third crash within a minute would end the mount.
	r.startClient(t, 2)
	return roomFault{parts: []string{r.at[2]}, unnamed: true}
}
