package suite

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/wire"
)

func newWriteBackMounts(t testing.TB) *mounts {
	t.Helper()
	return newDeferringMounts(t, "writeback")
}

func newDeferringMounts(t testing.TB, option string) *mounts {
	t.Helper()
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, mount: option,
		extra: map[string]string{"mds": "--fault-injection", "oss0": "--fault-injection", "oss1": "--fault-injection"}})
	return &mounts{cluster: c, at: c.dirs()}
}

// holdBatches has the MDT drop batches, so that what is deferred stays so.
func (m *mounts) holdBatches(t testing.TB) { m.fail(t, "mds", "drop_request", "0", "op:batch") }

func writeFiles(t testing.TB, dir string, count int, content []byte) {
	t.Helper()
	for i := range count {
		must(t, os.WriteFile(fmt.Sprintf("%s/f%d", dir, i), content, 0o644))
	}
}

func wantOutput(t testing.TB, dir, script, want string) {
	t.Helper()
	if got := strings.TrimSpace(shell(t, dir, script)); got != want {
		t.Errorf("%s: %q, want %q", script, got, want)
	}
}

func TestWriteBack(t *testing.T) {
	m := newWriteBackMounts(t)
	for _, c := range []struct {
		name string
		test func(t *testing.T, here, there string)
	}{
		{"removed files", m.removedFilesAreNotStored}, // This comes before "settings" turns the trash on.
		{"no request", m.deferredCallsSendNothing}, {"open files", m.recallKeepsOpenFiles}, {"by FID", m.unsentFIDIsRecalled}, {"find", m.searchRecalls},
		{"other directories", m.recallSparesOtherDirectories}, {"each other", m.mountsRecallEachOther}, {"quota", m.deferredQuotaIsExact},
		{"changelog and jobs", m.deferredChangesAreLogged}, {"settings", m.settingsEndTerms}, {"late error", m.lateErrorIsReported},
		{"no free slot", m.recallNeedsNoOrdinarySlot},
		{"change after a loss", m.changeAfterALossFails}, {"refused replay", m.refusedReplayEndsTheLog},
		{"restart", m.deferredChangesOutliveTheMDS}, {"eviction", m.evictionIsReported}, {"nodemap", m.confinedMountIsSynchronous},
	} {
		t.Run(c.name, func(t *testing.T) {
			name := "/" + strings.ReplaceAll(c.name, " ", "_")
			must(t, os.Mkdir(m.at[0]+name, 0o777))
			must(t, os.Chmod(m.at[0]+name, 0o777))
			m.lfs(t, "sync", m.at[0])
			c.test(t, m.at[0]+name, m.at[1]+name)
		})
	}
}

func (m *mounts) deferredCallsSendNothing(t *testing.T, here, there string) {
	before := m.requestKinds(t)
	writeFiles(t, here, 300, make([]byte, 4096))
	must(t, errors.Join(os.Mkdir(here+"/d", 0o755), os.Symlink("f1", here+"/l"), os.Chown(here+"/f1", 7, 8), os.Chmod(here+"/f1", 0o600),
		os.Chtimes(here+"/f1", time.Unix(1, 0), time.Unix(2, 0)), unix.Setxattr(here+"/f1", "user.a", []byte("b"), 0),
		os.Rename(here+"/f2", here+"/d/g"), os.Rename(here+"/f3", here+"/f4"), unix.Unlink(here+"/f5")))
	after := m.requestKinds(t)
	for _, op := range []string{"create", "open", "lookup", "setattr", "setxattr", "rename", "unlink", "report_sizes"} {
		if after[op] != before[op] {
			t.Errorf("%d requests %s", after[op]-before[op], op)
		}
	}
	wantOutput(t, there, "ls | wc -l; stat -Lc '%u %g %a %Y %s' l; ls d", "299\n7 8 600 2 4096\ng")
}

// removedFilesAreNotStored allows each batch to end within the life of one file.
func (m *mounts) removedFilesAreNotStored(t *testing.T, here, there string) {
	const files, changesOfAFile = 200, 4
	count := func(what string) int { return m.number(t, "mds", "mdt.*.writeback_"+what) }
	changes, batches, creates := count("changes"), count("batches"), m.requests(t, "create")
	for range files {
		writeFiles(t, here, 1, []byte("brief"))
		must(t, unix.Unlink(here+"/f0"))
	}
	wantOutput(t, there, "ls", "")
	changes, batches, creates = count("changes")-changes, count("batches")-batches, m.requests(t, "create")-creates
	if creates != 0 || changes > batches*changesOfAFile || changes >= files {
		t.Errorf("the MDT got %d creates, and stored %d changes of %d batches", creates, changes, batches)
	}
}

func (m *mounts) recallKeepsOpenFiles(t *testing.T, here, there string) {
	log, err := os.OpenFile(here+"/log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o444)
	must(t, err)
	defer log.Close()
	mapped, err := os.Create(here + "/mapped")
	must(t, err)
	defer mapped.Close()
	_, err = io.WriteString(io.MultiWriter(log, mapped), "abc")
	must(t, err)
	must(t, onMapping(int(mapped.Fd()), 0, func(page []byte) error {
		page[0] = 'X'
		got, err := os.ReadFile(there + "/mapped")
		must(t, errors.Join(err, differ(got, []byte("Xbc"), 0)))
		shell(t, there, "printf Y | dd of=mapped conv=notrunc; printf d >>log; rm mapped")
		return differ(page[:3], []byte("Ybc"), 0)
	}))
	_, err = log.WriteString("e")
	must(t, err)
	wantOutput(t, there, "cat log", "abcde")
}

func (m *mounts) unsentFIDIsRecalled(t *testing.T, here, there string) {
	writeFiles(t, here, 1, nil)
	var st unix.Stat_t
	must(t, unix.Stat(here+"/f0", &st))
	if got := m.lfs(t, "fid2path", m.at[1], fid.FromIno(st.Ino).String()); strings.TrimSpace(got) != there+"/f0" {
		t.Errorf("fid2path: %q", got)
	}
}

func (m *mounts) searchRecalls(t *testing.T, here, there string) {
	shell(t, here, "mkdir a b; chown 7 b")
	wantOutput(t, there, m.toolBinary(t)+" lfs find . --maxdepth 1 --uid 7", "./b")
}

func (m *mounts) recallSparesOtherDirectories(t *testing.T, here, there string) {
	shell(t, here, "mkdir mine yours; echo 1 >yours/f; stat yours/f")
	shell(t, there, "mv yours/f yours/g; chmod 700 yours")
	before := m.requests(t, "create")
	wantOutput(t, here, "ls mine; touch mine/f; test ! -e yours/f; cat yours/g; stat -c %a yours", "1\n700")
	if n := m.requests(t, "create") - before; n != 0 {
		t.Errorf("%d creates were sent", n)
	}
}

// mountsRecallEachOther has more lookups wait for the other mount than a mount has slots, while both have files open.
func (m *mounts) mountsRecallEachOther(t *testing.T, here, there string) {
	const each = 40
	dirs := []string{here, there}
	for i := range 2 * each {
		dir := fmt.Sprint(dirs[i/each], "/", i)
		must(t, os.Mkdir(dir, 0o755))
		f, err := os.Create(dir + "/f")
		must(t, err)
		defer f.Close()
	}
	m.unpunished(t, func() {
		var lookups errgroup.Group
		for i := range 2 * each {
			lookups.Go(func() error { return os.Remove(fmt.Sprint(dirs[1-i/each], "/", i, "/f")) })
		}
		must(t, lookups.Wait())
	})
}

// recallNeedsNoOrdinarySlot: the request in the holder's only slot could be waiting for the other mount, which waits for this recall.
func (m *mounts) recallNeedsNoOrdinarySlot(t *testing.T, here, there string) {
	holder := m.client(t, 0).name
	shell(t, there, "touch other")
	must(t, os.Mkdir(here+"/d", 0o755))
	f, err := os.Create(here + "/d/open")
	must(t, err)
	defer f.Close()
	m.set(t, holder, "mdc.*.max_mod_rpcs_in_flight=1")
	defer m.set(t, holder, "mdc.*.max_mod_rpcs_in_flight=16")
	m.fail(t, "mds", "delay_request", "3600000", "op:setxattr")
	var waiting errgroup.Group
	waiting.Go(func() error { return unix.Setxattr(here+"/other", "user.a", []byte("b"), 0) })
	defer func() {
		m.set(t, "mds", "fail_loc=0")
		must(t, waiting.Wait())
	}()
	m.waitFailed(t, "mds", 0)
	within(t, 15*time.Second, "a stat that recalls the open file", func() error { return unix.Stat(there+"/d/open", new(unix.Stat_t)) })
}

// deferredQuotaIsExact: one mount is far from the limit and holds an allowance, which the other one needs to reach the limit.
func (m *mounts) deferredQuotaIsExact(t *testing.T, here, there string) {
	const limit = 2*wire.AllowanceInodes + 100
	m.lfs(t, "setquota", "-u", fmt.Sprint(limited), "-I", fmt.Sprint(limit), m.at[1])
	before, made := m.requests(t, "create"), 10
	as(t, limited, limited, nil, func() { writeFiles(t, here, made, []byte("x")) })
	if n := m.requests(t, "create") - before; n != 0 {
		t.Errorf("%d creates were sent far from the limit", n)
	}
	wantOutput(t, m.at[1], fmt.Sprint(m.toolBinary(t), " lfs quota -q -u ", limited, " . | xargs | cut -d' ' -f2,6"), "40 10")
	shell(t, m.at[1], "mkdir -m 777 second")
	as(t, limited, limited, nil, func() {
		err := unix.Mknod(here+"/unsent", unix.S_IFREG, 0)
		for ; err == nil && made <= limit; made++ {
			err = unix.Mknod(fmt.Sprint(m.at[1], "/second/", made), unix.S_IFREG, 0)
		}
		if last := unix.Mkdir(here+"/last", 0); made != limit || err != unix.EDQUOT || last != unix.EDQUOT {
			t.Errorf("%d inodes under a limit of %d: %v, then %v", made, limit, err, last)
		}
	})
	m.lfs(t, "setquota", "-u", fmt.Sprint(limited+1), "-B", "8K", m.at[1])
	as(t, limited+1, limited+1, nil, func() {
		if err := os.WriteFile(here+"/large", make([]byte, 16<<10), 0o644); !errors.Is(err, unix.EDQUOT) {
			t.Errorf("16 KiB under a limit of 8: %v", err)
		}
	})
	wantOutput(t, there, "ls | wc -l", "12")
}

func (m *mounts) deferredChangesAreLogged(t *testing.T, here, _ string) {
	device := []string{"--device", "strake-MDT0000"}
	m.set(t, "client", "jobid_var=nodelocal", "jobid_name=deferring")
	must(t, errors.Join(os.Mkdir(here+"/early", 0o755), unix.Rmdir(here+"/early")))
	user := strings.TrimSpace(m.mustLctl(t, []string{"mds"}, append(device, "changelog_register", "-n")...))
	defer m.mustLctl(t, []string{"mds"}, append(device, "changelog_deregister", user)...)
	must(t, errors.Join(os.Mkdir(here+"/d", 0o755), os.Chmod(here+"/d", 0o700), os.Rename(here+"/d", here+"/e"), unix.Rmdir(here+"/e")))
	m.lfs(t, "sync", m.at[0])
	wantOutput(t, m.at[1], m.toolBinary(t)+" lfs changelog strake-MDT0000 | grep j=deferring | cut -d' ' -f2 | tr -d 0-9 | xargs", "MKDIR SATTR RENME RMDIR")
	if jobs := m.param(t, "mds", "mdt.*.job_stats"); !regexp.MustCompile(`mkdir: +\{ samples: +2,(?s:.*)rmdir: +\{ samples: +2,`).MatchString(jobs) {
		t.Errorf("job_stats:\n%s", jobs)
	}
}

func (m *mounts) settingsEndTerms(t *testing.T, here, there string) {
	writeFiles(t, here, 1, []byte("kept"))
	m.enableTrash(t, "mds")
	defer m.set(t, "mds", "mdt.*.trash_enabled=0")
	must(t, unix.Unlink(here+"/f0"))
	m.lfs(t, "setstripe", "-c", "2", m.at[1])
	shell(t, here, "touch striped")
	m.lfs(t, "setstripe", "-d", m.at[1])
	m.lfs(t, "trash", "restore", here+"/f0")
	wantOutput(t, here, "cat f0; "+m.toolBinary(t)+" lfs getstripe -c "+there+"/striped", "kept2")
}

// wantLoss checks who hears that the deferred create of an open file in dir has failed.
func (m *mounts) wantLoss(t *testing.T, dir string, open *os.File, want error) {
	t.Helper()
	d, err := os.Open(dir)
	must(t, err)
	defer d.Close()
	first, second := d.Sync(), d.Sync()
	_, stat := os.Stat(open.Name())
	_, write := open.WriteString("x")
	if closed := open.Close(); !errors.Is(first, want) || second != nil || !errors.Is(stat, want) || !errors.Is(write, want) || !errors.Is(closed, want) {
		t.Errorf("fsync: %v, then %v; stat: %v; write: %v; close: %v; want %v", first, second, stat, write, closed, want)
	}
	if _, err := output("", m.toolBinary(t), "lfs", "sync", dir); err == nil {
		t.Error("lfs sync succeeds")
	}
}

func (m *mounts) lateErrorIsReported(t *testing.T, here, there string) {
	m.fail(t, "mds", "error_reply", "ENOSPC", "op:batch")
	f, err := os.Create(here + "/f")
	must(t, err)
	m.wantLoss(t, here, f, unix.ENOSPC)
	m.fail(t, "mds", "0", "0", "")
	shell(t, here, "mkdir d; echo 1 >d/f")
	wantOutput(t, there, "ls; cat d/f", "d\n1")
}

func (m *mounts) changeAfterALossFails(t *testing.T, here, there string) {
	shell(t, here, "echo old >result; ln result released; ls")
	f, err := os.Create(here + "/new")
	must(t, errors.Join(err, f.Sync()))
	m.fail(t, "mds", "error_reply", "ENOSPC", "op:batch")
	defer m.fail(t, "mds", "0", "0", "")
	_, err = f.WriteString("new")
	if err = errors.Join(err, f.Close(), unix.Rename(here+"/new", here+"/result")); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("rename of a file whose bytes are lost: %v", err)
	}
	wantOutput(t, there, "cat result", "old")
	shell(t, here, "! sync . && ! "+m.toolBinary(t)+" lfs sync .")
}

// refusedReplayEndsTheLog: the first batch needs a directory that is lost with its client, and the second must not be stored without the first.
func (m *mounts) refusedReplayEndsTheLog(t *testing.T, here, there string) {
	shell(t, m.at[1], "mkdir early") // The first mkdir waits for a commit.
	uuid := m.uuid(t, "mds", 1)
	m.set(t, "mds", "mdt.*.commit_on_sharing=0")
	m.pauseCommits(t)
	shell(t, m.at[1], "mkdir lost")
	shell(t, here, "mkdir ../lost/top; touch ../lost/top/f first; ls; touch second; ls")
	m.node(t, "mds").kill(t)
	m.killClient(t, 1)
	m.node(t, "mds").again(t)
	must(t, poll(startTimeout, func() error { // The process listens before its MDT has started.
		if out, err := m.lctlOf(t, []string{"mds"}, "evict_client", "strake-MDT0000", uuid); err != nil {
			return retry("%v: %s", err, out)
		}
		return nil
	}))
	m.startClient(t, 1)
	wantOutput(t, there, "ls", "")
	shell(t, here, "! sync . && ! "+m.toolBinary(t)+" lfs sync .")
}

func (m *mounts) evictionIsReported(t *testing.T, here, there string) {
	m.holdBatches(t)
	f, err := os.Create(here + "/f")
	must(t, err)
	m.evict(t, 0)
	m.wantLoss(t, here, f, unix.EIO)
	m.fail(t, "mds", "0", "0", "")
	shell(t, here, "mkdir d; echo 1 >d/f")
	wantOutput(t, there, "ls; cat d/f", "d\n1")
}

// deferredChangesOutliveTheMDS: full batches are replayed, an unanswered one is sent again, and the delegation is handed back.
func (m *mounts) deferredChangesOutliveTheMDS(t *testing.T, here, there string) {
	before := m.logged("cannot repeat")
	m.pauseCommits(t)
	writeFiles(t, here, 200, make([]byte, 4000))
	shell(t, here, "mkdir d; touch d/f; chmod 700 d; ls d; rm d/f; mv d ../moved; rmdir ../moved")
	m.crash(t, "mds")
	shell(t, here, "ls; echo 1 >first; ls")
	m.holdBatches(t)
	shell(t, here, "echo 2 >second")
	m.crash(t, "mds")
	shell(t, here, "echo 3 >third")
	wantOutput(t, there, "cat third second first; cat f[0-9]* | wc -c; ! test -e ../moved", "3\n2\n1\n800000")
	if n := m.logged("cannot repeat") - before; n != 0 {
		t.Errorf("%d replays were refused", n)
	}
}

func (m *mounts) confinedMountIsSynchronous(t *testing.T, here, there string) {
	if !m.tls {
		t.Skip("the nodemap names a certificate")
	}
	as(t, 500, 500, nil, func() { must(t, os.Mkdir(here+"/before", 0o755)) })
	m.nodemap(t, "add lab", "add_idmap --name lab --idtype uid --idmap 500:9500", "add_range --name lab --range client")
	defer m.nodemap(t, "del lab")
	wantOutput(t, there, "stat -c %u before", "500")
	as(t, 500, 500, nil, func() { must(t, os.MkdirAll(here+"/after/below", 0o755)) })
	wantOutput(t, there, "stat -c %u after/below", "9500")
}

func TestWriteBackSurvivesAFailoverAndAnUnmount(t *testing.T) {
	g := newReplicaGroup(t, layoutProcesses, 3, clusterOptions{clients: 2, mount: "writeback"})
	g.lead(g.hosts[0])
	shell(t, g.at[0], "mkdir d; echo 1 >d/sent; ls d; echo 2 >d/deferred")
	g.hosts[0].kill(t)
	wantOutput(t, g.at[1], "cat d/deferred d/sent", "2\n1")
	shell(t, g.at[1], "mkdir e; echo 3 >e/last")
	g.client(t, 1).terminate(t)
	wantOutput(t, g.at[0], "cat e/last", "3")
}
