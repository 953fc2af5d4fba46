package cluster_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/session"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/server/config"
)

// These variables make a test process an MDS.
const mdsDirVariable, mdsListenVariable = "STRAKE_TEST_MDS_DIR", "STRAKE_TEST_MDS_LISTEN"

// TestServeMDS is the process of startMDSProcess. It prints its address, and serves until it is killed or its standard input ends.
func TestServeMDS(t *testing.T) {
	dir := os.Getenv(mdsDirVariable)
	if dir == "" {
		t.Skip("serves other tests")
	}
	s := &system{t: t, mds: server.Options{Log: slog.New(slog.DiscardHandler), Config: config.Config{
		Insecure: config.InsecureLoopback, FSName: "strake", HostMGS: true, Listen: os.Getenv(mdsListenVariable), MGSTimeout: 20 * time.Second,
		Targets: []config.Target{{Kind: config.MDT, Dir: dir}},
	}}}
	s.startMDS()
	fmt.Println("listens", s.mds.Config.Listen)
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// startMDSProcess starts an MDS in a process of its own, and returns its address. crash kills it.
func startMDSProcess(t *testing.T, dir, listen string) (address string, crash func()) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestServeMDS$")
	cmd.Env = append(os.Environ(), mdsDirVariable+"="+dir, mdsListenVariable+"="+listen)
	_, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	crash = func() {
		_ = cmd.Process.Kill() // It fails at a second call.
		_ = cmd.Wait()
	}
	t.Cleanup(crash)
	line, err := bufio.NewReader(out).ReadString('\n')
	address, ok := strings.CutPrefix(strings.TrimSpace(line), "listens ")
	if !ok {
		t.Fatalf("the MDS says %q (%v)", line, err)
	}
	return address, crash
}

// TestSessionOutlivesACrashOfTheMDS: a session needs no /dev/fuse, and replays what the MDS had not committed, as a mount does.
func TestSessionOutlivesACrashOfTheMDS(t *testing.T) {
	dir := t.TempDir()
	address, crash := startMDSProcess(t, dir, "127.0.0.1:0")
	writer := connect(t, address, session.Options{})
	data := bytes.Repeat([]byte("strake"), 1000) // It fits on the MDT.
	written := writer.create("f", syscall.O_RDWR)
	writer.write(written, data, 0)
	must(t, written.FlushFor(t.Context(), 0))
	crash()
	startMDSProcess(t, dir, address)

	reader := connect(t, address, session.Options{ReadOnly: true})
	read := reader.open(written.FID(), syscall.O_RDONLY)
	if got := reader.read(read, 2*len(data)); !bytes.Equal(got, data) {
		t.Errorf("another session reads %d bytes that differ from the %d written", len(got), len(data))
	}
	read.Release()
	written.Release()
	writer.end() // Before the second MDS is killed.
}
