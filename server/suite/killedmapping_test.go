package suite

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// storeAndCall is the helper "store:CALL". It stores an 'x' at the start and at the end of a shared mapping of a file, says so, and
// makes the call when its standard input ends. Then it waits to be killed.
func storeAndCall(fd int, call string) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	b, err := unix.Mmap(fd, 0, int(st.Size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	b[0] = 'x'
	b[len(b)-1] = 'x'
	fmt.Println("stored")
	_, _ = io.Copy(io.Discard, os.Stdin)
	switch call {
	case "msync":
		err = unix.Msync(b, unix.MS_SYNC)
	case "munmap":
		err = unix.Munmap(b)
	case "fsync":
		err = unix.Fsync(fd)
	case "pwrite":
		_, err = unix.Pwrite(fd, b[:1], 0)
	case "exit":
		os.Exit(0)
	case "close":
		// The kernel may have written the pages back by itself meanwhile, and a close with nothing dirty needs no server.
		b[0] = 'x'
		b[len(b)-1] = 'x'
		err = unix.Close(fd)
	case "ftruncate":
		err = unix.Ftruncate(fd, st.Size)
	}
	if err == nil && call != "munmap" && call != "none" && call != "pwrite" {
		fmt.Println("durable") // The test takes this for a lie.
	}
	time.Sleep(time.Hour)
	return err
}

// storer is a process that runs storeAndCall.
type storer struct {
	call  string
	cmd   *exec.Cmd
	start io.Closer
	said  *bufio.Reader
}

func startStorer(t *testing.T, path, call string) *storer {
	s := &storer{call: call, cmd: exec.Command(os.Args[0])}
	s.cmd.Env = append(os.Environ(), "STRAKE_SUITE_HELPER=store:"+call, "STRAKE_SUITE_FILE="+path)
	var err error
	s.start, err = s.cmd.StdinPipe()
	must(t, err)
	out, err := s.cmd.StdoutPipe()
	must(t, err)
	must(t, s.cmd.Start())
	t.Cleanup(func() { _ = s.cmd.Process.Kill() })
	s.said = bufio.NewReader(out)
	if line, _ := s.said.ReadString('\n'); line != "stored\n" {
		t.Fatalf("the helper for %s says %q", call, line)
	}
	return s
}

// The kernel waits for the WRITE of mapped pages without regard to signals, so the client has to reply to it by itself.
func TestStoresIntoMappingsOutliveAKillWhileServersAreDown(t *testing.T) {
	const fileBytes = 2 << 20 // The first page is on the MDT, and the last on an OST.
	m := newMounts(t, 2)
	for _, servers := range [][]string{{"oss0", "oss1"}, {"mds"}} {
		dirs := m.folders(t)
		var storers []*storer
		for _, call := range []string{"none", "msync", "munmap", "fsync", "close", "ftruncate", "pwrite", "exit"} {
			shell(t, dirs[1], fmt.Sprintf("yes | head -c %d >%s; sync %[2]s", fileBytes, call))
			storers = append(storers, startStorer(t, dirs[0]+"/"+call, call))
		}
		for _, name := range servers {
			m.node(t, name).terminate(t)
		}
		down := true
		t.Cleanup(func() { // The removal of the directories would wait for the servers.
			if down {
				must(t, m.startServers(servers...))
			}
		})
		for _, s := range storers {
			must(t, s.start.Close())
		}
		time.Sleep(time.Second) // A call that has not begun by then is killed all the same.
		for _, s := range storers {
			must(t, s.cmd.Process.Kill())
		}
		for _, s := range storers {
			within(t, 30*time.Second, fmt.Sprintf("killing %s without %v", s.call, servers), func() error {
				said, _ := io.ReadAll(s.said)
				_ = s.cmd.Wait() // Its error is the signal.
				if len(said) > 0 {
					return fmt.Errorf("the call has returned: %s", said)
				}
				return nil
			})
		}
		// The other mount writes into the same pages. If it got their locks before the killed tasks' pages are written, those would undo it.
		var others errgroup.Group
		for _, s := range storers {
			others.Go(func() error {
				f, err := os.OpenFile(dirs[1]+"/"+s.call, os.O_WRONLY, 0)
				if err != nil {
					return err
				}
				_, last := f.WriteAt([]byte("z"), fileBytes-2)
				_, first := f.WriteAt([]byte("z"), 1)
				return errors.Join(last, first, f.Close())
			})
		}
		down = false
		must(t, m.startServers(servers...))
		must(t, others.Wait())
		want := "xz" + strings.Repeat("y\n", fileBytes/2-2) + "zx"
		for _, dir := range dirs {
			for _, s := range storers {
				got, err := os.ReadFile(dir + "/" + s.call)
				must(t, err)
				if string(got) != want {
					t.Errorf("after %v were down, %s/%s has %d bytes, from %q to %q", servers, dir, s.call, len(got), got[:2], got[len(got)-2:])
				}
			}
		}
	}
}
