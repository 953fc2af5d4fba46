package cluster_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/client/session"
)

// These variables make a test process an MDS.
const mdsDirVariable, mdsListenVariable = "STRAKE_TEST_MDS_DIR", "STRAKE_TEST_MDS_LISTEN"

// TestServeMDS is the process of startMDSProcess. It prints its address, and serves until it is killed or its standard input ends.
func TestServeMDS(t *testing.T) {
	dir := os.Getenv(mdsDirVariable)
	if dir == "" {
		t.Skip("serves other tests")
	}
	s := newCluster(t, clusterOptions{noOSS: true, base: dir, listen: os.Getenv(mdsListenVariable)})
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

func TestSessionTakesLayoutsAndQuotaAsValues(t *testing.T) {
	t.Parallel()
	m := connect(t, newCluster(t, clusterOptions{}).mds.Config.Listen, session.Options{WriteBack: true})
	var dir attr.Attr
	must(t, m.files.Make(bg, &root, fid.Root, "d", &mdc.Creation{Mode: attr.TypeDir | 0o777}, &dir))
	template := layout.Plain(1, 2<<20)
	must(t, m.session.SetLayout(bg, &root, dir.FID, &template))
	l, err := m.session.Layout(bg, &root, dir.FID)
	if err != nil || l.Components[0].StripeSize != 2<<20 {
		t.Errorf("the layout is %+v, with error %v", l, err)
	}

	user := &virtual.QuotaQuery{About: virtual.QuotaOfID, Kind: virtual.QuotaUser, ID: 1000}
	must(t, m.session.SetQuota(bg, &root, user, &virtual.QuotaSetting{InodeHard: new(uint64(7))}))
	must(t, m.files.Make(bg, userCaller(1000, 1000), dir.FID, "mine", &mdc.Creation{Mode: attr.TypeDir | 0o700}, new(attr.Attr)))
	quota, err := m.session.Quota(bg, &root, user)
	must(t, err)
	if r := quota.Reports[0]; r.Limits.InodeHard != 7 || r.Inodes != 1 {
		t.Errorf("the user has %d of %d inodes, want 1 of 7", r.Inodes, r.Limits.InodeHard)
	}
}

func TestCallThatTimesOutIsNotCarriedOutLater(t *testing.T) {
	s := newCluster(t, clusterOptions{})
	m := &sharer{connect(t, s.mds.Config.Listen, session.Options{UntilClose: true, RetryLimit: time.Second})}
	defer m.end() // before the second MDS stops
	dir := m.makeIn(fid.Root, "d", attr.TypeDir)
	m.makeIn(dir, "f", attr.TypeFile)
	s.mds.stop()
	until(t, "the loss of the connection", func() bool { return m.mdt.State() != rpc.StateFull })
	if err := m.files.Unlink(bg, &root, dir, "f", false); status.Of(err) != status.TimedOut {
		t.Errorf("an unlink without the MDS gives %v", err)
	}
	s.mds.start()
	until(t, "a sync", func() bool { return m.SyncFS(bg) == nil })
	must(t, m.files.Lookup(bg, &root, dir, "f", new(attr.Attr)))
}
