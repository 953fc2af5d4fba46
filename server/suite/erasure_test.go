package suite

import (
	"errors"
	"fmt"
	"math/bits"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"golang.org/x/sys/unix"
)

var (
	twoPlusOne  = layout.Code{Data: 2, Parity: 1}
	twoPlusTwo  = layout.Code{Data: 2, Parity: 2}
	fourPlusTwo = layout.Code{Data: 4, Parity: 2}
)

// TestCodedFilesStayOrdinaryFiles: each kind of change thaws its own component and no other.
func TestCodedFilesStayOrdinaryFiles(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	const mib = 1 << 20
	name := c.directory("d", codedTemplate(twoPlusOne, mib, 2*mib)) + "/f"
	data := c.write(name, 3*mib+123)
	c.wantStates(name, "mmm")
	steps := []struct {
		what, states string
		flags        int
		change       func(f *os.File) error
	}{
		{"nothing", "ccc", os.O_RDWR, func(*os.File) error { return nil }},
		{"an overwrite", "cmc", os.O_WRONLY, func(f *os.File) error {
			_, err := f.WriteAt(data[:copy(data[mib+5:], data[:100])], mib+5)
			return err
		}},
		{"an append", "ccm", os.O_WRONLY | os.O_APPEND, func(f *os.File) error {
			data = append(data, "tail"...)
			_, err := f.WriteString("tail")
			return err
		}},
		{"a punch", "mcc", os.O_WRONLY, func(f *os.File) error {
			clear(data[4096:70_000])
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 4096, 70_000-4096)
		}},
		{"a store", "ccm", os.O_RDWR, func(f *os.File) error {
			page, err := unix.Mmap(int(f.Fd()), 3*mib, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, errors.Join(err, unix.Madvise(page, unix.MADV_RANDOM)))
			copy(data[3*mib:], "stored")
			return errors.Join(faultless(func() { copy(page, "stored") }), unix.Msync(page, unix.MS_SYNC), unix.Munmap(page))
		}},
		{"a truncate", "cm-", os.O_WRONLY, func(f *os.File) error {
			data = data[:mib+77]
			return f.Truncate(mib + 77)
		}},
		{"O_TRUNC", "---", os.O_WRONLY | os.O_TRUNC, func(*os.File) error {
			data = nil
			return nil
		}},
	}
	for _, step := range steps {
		c.code(name)
		c.want(name, data)
		thawed := c.counter("ec_components_thawed")
		within(t, time.Minute, step.what, func() error {
			f, err := os.OpenFile(c.at[0]+name, step.flags, 0)
			if err != nil {
				return err
			}
			return errors.Join(step.change(f), f.Close())
		})
		c.want(name, data)
		c.wantStates(name, step.states)
		if n := c.counter("ec_components_thawed") - thawed; n != strings.Count(step.states, "m") {
			t.Errorf("%s has thawed %d components", step.what, n)
		}
		c.lfs(t, "mirror", "verify", c.at[0]+name)
	}
	if n := c.counter("rebuild_bytes_relayed"); n > 0 {
		t.Errorf("%d bytes have crossed the MDS", n)
	}
}

// TestEveryChoiceOfLostObjects: a file for each choice of M objects loses those, and one file loses one more.
func TestEveryChoiceOfLostObjects(t *testing.T) {
	for _, code := range []layout.Code{twoPlusOne, fourPlusTwo, {Data: 8, Parity: 2}} {
		t.Run(code.String(), func(t *testing.T) {
			if code.Data > 4 && !soak() {
				t.Skip("it needs ten servers; set STRAKE_SOAK=1")
			}
			c := newCodedCluster(t, clusterOptions{servers: code.Domains()})
			c.set(t, "mds", "-P", "lod.*.ec_delay=0")
			dir, beyond := c.directory("d", codedTemplate(code)), uint(1)<<(code.Parity+1)-1
			contents, lost := map[string][]byte{}, map[string][]layout.Stripe{}
			choices := map[string]uint{dir + "/beyond": beyond}
			for choice := range uint(1) << code.Domains() {
				if bits.OnesCount(choice) == int(code.Parity) {
					choices[fmt.Sprintf("%s/%b", dir, choice)] = choice
				}
			}
			for name := range choices {
				contents[name] = c.writeSparse(name, int(code.Data)*200_000)
			}
			for name, choice := range choices {
				c.awaitStates(name, "c")
				for shard, object := range c.shards(name) {
					if choice>>shard&1 != 0 {
						lost[name] = append(lost[name], object)
					}
				}
			}
			c.whileStopped(c.allOSTs(), func() {
				for _, objects := range lost {
					for _, object := range objects {
						must(t, os.Remove(c.fileOf(object)))
					}
				}
			})
			if got, err := os.ReadFile(c.at[1] + dir + "/beyond"); !errors.Is(err, unix.EIO) || differ(got, contents[dir+"/beyond"][:len(got)], 0) != nil {
				t.Errorf("with one object too few, a read gives %d bytes and %v", len(got), err)
			}
			must(t, os.Remove(c.at[0]+dir+"/beyond"))
			delete(contents, dir+"/beyond")
			for name, data := range contents {
				c.want(name, data)
			}
			for name, data := range contents {
				_, _ = output("", c.toolBinary(t), "lfs", "mirror", "verify", c.at[0]+name) // No read meets the loss of parity alone.
				c.awaitWhole(name, lost[name]...)
				c.lfs(t, "mirror", "verify", c.at[0]+name)
				c.want(name, data)
			}
		})
	}
}

// TestCodedFilesOutliveServers: reads and writes go on without M servers, and a server that stays away is replaced.
func TestCodedFilesOutliveServers(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 5})
	dir := c.directory("d", codedTemplate(twoPlusTwo))
	read, written := c.write(dir+"/read", 9<<20+1), c.write(dir+"/written", 1<<20)
	c.code(dir + "/read")
	c.code(dir + "/written")
	c.await("the count of the space saved", func() bool { return c.status().Coding.SavedBytes >= 10<<20 })
	if s := c.status(); s.FilesByCopies[3] != 2 || s.Coding.CodedFiles != 2 || s.Coding.WaitingFiles+s.DegradedFiles > 0 {
		t.Errorf("with two coded files: %+v", s)
	}
	shards := c.shards(dir + "/read")
	c.whileStopped([]layout.OSTIndex{shards[0].OST, shards[1].OST}, func() {
		c.want(dir+"/read", read)
		c.await("a count of two down", func() bool { s := c.status(); return s.Counted && s.FilesByCopies[1] > 0 && s.LostFiles == 0 })
		shell(t, c.at[1]+dir, "printf changed | dd of=written conv=notrunc,fsync status=none")
		copy(written, "changed")
		c.want(dir+"/written", written)
	})

	silent := c.server(t, int(shards[1].OST))
	silent.signal(t, unix.SIGSTOP)
	must(t, differ(readPastCache(t, c.at[0]+dir+"/read"), read, 0))
	silent.signal(t, unix.SIGCONT)

	c.set(t, "mds", "lod.*.rebuild_delay=0")
	c.whileStopped([]layout.OSTIndex{shards[0].OST}, func() {
		c.awaitWhole(dir+"/read", shards[0])
		c.lfs(t, "mirror", "verify", c.at[0]+dir+"/read")
	})
	c.set(t, "mds", "lod.*.rebuild_delay=600")
	for _, drained := range shards[2:3] {
		c.mustLctl(t, []string{"mds"}, "drain", fmt.Sprintf("strake-OST%04x", uint32(drained.OST)))
		if slices.Contains(c.shards(dir+"/read"), drained) {
			t.Errorf("a drain has left %v", drained)
		}
	}
	c.lfs(t, "mirror", "verify", c.at[0]+dir+"/read")
	c.want(dir+"/read", read)
}

// TestDamagedShardsAreRepaired: more objects are damaged than there is parity, but no block in more than that.
func TestDamagedShardsAreRepaired(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	name := c.directory("d", codedTemplate(twoPlusOne)) + "/f"
	data := c.write(name, 1<<20)
	c.code(name)
	c.makeSnapshot(t, "before")
	for i, object := range c.shards(name) {
		flipByte(t, c.fileOf(object), int64(100_000+i*4096))
	}
	c.want(name, data)
	c.await("the repair", func() bool { return c.counter("rebuild_blocks_repaired") == 3 })
	c.lfs(t, "mirror", "verify", c.at[0]+name)
	shell(t, c.at[0], "printf changed | dd of=."+name+" bs=1 seek=200000 conv=notrunc,fsync status=none")
	c.want("/.snapshots/before"+name, data)
}

// TestSnapshotsOfCodedFiles: parity protects what a snapshot has, or the component stays mirrored.
func TestSnapshotsOfCodedFiles(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 4})
	c.makeSnapshot(t, "empty")
	name := c.directory("d", codedTemplate(twoPlusOne, 1<<20)) + "/f"
	old := c.write(name, 2<<20)
	c.makeSnapshot(t, "old")
	shell(t, c.at[0], "printf changed | dd of=."+name+" conv=notrunc,fsync status=none")
	now := slices.Concat([]byte("changed"), old[7:])
	c.makeSnapshot(t, "now")
	c.set(t, "mds", "lod.*.ec_delay=0")
	c.awaitStates(name, "mc")
	if out, err := output("", c.toolBinary(t), "lfs", "mirror", "resync", c.at[0]+name); err == nil || !strings.Contains(out, "a snapshot has older bytes") {
		t.Errorf("a resync gives %v: %s", err, out)
	}
	verify := func() {
		t.Helper()
		c.want("/.snapshots/old"+name, old)
		c.want("/.snapshots/now"+name, now)
	}
	c.set(t, "mds", "lod.*.rebuild_delay=0")
	first := c.shards(name)[0]
	c.whileStopped([]layout.OSTIndex{first.OST}, func() {
		verify()
		c.awaitWhole(name, first)
		verify()
	})
	c.set(t, "mds", "lod.*.rebuild_delay=600")
	last := c.write(name, 2<<20) // It is truncated first.
	for _, ost := range c.allOSTs() {
		c.whileStopped([]layout.OSTIndex{ost}, verify)
	}
	c.wantStates(name, "mm")
	for _, snapshot := range []string{"old", "now"} {
		c.mustLctl(t, []string{"mds"}, "snapshot_destroy", "-n", snapshot)
	}
	c.awaitStates(name, "cc")
	c.want(name, last)
}

// TestCodingFollowsTheEndOfASnapshot: the snapshot that keeps a file mirrored is destroyed while the healer is still at work on the file.
func TestCodingFollowsTheEndOfASnapshot(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	c.set(t, "mds", "lod.*.ec_delay=0")
	name := c.directory("d", codedTemplate(twoPlusOne, 1<<20)) + "/f"
	old := c.write(name, 1<<19)
	c.awaitStates(name, "c-")
	c.makeSnapshot(t, "old")
	// The healer keeps the file's job for some seconds after a thaw.
	shell(t, c.at[0], "printf changed | dd of=."+name+" conv=notrunc,fsync status=none")
	c.await("the finding", func() bool { return c.status().Coding.HeldFiles == 1 })
	c.mustLctl(t, []string{"mds"}, "snapshot_destroy", "-n", "old")
	c.awaitStates(name, "c-")
	c.want(name, slices.Concat([]byte("changed"), old[7:]))
}

// TestFsxOnCodedFiles runs fsx with mappings on two mounts, and has the file coded again and again.
func TestFsxOnCodedFiles(t *testing.T) {
	c := newCodedCluster(t, clusterOptions{servers: 3})
	c.set(t, "mds", "lod.*.ec_delay=0")
	name := c.directory("d", codedTemplate(twoPlusOne, 128<<10, 384<<10, 640<<10)) + "/f"
	var want []byte
	for round := range size(12, 300) {
		x := newExerciser(t, c.at[round%2]+name, c.rng.Uint64())
		x.want, x.sync, x.failovers = want, true, true
		for range 1 + c.rng.IntN(12) {
			if err := x.step(); err != nil {
				t.Fatalf("round %d: %v\nlast operations:\n%s", round, err, strings.Join(x.trace, "\n"))
			}
		}
		x.close()
		want = x.want
		c.code(name)
		c.want(name, want)
	}
	if c.counter("ec_components_thawed") == 0 {
		t.Error("nothing was thawed")
	}
}
