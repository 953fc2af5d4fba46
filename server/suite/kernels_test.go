package suite

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The cases of this file and of kernelnames_test.go are those in which kernels and privileges differ. They need no program but strake, so that
// .ci/kernels can run them in a virtual machine.

// raceRun is how long each racing case goes on.
var raceRun = size(600*time.Millisecond, 20*time.Second)

// kernelCase works in one new directory, seen through two mounts as a and b.
type kernelCase struct {
	name string
	run  func(t *testing.T, m *mounts, a, b string)
}

func runKernelCases(t *testing.T, m *mounts) {
	for _, c := range []kernelCase{
		{"restart", namesAfterRestart}, {"ageing", placesOutliveLocks}, {"rename", placesFollowRenames}, {"fstat", fstatBesideRenames},
		{"unlink", unlinksCross}, {"extend", recordsUnderFlock}, {"truncate", readsBesideTruncates}, {"tail", tailOfAGrowingFile},
		{"append", splitAppendsStayWhole}, {"msync", storesSurviveMsync}, {"mmap", everyHandleMaps}, {"direct", directWritesOnAPagedHandle},
		{"growth", growthReachesMappings}, {"follow", tailOfALocalWriter}, {"rewrite", rewritesBesideTruncates},
		{"empty", appendsBesideTruncatingOpens}, {"preempt", preemptedReadersOfAGrowingFile}, {"store", writesBesideStores},
		{"answer", storesAnswerWrites}, {"splice", preemptedSplicesOfAGrowingFile}, {"hole", writeFollowsAStoreIntoAHole},
		{"refill", preemptedReadersOfARewrittenFile}, {"neighbour", neighboursShareEveryPage}, {"starve", starvedSplicesBesideAppends},
		{"stat", statOutlastsTheWaitForReaders},
	} {
		t.Run(c.name, func(t *testing.T) {
			roots := m.folders(t)
			c.run(t, m, roots[0], roots[1])
		})
	}
}

func TestExactWithAllPrivileges(t *testing.T) { runKernelCases(t, newMounts(t, 2)) }

func TestExactWithoutFileHandles(t *testing.T) { runKernelCases(t, confinedMounts(t, "no-handles")) }

func TestExactInAContainer(t *testing.T) { runKernelCases(t, confinedMounts(t, "container")) }

// TestExactWithOtherPrivileges has the remaining combinations of what a client may lack.
func TestExactWithOtherPrivileges(t *testing.T) {
	if !soak() && os.Getenv("STRAKE_SUITE_PRIVILEGES") == "" {
		t.Skip("make soak, or STRAKE_SUITE_PRIVILEGES=1")
	}
	for _, how := range []string{"no-ptrace", "no-handles+no-ptrace", "pidns", "pidns+no-handles", "pidns+no-ptrace"} {
		t.Run(how, func(t *testing.T) { runKernelCases(t, confinedMounts(t, how)) })
	}
	t.Run("user", func(t *testing.T) { runKernelCases(t, ordinaryUsersMounts(t)) })
}

// ordinaryUsersMounts starts a cluster whose two clients run as nobody.
func ordinaryUsersMounts(t *testing.T) *mounts {
	need(t, "fusermount3", "setpriv")
	if conf, _ := os.ReadFile("/etc/fuse.conf"); !slices.Contains(strings.Split(string(conf), "\n"), "user_allow_other") {
		t.Skip("/etc/fuse.conf lacks user_allow_other, so root could not use the mounts")
	}
	const nobody = 65534
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 2, clients: 2, insecure: true})
	m := &mounts{cluster: c, at: c.dirs()}
	must(t, os.Chmod(c.base, 0o755))
	for i := range m.at {
		n := m.client(t, i)
		n.terminate(t)
		home := n.mnt + "-home"
		must(t, errors.Join(os.Mkdir(home, 0o700), os.Chown(home, nobody, nobody), os.Chown(n.mnt, nobody, nobody)))
		n.args = append([]string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"}, n.args...)
		n.env = append(n.env, "HOME="+home, "XDG_RUNTIME_DIR="+home, "XDG_STATE_HOME="+home)
		must(t, n.start())
	}
	must(t, m.waitMounted())
	return m
}

// confinedMounts starts a cluster whose two clients run under confine.
func confinedMounts(t *testing.T, how string) *mounts {
	m := newMounts(t, 2)
	self, err := os.Executable()
	must(t, err)
	for i := range m.at {
		n := m.client(t, i)
		n.terminate(t)
		n.args, n.env = append([]string{self, how}, n.args...), append(n.env, "STRAKE_SUITE_HELPER=confine")
		must(t, n.start())
	}
	must(t, m.waitMounted())
	return m
}

func inPIDNamespace(how string) bool { return how == "container" || strings.HasPrefix(how, "pidns") }

// confine runs a command as how says: "no-handles" without CAP_DAC_READ_SEARCH, "no-ptrace" without CAP_SYS_PTRACE, and "pidns" in a pid namespace
// of its own; "+" combines those. For "container" it has Docker's default capabilities and SYS_ADMIN, in a pid namespace of its own.
func confine(how string, command []string) int {
	runtime.LockOSThread() // The bounding set is the thread's.
	keep := ^uint64(0)
	if strings.Contains(how, "no-handles") {
		keep &^= 1 << unix.CAP_DAC_READ_SEARCH
	}
	if strings.Contains(how, "no-ptrace") {
		keep &^= 1 << unix.CAP_SYS_PTRACE
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{}
	if how == "container" {
		const dockerDefault = 0xa80425fb
		keep = dockerDefault | 1<<unix.CAP_SYS_ADMIN
	}
	if inPIDNamespace(how) {
		cmd.SysProcAttr.Cloneflags = unix.CLONE_NEWPID
	}
	for number := range uintptr(unix.CAP_LAST_CAP + 1) {
		if keep>>number&1 == 0 {
			_ = unix.Prctl(unix.PR_CAPBSET_DROP, number, 0, 0, 0) // An older kernel has fewer capabilities.
		}
	}
	if cmd.SysProcAttr.Cloneflags == 0 {
		fmt.Println("error:", unix.Exec(command[0], command, os.Environ()))
		return 1
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	if err := cmd.Start(); err != nil {
		fmt.Println("error:", err)
		return 1
	}
	go func() { _ = cmd.Process.Signal(<-signals) }()
	_ = cmd.Wait() // The exit code says the same.
	return cmd.ProcessState.ExitCode()
}

// sideBySide runs the steps side by side, each again and again for raceRun and at least three times, until one fails.
func sideBySide(t *testing.T, steps ...func() error) {
	var g sync.WaitGroup
	var behind atomic.Int32
	behind.Store(int32(len(steps)))
	end := time.Now().Add(raceRun)
	for _, step := range steps {
		g.Go(func() {
			for round := 1; !t.Failed() && (behind.Load() > 0 || time.Now().Before(end)); round++ {
				if err := step(); err != nil {
					t.Error(err)
				}
				if round == 3 {
					behind.Add(-1)
				}
			}
		})
	}
	g.Wait()
}

// noZeros checks what a read of a file without zero bytes has brought.
func noZeros(b []byte, n int, err error) error {
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if at := bytes.IndexByte(b[:n], 0); at >= 0 {
		return fmt.Errorf("a read of %d bytes has a zero at %d, which the file never held", n, at)
	}
	return nil
}

// recordsUnderFlock: two mounts extend a file in turn by lseek(SEEK_END) and write, while the first one reads along.
func recordsUnderFlock(t *testing.T, _ *mounts, a, b string) {
	first := openFile(t, a+"/f", unix.O_RDWR|unix.O_CREAT)
	reader, second := openFile(t, a+"/f", unix.O_RDONLY), openFile(t, b+"/f", unix.O_RDWR)
	record, buf := strings.Repeat("x", 100), make([]byte, 8192)
	var records atomic.Int64
	extend := func(f *os.File) func() error {
		return func() error {
			locked := unix.Flock(int(f.Fd()), unix.LOCK_EX)
			end, sought := f.Seek(0, io.SeekEnd)
			if want := (records.Add(1) - 1) * int64(len(record)); sought == nil && end != want {
				sought = fmt.Errorf("the end is at %d, want %d", end, want)
			}
			_, wrote := f.WriteString(record)
			return errors.Join(locked, sought, wrote, unix.Flock(int(f.Fd()), unix.LOCK_UN))
		}
	}
	sideBySide(t, extend(first), extend(second), func() error {
		_, statErr := reader.Stat()
		n, err := reader.Read(buf)
		return errors.Join(statErr, noZeros(buf, n, err))
	})
	holdsOnAll(t, []string{a, b}, "f", strings.Repeat(record, int(records.Load())))
}

// readsBesideTruncates: the reader has opened the file before the writer, so its reads go through the page cache.
func readsBesideTruncates(t *testing.T, _ *mounts, a, b string) {
	data, buf := bytes.Repeat([]byte("x"), 200_000), make([]byte, 200_000)
	must(t, os.WriteFile(b+"/f", data, 0o644))
	reader, writer := openFile(t, b+"/f", unix.O_RDONLY), openFile(t, a+"/f", unix.O_WRONLY)
	sideBySide(t, func() error {
		_, err := writer.WriteAt(data, 0)
		return errors.Join(err, writer.Truncate(1000))
	}, func() error {
		n, err := unix.Pread(int(reader.Fd()), buf, 0)
		return noZeros(buf, max(n, 0), err)
	})
}

// tailOfAGrowingFile: a reader sees every byte whose append had returned before its read began.
func tailOfAGrowingFile(t *testing.T, _ *mounts, a, b string) {
	reader, writer := openFile(t, b+"/f", unix.O_RDONLY|unix.O_CREAT), openFile(t, a+"/f", unix.O_WRONLY|unix.O_APPEND)
	line, buf, at := strings.Repeat("x", 99)+"\n", make([]byte, 8192), int64(0)
	var written atomic.Int64
	sideBySide(t, func() error {
		n, err := writer.WriteString(line)
		written.Add(int64(n))
		return err
	}, func() error {
		least := min(written.Load(), at+int64(len(buf)))
		n, err := reader.Read(buf)
		if at += int64(n); at < least {
			return fmt.Errorf("a read ends at %d (%v), and %d bytes were written", at, err, least)
		}
		return noZeros(buf, n, err)
	}, func() error {
		_, err := reader.Stat()
		return err
	})
}

// splitAppendsStayWhole: most records cross a page boundary, where the kernel splits a write that goes through its cache.
func splitAppendsStayWhole(t *testing.T, _ *mounts, a, b string) {
	appendsStayWhole(t, a, b, func(f *os.File) func([]byte) (int, error) {
		setFlags(t, f, unix.O_APPEND)
		return func(record []byte) (int, error) { return unix.Write(int(f.Fd()), record) }
	})
}

// TestAppendsByFlagBesideAReader: the reader makes the client raise the kernel's size after the kernel has chosen an append's offset.
func TestAppendsByFlagBesideAReader(t *testing.T) {
	roots := newMounts(t, 2).folders(t)
	appendsStayWhole(t, roots[0], roots[1], func(f *os.File) func([]byte) (int, error) {
		return func(record []byte) (int, error) {
			return unix.Pwritev2(int(f.Fd()), [][]byte{record}, 0, unix.RWF_APPEND)
		}
	})
}

// appendsStayWhole appends records from two mounts, beside a reader of the end on each. appender returns the call that appends to a file.
func appendsStayWhole(t *testing.T, a, b string, appender func(*os.File) func([]byte) (int, error)) {
	const recordBytes = 3000
	var records atomic.Int64
	steps := []func() error{follower(t, a+"/f"), follower(t, b+"/f")}
	for i, root := range []string{a, b} {
		appendRecord := appender(openFile(t, root+"/f", unix.O_WRONLY))
		steps = append(steps, func() error {
			records.Add(1)
			n, err := appendRecord(bytes.Repeat([]byte{'a' + byte(i)}, recordBytes))
			if err == nil && n < recordBytes {
				return fmt.Errorf("an append has ended after %d bytes", n)
			}
			return err
		})
	}
	sideBySide(t, steps...)
	got, err := os.ReadFile(a + "/f")
	if must(t, err); int64(len(got)) != records.Load()*recordBytes {
		t.Fatalf("%d bytes for %d records", len(got), records.Load())
	}
	for at := 0; at < len(got); at += recordBytes {
		if got[at] == 0 || bytes.Count(got[at:at+recordBytes], got[at:at+1]) != recordBytes {
			t.Fatalf("the record at %d is not whole", at)
		}
	}
	holdsOnAll(t, []string{b}, "f", string(got))
}

// directWritesOnAPagedHandle: the kernel serves O_DIRECT from fcntl(2) in another way than O_DIRECT from open(2).
func directWritesOnAPagedHandle(t *testing.T, m *mounts, a, b string) {
	const end = 1 << 20
	m.lfs(t, "setstripe", "-E", "1M", "-c", "1", a+"/f")
	first, second := openFile(t, a+"/f", unix.O_WRONLY), openFile(t, b+"/f", unix.O_WRONLY)
	_, err := second.WriteString("kept")
	must(t, err)
	setFlags(t, first, unix.O_DIRECT)
	if _, err := first.WriteAt(make([]byte, 4096), end); err == nil {
		t.Error("a write behind the layout's end has succeeded")
	}
	holdsOnAll(t, []string{b, a}, "f", "kept")

	var want []byte
	for part := range byte(4) {
		want = append(want, bytes.Repeat([]byte{'a' + part}, end)...)
	}
	lone := openFile(t, a+"/appended", unix.O_WRONLY|unix.O_CREAT)
	setFlags(t, lone, unix.O_DIRECT|unix.O_APPEND)
	_, err = lone.Write(want)
	must(t, err)
	holdsOnAll(t, []string{b}, "appended", string(want))

	other := openFile(t, b+"/appended", unix.O_WRONLY|unix.O_APPEND)
	for range 2 { // After the truncate the parts have the same offsets again.
		must(t, other.Truncate(0))
		_, err = other.WriteString("other")
		must(t, err)
		_, err = lone.Write(want)
		must(t, err)
		holdsOnAll(t, []string{a, b}, "appended", "other"+string(want))
	}
}

func mapShared(t *testing.T, f *os.File, length, protection int) []byte {
	t.Helper()
	b, err := unix.Mmap(int(f.Fd()), 0, length, protection, unix.MAP_SHARED)
	must(t, err)
	t.Cleanup(func() { _ = unix.Munmap(b) })
	return b
}

// storesSurviveMsync: each mount counts in its own byte of one page.
func storesSurviveMsync(t *testing.T, _ *mounts, a, b string) {
	const length, page = 256 << 10, 128 << 10
	must(t, os.WriteFile(a+"/f", make([]byte, length), 0o644))
	var steps []func() error
	for i, root := range []string{a, b} {
		mapping, count := mapShared(t, openFile(t, root+"/f", unix.O_RDWR), length, unix.PROT_READ|unix.PROT_WRITE), byte(0)
		// A page fault of Go code would hold a processor of the runtime, of which a small machine has one. A system call gives it up.
		var pipe [2]int
		must(t, unix.Pipe2(pipe[:], unix.O_CLOEXEC))
		t.Cleanup(func() { unix.Close(pipe[0]); unix.Close(pipe[1]) })
		copyByte := func(to, from []byte) error {
			_, wrote := unix.Write(pipe[1], from[:1])
			_, read := unix.Read(pipe[0], to[:1])
			return errors.Join(wrote, read)
		}
		steps = append(steps, func() error {
			got := []byte{0}
			if err := copyByte(got, mapping[page+i:]); err != nil || got[0] != count {
				return fmt.Errorf("mount %d has stored %d and finds %d (%v)", i, count, got[0], err)
			}
			count++
			return errors.Join(copyByte(mapping[page+i:], []byte{count}), unix.Msync(mapping, unix.MS_SYNC))
		})
	}
	sideBySide(t, steps...)
}

// writesBesideStores: one task stores into a mapped page, while another one writes other bytes of that page past the page cache.
func writesBesideStores(t *testing.T, _ *mounts, a, b string) {
	const length, page, written = 256 << 10, 128 << 10, 128<<10 + 100
	must(t, os.WriteFile(a+"/f", make([]byte, length), 0o644))
	openFile(t, b+"/f", unix.O_WRONLY) // A handle that joins another writer goes past the page cache.
	f := openFile(t, a+"/f", unix.O_RDWR)
	mapping := mapShared(t, f, length, unix.PROT_READ|unix.PROT_WRITE)
	zeros := openFile(t, "/dev/zero", unix.O_RDONLY)
	store := func() error {
		_, err := zeros.Read(mapping[page : page+1]) // A page fault of Go code would hold a processor of the runtime.
		return err
	}
	count := byte(0)
	write := func() error {
		count++
		if _, err := f.WriteAt([]byte{count}, written); err != nil {
			return err
		}
		got := []byte{0}
		if _, err := f.ReadAt(got, written); err != nil || got[0] != count {
			return fmt.Errorf("%d was written and %d is read (%v)", count, got[0], err)
		}
		return nil
	}
	// The stores go on until three series of writes have returned, so a write that waits for a pause in the stores hangs the test.
	writes := func() (err error) {
		for i := 0; i < size(20, 500) && err == nil; i++ {
			err = write()
		}
		return err
	}
	sideBySide(t, store, writes)
}

// storesAnswerWrites: one task sets a byte past the page cache, and another one clears it through a mapping as soon as it sees that.
func storesAnswerWrites(t *testing.T, _ *mounts, a, b string) {
	const length, flag = 256 << 10, 128 << 10
	must(t, os.WriteFile(a+"/f", make([]byte, length), 0o644))
	openFile(t, b+"/f", unix.O_WRONLY) // A handle that joins another writer goes past the page cache.
	f := openFile(t, a+"/f", unix.O_RDWR|unix.O_DSYNC)
	mapping := mapShared(t, f, length, unix.PROT_READ|unix.PROT_WRITE)
	zeros := openFile(t, "/dev/zero", unix.O_RDONLY)
	answer := func() (err error) {
		for seen := byte(0); seen == 0 && err == nil; {
			seen, err = mappedByte(mapping, flag)
		}
		_, stored := zeros.Read(mapping[flag : flag+1])
		return errors.Join(err, stored, unix.Msync(mapping, unix.MS_SYNC))
	}
	set := func() error {
		_, err := f.WriteAt([]byte{1}, flag)
		return err
	}
	for began := time.Now(); time.Since(began) < raceRun && !t.Failed(); {
		together(t, callLimit, answer, set)
		got := []byte{0}
		if _, err := f.ReadAt(got, flag); err != nil || got[0] != 0 {
			t.Fatalf("the store is lost: the byte is %d (%v)", got[0], err)
		}
	}
}

// everyHandleMaps: O_APPEND and O_DIRECT do not keep a file from being mapped, and the mapping shows what the other mount writes.
func everyHandleMaps(t *testing.T, _ *mounts, a, b string) {
	for _, flags := range []int{unix.O_RDWR | unix.O_APPEND, unix.O_RDONLY | unix.O_APPEND, unix.O_RDONLY | unix.O_DIRECT, unix.O_RDWR | unix.O_DIRECT} {
		name := fmt.Sprint("f", flags)
		must(t, os.WriteFile(filepath.Join(a, name), []byte("old"), 0o644))
		mapping := mapShared(t, openFile(t, filepath.Join(b, name), flags), 3, unix.PROT_READ)
		before := string(mapping)
		_, err := openFile(t, filepath.Join(a, name), unix.O_WRONLY).WriteString("new")
		if must(t, err); before != "old" || string(mapping) != "new" {
			t.Errorf("flags %#o: the mapping shows %q, then %q", flags, before, mapping)
		}
	}
}
