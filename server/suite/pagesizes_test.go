package suite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/mounttab"
	"golang.org/x/sys/unix"
)

// This file lets two mounts share files within the pages of either. In TestMixedPageSizes one of them is in a virtual machine with larger pages.

const (
	// neighbourBytes is the length of the shared file, whose first quarter lies on the MDT. It has one counter in every neighbourStride bytes.
	neighbourBytes  = 256 << 10
	neighbourStride = 4096
	// neighbourRecord is the length of an append, so that records cross the ends of pages.
	neighbourRecord = 3000
	// guestWait is how long one side waits for the other, which may have to be built and booted.
	guestWait = 20 * time.Minute
)

// neighbour is one of two sides that work on the same files. It owns every second counter.
type neighbour struct {
	dir    string
	side   int
	rounds int
}

func prepareNeighbours(t *testing.T, dir string) {
	must(t, os.WriteFile(dir+"/counters", make([]byte, neighbourBytes), 0o644))
}

// meet waits until both sides have reached a step.
func (n neighbour) meet(step string) error {
	if err := os.WriteFile(fmt.Sprint(n.dir, "/", step, n.side), nil, 0o644); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < guestWait; time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(fmt.Sprint(n.dir, "/", step, 1-n.side)); !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return fmt.Errorf("the other side has not reached the step %q", step)
}

// run counts up by turns with write and through a mapping, appends, and checks in the end that nothing of either side is undone.
func (n neighbour) run() error {
	f, err := os.OpenFile(n.dir+"/counters", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	mapping, err := unix.Mmap(int(f.Fd()), 0, neighbourBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	for round := 1; round <= n.rounds && err == nil; round++ {
		err = n.meet(fmt.Sprint("round", round, "-")) // Else the faster side would be done before the other has begun.
		if err == nil {
			err = n.count(f, mapping, round)
		}
	}
	if err == nil {
		err = errors.Join(unix.Msync(mapping, unix.MS_SYNC), n.meet("end"))
	}
	if err == nil {
		err = n.checkEnd(mapping)
	}
	return errors.Join(err, unix.Munmap(mapping))
}

func (n neighbour) count(f *os.File, mapping []byte, round int) error {
	var counter [8]byte
	for at := n.side * neighbourStride; at < neighbourBytes; at += 2 * neighbourStride {
		if _, err := f.ReadAt(counter[:], int64(at)); err != nil {
			return err
		}
		if got := binary.LittleEndian.Uint64(counter[:]); got != uint64(round-1) {
			return fmt.Errorf("side %d: the counter at %d is %d in round %d", n.side, at, got, round)
		}
		binary.LittleEndian.PutUint64(counter[:], uint64(round))
		var err error
		if round%2 == 0 {
			err = copyInKernel(mapping[at:], counter[:])
		} else {
			_, err = f.WriteAt(counter[:], int64(at))
		}
		if err != nil {
			return err
		}
	}
	if err := unix.Msync(mapping, unix.MS_SYNC); err != nil {
		return err
	}
	if err := appendTo(n.dir+"/log", strings.Repeat(string(rune('a'+n.side)), neighbourRecord), 0); err != nil {
		return err
	}
	_, err := n.records()
	return err
}

// copyInKernel copies a few bytes through a pipe. A goroutine that waits in a page fault of its own would stop the others, and with them forwardToHost.
func copyInKernel(to, from []byte) error {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return err
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	if _, err := unix.Write(pipe[1], from); err != nil {
		return err
	}
	_, err := unix.Read(pipe[0], to[:len(from)])
	return err
}

// records checks that the log has whole records, and counts them.
func (n neighbour) records() (int, error) {
	log, err := os.ReadFile(n.dir + "/log")
	if err != nil {
		return 0, err
	}
	for record := range slices.Chunk(log, neighbourRecord) {
		if record[0] == 0 || bytes.Count(record, record[:1]) != len(record) {
			return 0, fmt.Errorf("side %d: a record of a log of %d bytes has zeros, or bytes of both sides", n.side, len(log))
		}
	}
	return len(log) / neighbourRecord, nil
}

func (n neighbour) checkEnd(mapping []byte) error {
	for at := 0; at < neighbourBytes; at += neighbourStride {
		var counter [8]byte
		if err := copyInKernel(counter[:], mapping[at:][:len(counter)]); err != nil {
			return err
		}
		if got := binary.LittleEndian.Uint64(counter[:]); got != uint64(n.rounds) {
			return fmt.Errorf("side %d: the counter at %d is %d in the end, want %d", n.side, at, got, n.rounds)
		}
	}
	count, err := n.records()
	if err == nil && count != 2*n.rounds {
		return fmt.Errorf("side %d: the log has %d records, want %d", n.side, count, 2*n.rounds)
	}
	return err
}

func neighboursShareEveryPage(t *testing.T, _ *mounts, a, b string) {
	prepareNeighbours(t, a)
	rounds := size(4, 100)
	together(t, guestWait, neighbour{a, 0, rounds}.run, neighbour{b, 1, rounds}.run)
}

const mixedRounds = 20

// TestMixedPageSizes has the servers and one client on this host, and the other client on each kernel that STRAKE_SUITE_GUESTS names.
func TestMixedPageSizes(t *testing.T) {
	guests := strings.Fields(os.Getenv("STRAKE_SUITE_GUESTS"))
	if len(guests) == 0 {
		t.Skip("make test-page-sizes")
	}
	c := newCluster(t, layoutProcesses, clusterOptions{insecure: true})
	var servers []string // The MGS comes first.
	for _, n := range c.nodes {
		if i := slices.Index(n.args, "--listen"); i >= 0 {
			servers = append(servers, n.args[i+1])
		}
	}
	for _, guest := range guests {
		dir := c.folder(t)
		prepareNeighbours(t, dir)
		boot := exec.Command("../../.ci/kernels", c.nodes[0].args[0], "^TestGuestOfMixedPageSizes$", guest)
		boot.Env = append(os.Environ(), "STRAKE_SUITE_HOST="+filepath.Base(dir)+","+strings.Join(servers, ","))
		host := make(chan error, 1)
		go func() { host <- neighbour{dir, 0, mixedRounds}.run() }()
		if out, err := boot.CombinedOutput(); err != nil {
			select {
			case hostErr := <-host:
				t.Errorf("the host: %v", hostErr)
			default:
			}
			t.Fatalf("%s: %v\n%s", guest, err, out)
		}
		must(t, <-host)
	}
}

// TestGuestOfMixedPageSizes is the virtual machine's side of TestMixedPageSizes. STRAKE_SUITE_HOST has the directory and the servers' addresses.
func TestGuestOfMixedPageSizes(t *testing.T) {
	host := strings.Split(os.Getenv("STRAKE_SUITE_HOST"), ",")
	if len(host) < 2 {
		t.Skip("TestMixedPageSizes runs it")
	}
	if os.Getpagesize() <= 4096 {
		t.Fatalf("this kernel has pages of %d bytes", os.Getpagesize())
	}
	for _, address := range host[1:] {
		forwardToHost(t, address)
	}
	mnt := t.TempDir()
	client := newNode("client", t.TempDir(), os.Getenv("STRAKE_SUITE_BIN"), "--role=client", "--mgs", host[1], "--mount", mnt, "--insecure")
	must(t, client.start())
	defer client.terminate(t)
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if _, mounted := mounttab.At(mnt); mounted {
			break
		}
		if time.Since(began) > startTimeout {
			t.Fatal("the client has not mounted")
		}
	}
	must(t, neighbour{filepath.Join(mnt, host[0]), 1, mixedRounds}.run())
}

// forwardToHost makes a loopback address of the host, as its servers announce it, work in the virtual machine.
func forwardToHost(t *testing.T, address string) {
	const hostLoopback = "10.0.2.2" // In qemu's user network.
	_, port, err := net.SplitHostPort(address)
	must(t, err)
	listener, err := net.Listen("tcp", address)
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // Either end may close the connection.
		to.Close()
	}
	go func() {
		for {
			guest, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", net.JoinHostPort(hostLoopback, port))
			if err != nil {
				guest.Close()
				continue
			}
			go relay(server, guest)
			go relay(guest, server)
		}
	}()
}
