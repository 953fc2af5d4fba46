package suite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestWriteBackOfLargeFiles(t *testing.T) {
	m := newWriteBackMounts(t)
	for _, c := range []struct {
		name string
		test func(t *testing.T, here, there string)
	}{
		{"whole", m.largeFilesArriveWhole}, {"open", m.openLargeFileIsRecalled}, {"many", m.largeFilesAreBounded},
		{"quota", m.largeFilesMeetTheirLimit}, {"refused create", m.refusedUnnamedCreateIsOrdinary}, {"restart", m.largeFilesOutliveTheMDS},
		{"failed write", m.failedWriteBackLosesTheName}, {"unmount", m.unmountedClientWaitsForTheOSTs}, {"stop", m.stoppedClientWaitsForTheOSTs},
		{"stop and eviction", m.stoppedClientReportsALoss}, {"two signals", m.secondSignalEndsTheWait}, {"killed", m.nameWaitsForItsBytes},
		{"stop and restart", m.stoppedClientReplays}, {"new mount", m.newMountSparesItsPredecessor}, {"unreported", m.exitStatusTellsOfALoss},
	} {
		t.Run(c.name, func(t *testing.T) {
			must(t, os.Mkdir(m.at[0]+"/"+c.name, 0o755))
			m.lfs(t, "sync", m.at[0])
			c.test(t, m.at[0]+"/"+c.name, m.at[1]+"/"+c.name)
		})
	}
}

// largeContent is longer than the MDT's part of a file, and than one FUSE request.
func largeContent() []byte { return bytes.Repeat([]byte("0123456789abcde"), 100_000) }

// failWrites arms a fail point for the writes of all OSTs, or disarms it with "0".
func (m *mounts) failWrites(t *testing.T, point, value string) {
	t.Helper()
	for _, oss := range []string{"oss0", "oss1"} {
		m.fail(t, oss, point, value, "op:write")
	}
}

func wantLargeFiles(t *testing.T, dir string, count int, content []byte) {
	t.Helper()
	for i := range count {
		got, err := os.ReadFile(fmt.Sprintf("%s/f%d", dir, i))
		if err != nil || !bytes.Equal(got, content) {
			t.Fatalf("f%d: %d of %d bytes, or other ones: %v", i, len(got), len(content), err)
		}
	}
}

// largeFilesArriveWhole: what the writer was told of the files is what another mount finds.
func (m *mounts) largeFilesArriveWhole(t *testing.T, here, there string) {
	const describe = "stat -c '%n %s %h %a %u %y %w' *"
	source := t.TempDir()
	writeFiles(t, source, 3, largeContent())
	shell(t, source, "chmod 640 f0; chown 7:7 f1; touch -d 2001-02-03 f2")
	m.failWrites(t, "delay_request", "300")
	defer m.failWrites(t, "0", "0")
	told := shell(t, here, "tar -C "+source+" -c . | tar -x; cat f0 >new; mv new f3; dd if="+source+"/f0 of=f4 bs=5000 status=none; "+describe)
	if found := shell(t, there, describe); found != told {
		t.Errorf("the other mount finds\n%s\nand the writer was told\n%s", found, told)
	}
	wantLargeFiles(t, there, 5, largeContent())
	wantOutput(t, there, "stat -c '%a' f0; stat -c %u f1; date -r f2 +%F", "640\n7\n2001-02-03")
}

func (m *mounts) openLargeFileIsRecalled(t *testing.T, here, there string) {
	content := largeContent()
	f, err := os.OpenFile(here+"/f0", os.O_WRONLY|os.O_CREATE, 0o644)
	must(t, err)
	for _, piece := range [][]byte{content[:100], content[100:200_000]} {
		_, err = f.Write(piece)
		must(t, err)
	}
	wantLargeFiles(t, there, 1, content[:200_000])
	_, err = f.Write(content[200_000:])
	must(t, errors.Join(err, f.Close()))
	wantLargeFiles(t, there, 1, content)
}

func (m *mounts) largeFilesAreBounded(t *testing.T, here, there string) {
	content := largeContent()[:70_000]
	writeFiles(t, here, 300, content)
	wantLargeFiles(t, there, 300, content)
}

// largeFilesMeetTheirLimit: the limit is far enough for terms, and the writes then use it up.
func (m *mounts) largeFilesMeetTheirLimit(t *testing.T, here, there string) {
	if !soak() {
		t.Skip("it writes 600 MiB, in a soak run")
	}
	m.lfs(t, "setquota", "-u", "1600", "-B", "600M", here)
	defer m.lfs(t, "setquota", "-u", "1600", "-B", "0", here)
	must(t, os.Chmod(here, 0o777))
	m.unpunished(t, func() {
		out, _ := output(here, "setpriv", "--reuid", "1600", "--regid", "1600", "--clear-groups", "sh", "-c",
			"mkdir d; for i in $(seq 200); do (echo head; dd if=/dev/zero bs=1M count=4 status=none) >d/$i || break; done; sync d && echo synced $i")
		var last int
		_, err := fmt.Sscanf(out[strings.LastIndex(out, "\n"+"synced")+1:], "synced %d", &last)
		if err != nil || !strings.Contains(out, "quota exceeded") || last < 140 || last > 151 {
			t.Fatalf("%v: %s", err, out)
		}
		wantOutput(t, there, "find d -size 4194309c | wc -l", fmt.Sprint(last-1))
	})
	shell(t, here, "rm -r d")
}

func (m *mounts) refusedUnnamedCreateIsOrdinary(t *testing.T, here, there string) {
	m.fail(t, "mds", "error_reply", "EDQUOT", "op:create")
	defer m.fail(t, "mds", "0", "0", "")
	writeFiles(t, here, 2, largeContent())
	m.waitFailed(t, "mds", 0)
	wantLargeFiles(t, there, 2, largeContent())
}

// largeFilesOutliveTheMDS: the unnamed inodes are replayed, some with their names and some before them.
func (m *mounts) largeFilesOutliveTheMDS(t *testing.T, here, there string) {
	m.pauseCommits(t)
	writeFiles(t, here, 2, largeContent())
	shell(t, here, "ls")
	m.failWrites(t, "delay_request", "1000")
	must(t, os.WriteFile(here+"/f2", largeContent(), 0o644))
	m.crash(t, "mds")
	m.failWrites(t, "0", "0")
	wantLargeFiles(t, there, 3, largeContent())
}

func (m *mounts) failedWriteBackLosesTheName(t *testing.T, here, there string) {
	m.failWrites(t, "error_reply", "EIO")
	defer m.failWrites(t, "0", "0")
	must(t, os.WriteFile(here+"/f0", largeContent()[:200_000], 0o644))
	d, err := os.Open(here)
	must(t, err)
	defer d.Close()
	if err := d.Sync(); !errors.Is(err, unix.EIO) {
		t.Errorf("fsync of the directory: %v", err)
	}
	wantOutput(t, there, "ls", "")
	shell(t, here, "! "+m.toolBinary(t)+" lfs sync .")
}

// unmountedClientWaitsForTheOSTs: the OSTs take longer than a stop may.
func (m *mounts) unmountedClientWaitsForTheOSTs(t *testing.T, here, there string) {
	content := largeContent()[:100_000]
	m.failWrites(t, "delay_request", "11000")
	defer m.failWrites(t, "0", "0")
	writeFiles(t, here, 1, content)
	must(t, os.WriteFile(here+"/marker", nil, 0o644))
	within(t, 8*time.Second, "statfs, with which umount(8) begins", func() error { return unix.Statfs(here, new(unix.Statfs_t)) })
	must(t, unix.Unmount(m.at[0], 0))
	wantLargeFiles(t, there, 1, content)
	wantOutput(t, there, "ls", "f0\nmarker")
	m.killClient(t, 0)
	m.startClient(t, 0)
}

// stopWithDeferredChanges leaves a large file and a marker in the first client, and sends it SIGTERM. The OSTs must be slow.
func (m *mounts) stopWithDeferredChanges(t *testing.T, here string, content []byte) *node {
	t.Helper()
	writeFiles(t, here, 1, content)
	must(t, os.WriteFile(here+"/marker", nil, 0o644))
	client := m.client(t, 0)
	client.signal(t, unix.SIGTERM)
	client.said(t, "the client stays", 1)
	return client
}

// awaitExit returns how the node's process has ended, which it may have already.
func (n *node) awaitExit() error {
	select {
	case <-n.done:
		n.cmd = nil
		return n.err
	case <-time.After(startTimeout):
		return n.stop(0, 0) // Signal 0 is no signal.
	}
}

// stoppedClientWaitsForTheOSTs: the OSTs take longer than the stop of a client without deferred changes may.
func (m *mounts) stoppedClientWaitsForTheOSTs(t *testing.T, here, there string) {
	content := largeContent()[:100_000]
	m.failWrites(t, "delay_request", "11000")
	defer m.failWrites(t, "0", "0")
	must(t, m.stopWithDeferredChanges(t, here, content).awaitExit())
	wantLargeFiles(t, there, 1, content)
	wantOutput(t, there, "ls", "f0\nmarker")
	m.startClient(t, 0)
}

// stoppedClientReportsALoss: the exit status is all that is left to tell of an eviction during the stop.
func (m *mounts) stoppedClientReportsALoss(t *testing.T, here, there string) {
	uuid := m.uuid(t, "mds", 0)
	m.failWrites(t, "delay_request", "3000")
	defer m.failWrites(t, "0", "0")
	client := m.stopWithDeferredChanges(t, here, largeContent()[:100_000])
	m.mustLctl(t, []string{"mds"}, "evict_client", "strake-MDT0000", uuid)
	if err := client.awaitExit(); err == nil || !bytes.Contains(client.lastRun(), []byte("deferred changes are not stored")) {
		t.Errorf("the client has not reported the loss: %v", err)
	}
	wantOutput(t, there, "ls", "")
	m.startClient(t, 0)
}

func (m *mounts) secondSignalEndsTheWait(t *testing.T, here, there string) {
	uuid := m.uuid(t, "mds", 0)
	m.failWrites(t, "delay_request", "60000")
	defer m.failWrites(t, "0", "0")
	client := m.stopWithDeferredChanges(t, here, largeContent()[:100_000])
	if err := client.stop(unix.SIGTERM, stopTimeout); err == nil || !bytes.Contains(client.lastRun(), []byte("forced to stop")) {
		t.Errorf("the client has not reported the loss: %v", err)
	}
	m.mustLctl(t, []string{"mds"}, "evict_client", "strake-MDT0000", uuid)
	wantOutput(t, there, "ls", "")
	m.startClient(t, 0)
}

// stoppedClientReplays: the MDS has answered the changes, and loses them.
func (m *mounts) stoppedClientReplays(t *testing.T, here, there string) {
	m.pauseCommits(t)
	writeFiles(t, here, 2, largeContent()[:100_000])
	shell(t, here, "ls")
	m.node(t, "mds").kill(t)
	client := m.client(t, 0)
	client.signal(t, unix.SIGTERM)
	client.said(t, "the client stays", 1)
	m.node(t, "mds").again(t)
	must(t, client.awaitExit())
	wantLargeFiles(t, there, 2, largeContent()[:100_000])
	m.startClient(t, 0)
}

// newMountSparesItsPredecessor: a restarted OST sees the new client of a mount point first, while the old one still has data for it.
func (m *mounts) newMountSparesItsPredecessor(t *testing.T, here, there string) {
	content := largeContent()[:100_000]
	m.failWrites(t, "delay_request", "60000")
	old := m.stopWithDeferredChanges(t, here, content)
	old.signal(t, unix.SIGSTOP)
	defer func() { _ = old.stop(unix.SIGKILL, stopTimeout) }() // Only after a failure is it still there.
	successor := newNode("successor", m.base, slices.Clone(old.args)...)
	successor.env = old.env
	successor.mnt = old.mnt
	successor.name = old.name
	successor.changeFlag("--http", "none")
	m.nodes[slices.Index(m.nodes, old)] = successor
	for _, oss := range []string{"oss0", "oss1"} {
		m.crash(t, oss)
	}
	m.startClient(t, 0)
	must(t, poll(startTimeout, func() error { // The new client connects in the background.
		for _, oss := range []string{"oss0", "oss1"} {
			if exports := m.param(t, oss, "obdfilter.*.exports"); !strings.Contains(exports, fmt.Sprintf("(pid %d)", successor.cmd.Process.Pid)) {
				return retry("%s has these exports: %s", oss, exports)
			}
		}
		return nil
	}))
	old.signal(t, unix.SIGCONT)
	must(t, old.awaitExit())
	wantLargeFiles(t, there, 1, content)
	wantOutput(t, there, "ls", "f0\nmarker")
}

// exitStatusTellsOfALoss: no call comes between the loss and the stop.
func (m *mounts) exitStatusTellsOfALoss(t *testing.T, here, _ string) {
	m.failWrites(t, "error_reply", "EIO")
	defer m.failWrites(t, "0", "0")
	must(t, os.WriteFile(here+"/f0", largeContent()[:200_000], 0o644))
	client := m.client(t, 0)
	client.said(t, "deferred changes are lost", 1)
	wantFailedStop(t, client, unix.SIGTERM, "strake: stop: ")
	m.startClient(t, 0)
}

// nameWaitsForItsBytes: no close waits for the OSTs, and neither the files nor a later marker outlive a client whose data has not arrived.
func (m *mounts) nameWaitsForItsBytes(t *testing.T, here, there string) {
	must(t, os.WriteFile(here+"/early", largeContent(), 0o644))
	shell(t, here, "ls")
	uuid := m.uuid(t, "mds", 0)
	m.failWrites(t, "delay_request", "60000")
	source := t.TempDir()
	content := largeContent()[:100_000] // The first grant of space covers a few of these.
	writeFiles(t, source, 2, content)
	shell(t, here, "cp -a "+source+"/f0 copied; tar -C "+source+" -c f1 | tar -x")
	f, err := os.OpenFile(here+"/new", os.O_WRONLY|os.O_CREATE, 0o644)
	must(t, err)
	_, err = f.Write(content)
	must(t, err)
	for range 8 { // Each child closes the descriptor that it has inherited.
		shell(t, here, "true")
	}
	must(t, errors.Join(os.Rename(here+"/new", here+"/renamed"), f.Close()))
	must(t, os.WriteFile(here+"/marker", nil, 0o644))
	if _, err := output(here, "timeout", "-s", "KILL", "1.5", "ls"); err == nil {
		t.Error("a listing, which sends all changes, has not waited for the OSTs")
	}
	m.killClient(t, 0)
	m.failWrites(t, "0", "0")
	m.mustLctl(t, []string{"mds"}, "evict_client", "strake-MDT0000", uuid)
	wantOutput(t, there, "ls; wc -c <early", fmt.Sprint("early\n", len(largeContent())))
	if _, err := os.Stat(there + "/marker"); !errors.Is(err, unix.ENOENT) {
		t.Errorf("the marker: %v", err)
	}
	m.startClient(t, 0)
}
