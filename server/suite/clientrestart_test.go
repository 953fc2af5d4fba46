package suite

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/ui/param"
	"golang.org/x/sys/unix"
)

// workerPID is the process that does a node's work: for a client without servers, the child of the started one.
func (n *node) workerPID() int { return workerOf(n.cmd.Process.Pid) }

// workerOf returns a supervisor's newest living worker, and pid for any other process.
func workerOf(pid int) int {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // The pattern is valid.
	worker := pid
	for _, list := range lists {
		children, _ := os.ReadFile(list) // The thread may have ended.
		for _, child := range strings.Fields(string(children)) {
			if line, _ := os.ReadFile("/proc/" + child + "/cmdline"); bytes.Contains(line, []byte("\x00--worker=")) {
				worker, _ = strconv.Atoi(child)
			}
		}
	}
	return worker
}

// count is how often the node has logged a text since its start.
func (n *node) count(text string) int { return bytes.Count(n.lastRun(), []byte(text)) }

// restartClient runs strake client restart, and returns how long it says that programs have waited.
func restartClient(args ...string) (time.Duration, error) {
	out, err := output("", append([]string{builtBinary, "client", "restart"}, args...)...)
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}
	_, pause, _ := strings.Cut(out, "programs waited ")
	return time.ParseDuration(strings.TrimSpace(pause))
}

func mustRestartClient(t testing.TB, args ...string) {
	t.Helper()
	_, err := restartClient(args...)
	must(t, err)
}

// jobs are applications that run until stop.
type jobs struct {
	t       *testing.T
	running sync.WaitGroup
	stopped atomic.Bool
}

// repeat calls step until stop or its first error, and at least once.
func (j *jobs) repeat(name string, step func() error) {
	j.running.Go(func() {
		for more := true; more; more = !j.stopped.Load() {
			if err := step(); err != nil {
				j.t.Errorf("%s: %v", name, err)
				return
			}
		}
	})
}

func (j *jobs) stop() {
	j.stopped.Store(true)
	j.running.Wait()
}

// exercise runs fsx on a file, through the given mounts' paths in turn.
func (j *jobs) exercise(paths ...string) {
	var all []*exerciser
	for i, path := range paths {
		x := newExerciser(j.t, path, seed(j.t)+uint64(i))
		x.sync = len(paths) > 1
		j.t.Cleanup(x.close)
		all = append(all, x)
	}
	var want []byte
	j.repeat("fsx on "+paths[0], func() error {
		for _, x := range all {
			x.want = want
			if err := x.step(); err != nil {
				return fmt.Errorf("%w\nlast operations:\n%s", err, strings.Join(x.trace, "\n"))
			}
			want = x.want
		}
		return nil
	})
}

// transact keeps SQLite writing, and returns the check of its database.
func (j *jobs) transact(db, journal string) (check func()) {
	sql := func(text string) string {
		out, err := output("", "sqlite3", "-bail", "-cmd", ".timeout 600000", db, text)
		if err != nil {
			j.t.Errorf("sqlite3 %s: %v: %s", db, err, out)
			j.stopped.Store(true)
		}
		return strings.TrimSpace(out)
	}
	sql("PRAGMA journal_mode=" + journal + "; CREATE TABLE log(text TEXT);")
	var rows atomic.Int64
	for range 2 {
		j.repeat("sqlite", func() error {
			sql(strings.Repeat("BEGIN IMMEDIATE; INSERT INTO log VALUES(hex(randomblob(500))); COMMIT;", 20))
			rows.Add(20)
			return nil
		})
	}
	return func() {
		if got, want := sql("PRAGMA integrity_check; SELECT count(*) FROM log;"), fmt.Sprint("ok\n", rows.Load()); got != want {
			j.t.Errorf("%s: %q, want %q", db, got, want)
		}
	}
}

// runProgram runs a copy of the shell that lies on the mount, has no name any more, and works in dir.
func (j *jobs) runProgram(dir string) {
	shell(j.t, dir, "cp /bin/sh sh")
	cmd := exec.Command("./sh", "-c", `while read -r n; do echo "$n" > note && read -r got < note && cd -P . && echo "$got"; done`)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	in, err := cmd.StdinPipe()
	must(j.t, err)
	out, err := cmd.StdoutPipe()
	must(j.t, err)
	must(j.t, poll(time.Minute, func() error { // A fork beside the copy may have had the file open.
		if err := unix.Access(filepath.Join(dir, "sh"), unix.X_OK); err != nil {
			return retry("%v", err)
		}
		return cmd.Start()
	}))
	must(j.t, os.Remove(filepath.Join(dir, "sh")))
	j.t.Cleanup(func() { _ = errors.Join(in.Close(), cmd.Wait()) })
	n := 0
	j.repeat("the running program", func() error {
		n++
		var got int
		fmt.Fprintln(in, n)
		if _, err := fmt.Fscanln(out, &got); err != nil || got != n {
			return fmt.Errorf("it answers %d to %d: %v", got, n, err)
		}
		time.Sleep(5 * time.Millisecond)
		return nil
	})
}

// appendLines appends numbered lines through an open file, and checks the file's size after each.
func (j *jobs) appendLines(name string, f *os.File) {
	var total int64
	j.repeat(name, func() error {
		line := fmt.Appendf(nil, "%d %s\n", total, strings.Repeat("x", int(total%3000)))
		if _, err := f.Write(line); err != nil {
			return err
		}
		got := make([]byte, len(line)+1)
		if n, err := f.ReadAt(got, total); !bytes.Equal(got[:n], line) {
			return fmt.Errorf("%d bytes at %d are not the line of %d: %w", n, total, len(line), err)
		}
		total += int64(len(line))
		time.Sleep(time.Millisecond)
		return nil
	})
}

func openForTest(t testing.TB, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, flags, 0o644)
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func flock(f *os.File, how int) error { return unix.Flock(int(f.Fd()), how) }

// contendForLocks holds a lock of each kind on the first mount, which the second keeps trying to get, and waits on the first for one of the second.
// The result lets that waiter have its lock.
func (j *jobs) contendForLocks(dirs []string) (release func()) {
	t := j.t
	held, tried := openForTest(t, dirs[0]+"/held", os.O_RDWR|os.O_CREATE), openForTest(t, dirs[1]+"/held", os.O_RDWR)
	must(t, flock(held, unix.LOCK_EX))
	must(t, unix.FcntlFlock(held.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 10, Len: 10}))
	j.repeat("the other mount", func() error {
		time.Sleep(5 * time.Millisecond)
		whole, part := flock(tried, unix.LOCK_SH|unix.LOCK_NB), unix.FcntlFlock(tried.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 15, Len: 1})
		if !errors.Is(whole, unix.EAGAIN) || !errors.Is(part, unix.EAGAIN) {
			return fmt.Errorf("the held locks give %v and %v", whole, part)
		}
		return nil
	})
	blocking := openForTest(t, dirs[1]+"/awaited", os.O_RDWR|os.O_CREATE)
	must(t, flock(blocking, unix.LOCK_EX))
	waiter := exec.Command("flock", dirs[0]+"/awaited", "true")
	must(t, waiter.Start())
	ended := make(chan error, 1)
	go func() { ended <- waiter.Wait() }()
	return func() {
		select {
		case err := <-ended:
			t.Fatalf("the blocked flock has ended early: %v", err)
		default:
		}
		must(t, flock(blocking, unix.LOCK_UN))
		within(t, time.Minute, "the blocked flock", func() error { return <-ended })
		must(t, held.Close())
		within(t, time.Minute, "the lock of the closed file", func() error { return flock(tried, unix.LOCK_EX) })
	}
}

// favourRestarts raises the priority of a client's later workers, and of the commands that this goroutine starts, on a machine with one processor.
// There, as under qemu, the start of a program would get a tenth of the time beside the jobs, and 100 restarts would take an hour.
func favourRestarts(t *testing.T, client *node) {
	if runtime.NumCPU() > 1 {
		return
	}
	const nice = -10
	runtime.LockOSThread() // The thread ends with the test.
	must(t, unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), nice))
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", client.cmd.Process.Pid))
	must(t, err)
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		must(t, err)
		must(t, unix.Setpriority(unix.PRIO_PROCESS, id, nice))
	}
}

// TestClientRestartsUnderLoad replaces a client again and again, and no call fails. STRAKE_SUITE_RESTARTS says how often.
func TestClientRestartsUnderLoad(t *testing.T) {
	need(t, "sqlite3", "flock")
	restarts, err := strconv.Atoi(os.Getenv("STRAKE_SUITE_RESTARTS"))
	if err != nil {
		restarts = size(6, 100)
	}
	for name, options := range map[string]string{"plain": "", "writeback": "writeback"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: 2, mount: options})
			m := &mounts{cluster: c, at: c.dirs()}
			dirs, j := m.folders(t), &jobs{t: t}
			defer j.stop()
			m.setstripe(t, dirs[0]+"/striped", 2, "64k")
			j.exercise(dirs[0] + "/striped")
			j.exercise(dirs[0]+"/shared", dirs[1]+"/shared")
			checks := []func(){j.transact(dirs[0]+"/wal.db", "wal"), j.transact(dirs[0]+"/journal.db", "delete"), j.contendForLocks(dirs)}
			j.runProgram(dirs[0])
			j.appendLines("the unlinked file", openForTest(t, dirs[0]+"/unlinked", os.O_RDWR|os.O_CREATE))
			must(t, os.Remove(dirs[1]+"/unlinked"))
			j.appendLines("the log", openForTest(t, dirs[0]+"/log", os.O_RDWR|os.O_CREATE|os.O_APPEND))
			j.repeat("small files", func() error {
				out, err := output(dirs[0], "sh", "-ec", "mkdir d; for i in 1 2 3 4 5; do echo $i > d/$i; done; mv d/5 d/6; cat d/* > sum; seq 5 | cmp - sum; rm -r d")
				if err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				return nil
			})
			favourRestarts(t, m.client(t, 0))
			var pauses []time.Duration
			for i := 0; i < restarts && !t.Failed(); i++ {
				before := m.client(t, 0).workerPID()
				pause, err := restartClient(m.at[0])
				if err != nil || m.client(t, 0).workerPID() == before {
					t.Fatalf("restart %d: %v\n%s", i+1, err, m.complaints())
				}
				pauses = append(pauses, pause)
				if len(pauses)%10 == 0 { // An emulated machine takes long.
					t.Logf("restart %d: paused for %v", len(pauses), pause)
				}
				time.Sleep(time.Duration(i%5) * 50 * time.Millisecond)
			}
			j.stop()
			for _, check := range checks {
				check()
			}
			slices.Sort(pauses)
			t.Logf("%d restarts, %d further attempts; pauses: median %v, longest %v",
				len(pauses), m.client(t, 0).count("before the next attempt"), pauses[len(pauses)/2], pauses[len(pauses)-1])
			if n := m.logged("evict") + m.client(t, 0).count("evict"); n > 0 || t.Failed() {
				t.Errorf("%d lines about evictions\n%s", n, m.complaints())
			}
		})
	}
}

// TestRestartKeepsWhatIsNotInAFile covers listings, parameters, dirty mappings, and the recovery of an MDS that restarts afterwards.
func TestRestartKeepsWhatIsNotInAFile(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	dirs, client := m.folders(t), m.client(t, 0).name
	shell(t, dirs[0], "mkdir many && cd many && seq 3000 | xargs touch && cd .. && echo one > unlinked && echo old > changed && head -c 8192 /dev/zero > mapped")
	listing := openForTest(t, dirs[0]+"/many", os.O_RDONLY)
	names, err := listing.Readdirnames(700)
	must(t, err)
	unlinked, changed := openForTest(t, dirs[0]+"/unlinked", os.O_RDWR), openForTest(t, dirs[0]+"/changed", os.O_RDONLY)
	again := openForTest(t, dirs[0]+"/changed", os.O_RDONLY) // It shares the open at the MDT.
	must(t, os.Remove(unlinked.Name()))
	must(t, flock(changed, unix.LOCK_EX))
	mapping, err := unix.Mmap(int(openForTest(t, dirs[0]+"/mapped", os.O_RDWR).Fd()), 0, 8192, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(mapping)
	copy(mapping, "before")
	wantText(t, changed, "old\n")
	m.mustLctl(t, []string{client}, "set_param", "llite.*.max_cached_opens=77")

	mustRestartClient(t, m.at[0])
	must(t, again.Close())
	mds := m.node(t, "mds")
	mds.kill(t)
	mds.again(t)

	rest, err := listing.Readdirnames(0)
	must(t, err)
	if all := slices.Compact(slices.Sorted(slices.Values(append(names, rest...)))); len(all) != 3000 || len(names)+len(rest) != 3000 {
		t.Errorf("the listing has %d names, %d of them different", len(names)+len(rest), len(all))
	}
	copy(mapping[6:], " and after")
	shell(t, dirs[1], `test "$(head -c 16 mapped)" = "before and after" && echo new > changed && ! flock -n changed true`)
	wantText(t, changed, "new\n")
	wantText(t, unlinked, "one\n")
	if got := m.param(t, client, "llite.*.max_cached_opens"); got != "77" {
		t.Errorf("the parameter is %q", got)
	}
	for _, f := range []*os.File{listing, unlinked, changed} {
		must(t, f.Close())
	}
	shell(t, dirs[1], "flock -w 60 changed true")
}

func wantText(t testing.TB, f *os.File, want string) {
	t.Helper()
	if got, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20)); err != nil || string(got) != want {
		t.Errorf("%s has %q, %v; want %q", f.Name(), got, err, want)
	}
}

// TestRestartThatCannotBeDone holds that the client goes on, and that the command says why.
func TestRestartThatCannotBeDone(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 1)
	dir, client := m.folder(t), m.client(t, 0)
	m.setstripe(t, dir+"/f", 2, "64k")
	f := openForTest(t, dir+"/f", os.O_RDWR)
	refused := func(want string, args ...string) {
		t.Helper()
		before := client.workerPID()
		if _, err := restartClient(args...); err == nil || !strings.Contains(err.Error(), want) || client.workerPID() != before {
			t.Errorf("restart %v: %v; want %q", args, err, want)
		}
	}
	shell(t, dir, "cp /bin/true program")
	refused("no such file", "--binary", "/nowhere", m.at[0])
	refused("is no strake", "--binary", "/bin/true", m.at[0])
	refused("lies on the mount", "--binary", dir+"/program", m.at[0])
	refused("no strake file system is mounted", dir)
	refused("one mount point, or --all")
	refused("--binary is empty", "--binary", "", m.at[0])
	refused("is a directory", "--binary", t.TempDir(), m.at[0])
	refused("there is no process", "--pid", "2000000000")
	refused("is a child of the client", "--pid", strconv.Itoa(client.workerPID()))

	_, err := f.WriteString("first")
	must(t, err)
	must(t, f.Sync())
	oss := m.server(t, 0)
	_, err = f.WriteAt(make([]byte, 128<<10), 1<<20)
	must(t, err)
	oss.kill(t)
	refused("no connection to strake-OST0000", m.at[0])
	oss.again(t)
	must(t, f.Sync())

	upgraded := filepath.Join(t.TempDir(), "strake")
	run(t, "", "cp", builtBinary, upgraded)
	mustRestartClient(t, "--binary", upgraded, m.at[0])
	if program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", client.workerPID())); program != upgraded {
		t.Errorf("the worker runs %s, %v", program, err)
	}
	must(t, f.Truncate(5))
	wantText(t, f, "first")
}

// TestFaultsBetweenTwoWorkers restarts the MDS after the old worker has left and before the new one has connected, and may kill the new one there.
func TestFaultsBetweenTwoWorkers(t *testing.T) { // Not in parallel: another test's child would close the open files, and wait for the mount.
	m := newMounts(t, 2)
	dirs, client, mds := m.folders(t), m.client(t, 0), m.node(t, "mds")
	f, unlinked := openForTest(t, dirs[0]+"/f", os.O_RDWR|os.O_CREATE), openForTest(t, dirs[0]+"/unlinked", os.O_RDWR|os.O_CREATE)
	must(t, errors.Join(flock(f, unix.LOCK_EX), os.Remove(unlinked.Name())))
	want := ""
	write := func() {
		for _, file := range []*os.File{f, unlinked} {
			_, err := file.WriteString("line\n")
			must(t, err)
		}
		want += "line\n"
	}
	await := func(what string, reached func() bool) {
		must(t, poll(time.Minute, func() error {
			if !reached() {
				return retry("waiting for %s", what)
			}
			return nil
		}))
	}
	for round, fate := range []syscall.Signal{syscall.SIGCONT, syscall.SIGKILL} {
		write()
		old, result := client.workerPID(), make(chan error, 1)
		supervisors := param.Supervisors()
		supervisor := supervisors[slices.IndexFunc(supervisors, func(s param.Supervisor) bool { return s.PID == client.cmd.Process.Pid })]
		client.signal(t, syscall.SIGSTOP)
		defer syscall.Kill(old, syscall.SIGCONT) // after a failure
		go func() {
			_, err := supervisor.Restart("")
			result <- err
		}()
		await("the successor", func() bool { return client.count("the new worker is ready") > round })
		successor := client.workerPID()
		client.signal(t, syscall.SIGSTOP)
		must(t, syscall.Kill(old, syscall.SIGCONT))
		await("the old worker's end", func() bool { return syscall.Kill(old, 0) != nil })
		mds.kill(t)
		must(t, syscall.Kill(successor, fate))
		mds.again(t)
		if err := <-result; fate == syscall.SIGCONT && err != nil || fate == syscall.SIGKILL && !strings.Contains(fmt.Sprint(err), "the old program goes on") {
			t.Fatalf("restart with %v: %v", fate, err)
		}
		write()
		wantText(t, unlinked, want)
		if got := shell(t, dirs[1], "! flock -n f true && cat f"); strings.TrimSpace(got) != strings.TrimSpace(want) {
			t.Errorf("the other mount reads %q", got)
		}
	}
}

// TestRestartRollsBackABadConfiguration: the new worker fails after the old one has left, and a change of the mount is refused before that.
func TestRestartRollsBackABadConfiguration(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "client.yaml")
	configure := func(text string) { must(t, os.WriteFile(file, []byte(text), 0o600)) }
	configure("mgs-timeout: 40s\n")
	c := newCluster(t, layoutProcesses, clusterOptions{extra: map[string]string{"client": "--config " + file}})
	f := openForTest(t, c.folder(t)+"/f", os.O_RDWR|os.O_CREATE)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	for text, want := range map[string]string{
		"http: " + taken.Addr().String(): "the old program goes on", "o: noatime": "takes an unmount", "no such: key": "goes on as before",
	} {
		configure(text + "\n")
		_, err := f.WriteString("x")
		must(t, err)
		if _, err := restartClient(c.mnt); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("with %q: %v", text, err)
		}
	}
	wantText(t, f, "xxx")
}
