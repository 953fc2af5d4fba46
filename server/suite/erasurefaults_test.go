package suite

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"golang.org/x/sys/unix"
)

// overwrite changes a few bytes of a file and of its expected contents.
func (c *codedCluster) overwrite(mount int, name string, data []byte, off int) error {
	f, err := os.OpenFile(c.at[mount]+name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	changed := pattern(time.Now().String(), 100)
	if _, err = f.WriteAt(changed, int64(off)); err == nil {
		copy(data[off:], changed)
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// TestServersDieWhileFilesAreCodedAndThawed kills a server at a random moment of each conversion.
func TestServersDieWhileFilesAreCodedAndThawed(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	name := c.directory("d", codedTemplate(twoPlusOne)) + "/f"
	data := c.write(name, 24<<20)
	began := time.Now()
	c.code(name)
	took := time.Since(began)
	for round := range size(2, 60) {
		victim := c.node(t, []string{"mds", "oss0", "oss1", "oss2"}[round%4])
		during := func(what string, work func() error) {
			done := make(chan error, 1)
			go func() { done <- work() }()
			time.Sleep(time.Duration(c.rng.Int64N(int64(took))))
			victim.kill(t)
			victim.again(t)
			within(t, 2*time.Minute, what, func() error { return <-done })
			c.want(name, data)
		}
		off := c.rng.IntN(len(data) - 100)
		during("a write that thaws", func() error { return c.overwrite(round%2, name, data, off) })
		during("coding", func() error {
			_, _ = output("", c.toolBinary(t), "lfs", "mirror", "resync", c.at[0]+name) // It may meet the dead server.
			return nil
		})
		c.await("coding after a crash", func() bool {
			_, err := output("", c.toolBinary(t), "lfs", "mirror", "resync", c.at[0]+name)
			return err == nil
		})
		c.wantStates(name, "c")
		c.lfs(t, "mirror", "verify", c.at[0]+name)
	}
}

// TestCodingMakesRoom copies in more than fits as mirrors. A thaw then finds no room, and changes nothing.
func TestCodingMakesRoom(t *testing.T) {
	needCluster(t)
	const reserveMiB, ostMiB, partMiB = 256, 160, 10
	disks := map[int]string{}
	for ost := range 3 {
		disks[ost] = filepath.Join(t.TempDir(), "disk")
		must(t, os.Mkdir(disks[ost], 0o755))
		tmpfs(t, disks[ost], fmt.Sprintf("size=%dm", reserveMiB+ostMiB), 0)
	}
	c := newCodedCluster(t, clusterOptions{servers: 3, ostData: disks})
	var ends []uint64
	for end := uint64(partMiB); end <= 12*partMiB; end += partMiB {
		ends = append(ends, end<<20)
	}
	whole := c.directory("whole", codedTemplate(twoPlusOne)) + "/f"
	parts := c.directory("parts", codedTemplate(twoPlusOne, ends...))
	contents := map[string][]byte{whole: c.write(whole, 100<<20)}
	c.code(whole)
	backlogIsDone := func() bool { return c.status().Coding.WaitingFiles == 0 }
	// These files fit as mirrors, and leave each OST more than half full even when coded. Only then are writers held
	// back: they could fill OSTs of this size between two reports of the space.
	for i := range 7 {
		name := fmt.Sprint(parts, "/", i)
		contents[name] = c.write(name, partMiB<<20)
	}
	c.await("the end of the first backlog", backlogIsDone)
	contents[parts+"/large"] = c.write(parts+"/large", 80<<20)
	c.await("the end of the second backlog", backlogIsDone)

	before := slices.Collect(new(c.layout(whole)).Objects)
	if err := c.overwrite(0, whole, contents[whole], 0); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("an overwrite without room for mirrors gives %v", err)
	}
	c.awaitWhole(whole)
	if after := slices.Collect(new(c.layout(whole)).Objects); !slices.Equal(before, after) {
		t.Errorf("the objects %v have become %v", before, after)
	}
	for name, data := range contents {
		must(t, differ(readPastCache(t, c.at[1]+name), data, 0))
	}
	must(t, os.Truncate(c.at[0]+whole, 0))
}

// TestAWriterThatWaitsForAThaw shows in the status, and can be killed.
func TestAWriterThatWaitsForAThaw(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	name := c.directory("d", codedTemplate(twoPlusOne)) + "/f"
	data := c.write(name, 1<<20)
	c.code(name)
	c.whileStopped(c.allOSTs()[:2], func() {
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		writer := exec.CommandContext(ctx, "dd", "if=/dev/zero", "of="+c.at[0]+name, "count=1", "conv=notrunc")
		must(t, writer.Start())
		c.await("a thaw in the status", func() bool { return len(c.status().Coding.Thaws) == 1 })
		kill()
		within(t, 10*time.Second, "the end of the killed writer", func() error {
			if writer.Wait() == nil {
				return errors.New("it has written")
			}
			return nil
		})
	})
	c.want(name, data)
}

// TestAThawCountsAgainstQuota: coding gives a quarter of the quota back, and a thaw needs it again.
func TestAThawCountsAgainstQuota(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	dir := c.directory("d", codedTemplate(twoPlusOne))
	c.lfs(t, "project", "-p", "7", "-s", c.at[0]+dir)
	data := c.write(dir+"/f", 32<<20)
	c.code(dir + "/f")
	c.lfs(t, "setquota", "-p", "7", "-B", "56M", c.at[0])
	if err := c.overwrite(0, dir+"/f", data, 0); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("an overwrite beyond the quota gives %v", err)
	}
	if err := os.Truncate(c.at[0]+dir+"/f", 30<<20); !errors.Is(err, unix.EDQUOT) {
		t.Errorf("a truncate beyond the quota gives %v", err)
	}
	c.want(dir+"/f", data)
	within(t, time.Minute, "a cached read with O_RDWR, which asks for a thaw", func() error {
		f, err := os.OpenFile(c.at[0]+dir+"/f", os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		got, err := io.ReadAll(bufio.NewReaderSize(f, len(data)))
		return errors.Join(err, differ(got, data, 0))
	})
	within(t, time.Minute, "a store into a mapping", func() error {
		if err := storeInto(c.at[0] + dir + "/f"); err == nil {
			return errors.New("it has succeeded")
		}
		return nil
	})
	c.want(dir+"/f", data)
	c.wantStates(dir+"/f", "c")
	c.lfs(t, "setquota", "-p", "7", "-B", "90M", c.at[0])
	c.await("a thaw within the quota", func() bool { return c.overwrite(0, dir+"/f", data, 0) == nil })
	c.want(dir+"/f", data)
}

// storeInto changes the first page of a file through a mapping.
func storeInto(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	page, err := unix.Mmap(int(f.Fd()), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	return errors.Join(faultless(func() { copy(page, "stored") }), unix.Msync(page, unix.MS_SYNC), unix.Munmap(page))
}

// TestCodedFilesAndAnOldClient: it reads them, never writes them, and keeps the files that it could write mirrored.
func TestCodedFilesAndAnOldClient(t *testing.T) {
	old, _ := baselineAt(t, groupBaseline)
	c := newCodedCluster(t, clusterOptions{servers: 3})
	c.set(t, "mds", "lod.*.default_ec=2+1")
	data := c.write("/coded", 26<<20)
	c.code("/coded")
	c.wantStates("/coded", "-mc-")
	client := c.node(t, "client1")
	client.terminate(t)
	c.switchBinary(old, "client1")
	must(t, errors.Join(client.start(), c.waitMounted()))
	c.want("/coded", data)
	if err := errors.Join(c.overwrite(1, "/coded", data, 0), os.Truncate(c.at[1]+"/coded", 1)); strings.Count(fmt.Sprint(err), unix.EOPNOTSUPP.Error()) != 2 {
		t.Errorf("a write and a truncate of the old client give %v", err)
	}
	c.set(t, "mds", "lod.*.ec_delay=0")
	must(t, writeAndSync(c.at[1]+"/new", data))
	c.await("the pause", func() bool { s := c.status(); return s.Coding.Paused && s.UnsettledFiles == 0 })
	must(t, c.overwrite(1, "/new", slices.Clone(data), 20<<20))
	client.terminate(t)
	c.await("coding without the old client", func() bool { return c.status().Coding.CodedFiles == 2 })
	must(t, errors.Join(client.start(), c.waitMounted()))
	c.want("/coded", data)
}

// TestTooFewDomainsForACode: the file stays mirrored, and the status and a resync say why.
func TestTooFewDomainsForACode(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	c.set(t, "mds", "lod.*.ec_delay=0")
	name := c.directory("d", codedTemplate(layout.Code{Data: 3, Parity: 1})) + "/f"
	c.write(name, 1<<20)
	c.await("the reason", func() bool {
		s := c.status().Coding
		return len(s.Unfit) == 1 && s.Unfit[0].Needs == 4 && s.Unfit[0].Has == 3
	})
	if out, err := output("", c.toolBinary(t), "lfs", "mirror", "resync", c.at[0]+name); err == nil || !strings.Contains(out, "needs 4 failure domains") {
		t.Errorf("a resync gives %v: %s", err, out)
	}
	c.wantStates(name, "m")
}

// TestCodedFilesAfterARestore: parity counts only if its data has not been thawed since the backup.
func TestCodedFilesAfterARestore(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	mds, backup, dir := c.node(t, "mds"), filepath.Join(c.base, "backup"), c.directory("d", codedTemplate(twoPlusOne))
	contents := map[string][]byte{}
	for _, name := range []string{"/kept", "/thawed", "/recoded", "/late"} {
		contents[dir+name] = c.write(dir+name, 1<<20)
		if name != "/late" {
			c.code(dir + name)
		}
	}
	c.mustLctl(t, []string{"mds"}, "backup", "strake-MDT0000", backup)
	for _, name := range []string{"/thawed", "/recoded"} {
		must(t, c.overwrite(0, dir+name, contents[dir+name], 70_000))
	}
	c.code(dir + "/recoded")
	c.code(dir + "/late")
	must(t, c.stop())
	must(t, os.RemoveAll(mds.data[0]))
	run(t, "", c.toolBinary(t), "restore", backup, "--data", mds.data[0])
	must(t, c.startAll())
	for name, data := range contents {
		c.want(name, data)
	}
	c.wantStates(dir+"/kept", "c")
	c.wantStates(dir+"/thawed", "m")
	awaitHealed(t, c.mnt, c.status, true)
	for name := range contents {
		c.lfs(t, "mirror", "verify", c.at[0]+name)
	}
	c.mustLctl(t, []string{"mds"}, "restored", "strake-MDT0000", "--destroy-orphans")
	c.whileStopped(c.allOSTs()[:1], func() {
		for name, data := range contents {
			c.want(name, data)
		}
	})
}

// TestAWriteWithoutEnoughShards ends after io_timeout, and at once if the objects are gone or their OSTs are given up.
func TestAWriteWithoutEnoughShards(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3, extra: map[string]string{"client1": "-o io_timeout=3s"}})
	dir := c.directory("d", codedTemplate(twoPlusOne))
	data := c.write(dir+"/f", 1<<20)
	c.write(dir+"/gone", 1<<20)
	c.code(dir + "/f")
	c.code(dir + "/gone")
	wantError := func(what string, mount int, name string, want ...error) {
		within(t, time.Minute, what, func() error {
			if err := c.overwrite(mount, name, data, 0); !slices.ContainsFunc(want, func(e error) bool { return errors.Is(err, e) }) {
				return fmt.Errorf("it gives %v, want one of %v", err, want)
			}
			return nil
		})
	}
	gone := c.shards(dir + "/gone")[:2]
	c.whileStopped(c.allOSTs(), func() { must(t, errors.Join(os.Remove(c.fileOf(gone[0])), os.Remove(c.fileOf(gone[1])))) })
	wantError("a write without objects", 0, dir+"/gone", unix.EIO)
	must(t, os.Remove(c.at[0]+dir+"/gone"))
	c.whileStopped(c.allOSTs()[:2], func() {
		wantError("a write with io_timeout", 1, dir+"/f", unix.EIO, unix.ETIMEDOUT)
		c.admin("deactivate", "-P", "strake-OST0000")
		c.admin("deactivate", "-P", "strake-OST0001")
		wantError("a write without OSTs", 0, dir+"/f", unix.EIO)
		c.admin("activate", "-P", "strake-OST0000")
		c.admin("activate", "-P", "strake-OST0001")
	})
	c.await("the activation", func() bool { _, err := readDirect(c.at[0] + dir + "/f"); return err == nil })
	must(t, differ(readPastCache(t, c.at[0]+dir+"/f"), data, 0))
}
