package cluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/redundancy"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

func TestHealSettlesWithoutComparing(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	open := s.begin("open", 2, healBytes(10))
	s.file("closed", 2, healBytes(10))
	s.await("settling of the closed file", func(st redundancy.Status) bool {
		return st.UnsettledFiles == 1 && st.FilesByCopies[2] == 2 && st.FilesByHosts[1] == 2
	})
	open.Release()
	s.awaitSettled()
	s.wantCounter("files_compared", 0)
}

// selfSummed is a block that ends with its own crc32c. All such blocks have the same crc32c.
func selfSummed(fill byte) []byte {
	b := bytes.Repeat([]byte{fill}, 4092)
	return binary.LittleEndian.AppendUint32(b, wire.Sum(b))
}

// The copy on the OST that has stayed up wins, also in blocks whose checksums are equal, and the other one no longer vouches for older writes.
func TestHealComparesAfterRestartOfPrimary(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := append(selfSummed(1), healBytes(9000)...)
	h := s.begin("f", 2, data)
	f := h.FID()
	s.diverge(s.copies(f)[0], 0, selfSummed(2))
	s.diverge(s.copies(f)[0], 1<<20, []byte("longer"))
	s.stopOST(0)
	s.startOST(0)
	h.Release()
	s.awaitSettled()
	s.wantCopies(f, data, 0, 1)
	s.wantCounter("bytes_copied", 4096)
	if c := s.copies(f); c[0].Since == 0 || c[1].Since != 0 {
		t.Errorf("Since must rise for the overwritten copy alone: %+v", c)
	}
}

func TestHealComparesAfterEvictionAtOST(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(9000)
	h := s.begin("f", 2, data)
	f := h.FID()
	id := s.m.uuid
	must(t, statsEntry(t, s.osses[1].Stats, "obdfilter.*.evict_client").Set(fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])))
	copy(data, "primary")
	s.diverge(s.copies(f)[0], 0, data[:7])
	h.Release()
	s.awaitSettled()
	s.wantCopies(f, data, 0, 1)
}

func TestHealResyncsWhatDiffers(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(5 << 20)
	h := s.begin("f", 2, data)
	defer h.Release()
	s.stopOST(1)
	copy(data[4<<20:], "changed")
	s.m.write(h, []byte("changed"), 4<<20)
	clear(data[8192:][:1<<20])
	must(t, errors.Join(h.Fallocate(bg, &root, store.FallocPunchHole|store.FallocKeepSize, 8192, 1<<20), h.Fsync(bg)))
	s.awaitDegraded(1)
	if _, problem := s.mirror(h.FID(), wirepb.MirrorRequest_RESYNC); !strings.Contains(problem, "OST0001 is down") {
		t.Errorf("RESYNC says %q", problem)
	}
	s.startOST(1)
	s.awaitDegraded(0)
	s.wantCopies(h.FID(), data, 0, 1)
	// The client's write to the failed copy may still be in flight when the OST returns. It then lands before the mover's fence.
	if copied := s.counter("bytes_copied"); copied > 4096 {
		t.Errorf("%d bytes were copied for one changed block", copied)
	}
}

func TestHealRepairsEachCopyFromTheOther(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(5<<20 + 100)
	f := s.file("f", 2, data)
	c := s.copies(f)
	s.damage(c[0], 5000)
	s.damage(c[1], 9000)
	s.damage(c[1], 5<<20)
	for i, offset := range []uint64{5000, 5 << 20} {
		read := &rpc.Request{Op: wire.OpRead, Into: make([]byte, 1), Body: &wirepb.ReadRequest{Object: &wirepb.Object{Id: c[i].Object.ID}, Offset: offset, Length: 1}}
		if err := s.send(c[i].OST, 0, read); !errors.Is(err, status.IO) {
			t.Fatalf("a read of a damaged block: %v", err)
		}
	}
	s.await("repair", func(st redundancy.Status) bool {
		return len(st.RepairedBlocks) == 2 && st.UnrepairableFiles == 0 && s.counter("blocks_repaired") == 3 && !s.listsDamage(0) && !s.listsDamage(1)
	})
	s.wantCopies(f, data, 0, 1)
}

func TestHealVerifyReportsAndLeavesDifferences(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	f := s.file("f", 2, healBytes(20000))
	s.awaitSettled()
	s.damage(s.copies(f)[0], 17000)
	s.diverge(s.copies(f)[1], 5000, []byte("other"))
	want := []string{"0: 16384-20000 true", "1: 4096-8192 false"}
	for ; len(want) > 0; want = want[1:] {
		found, problem := s.mirror(f, wirepb.MirrorRequest_VERIFY)
		var got []string
		for _, d := range found {
			got = append(got, fmt.Sprintf("%d: %d-%d %v", d.Ost, d.Start, d.End, d.Damaged))
		}
		if !slices.Equal(got, want) || problem != "" {
			t.Fatalf("VERIFY finds %q, want %q; %s", got, want, problem)
		}
		until(t, "the repair", func() bool { return s.counter("blocks_repaired") == 1 })
	}
}

func TestHealReplacesMissingObject(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(9000)
	f := s.file("f", 2, data)
	must(t, os.Remove(s.path(s.copies(f)[0])))
	if _, problem := s.mirror(f, wirepb.MirrorRequest_RESYNC); problem != "" {
		t.Fatal(problem)
	}
	s.wantCopies(f, data, 0, 1)
}

// Damage is not copied, and the damaged file does not hold up the others. A hole of a terabyte costs nothing.
func TestHealFillsNewDomain(t *testing.T) {
	s := newHealCluster(t, "a")
	data := healBytes(9000)
	bad, good, sparse := s.file("bad", 2, data), s.file("good", 2, data), s.begin("sparse", 2, data)
	s.m.write(sparse, data, 1<<40)
	must(t, sparse.Fsync(bg))
	f := sparse.FID()
	sparse.Release()
	s.damage(s.copies(bad)[0], 5000)
	s.await("unplaced files", func(st redundancy.Status) bool { return st.UnplacedFiles == 3 })
	s.addOST("b")
	s.awaitDegraded(1)
	s.wantCopies(good, data, 0, 1)
	if _, problem := s.mirror(bad, wirepb.MirrorRequest_RESYNC); !strings.Contains(problem, "backup") || s.copies(bad)[1].State == layout.InSync {
		t.Errorf("RESYNC says %q of %+v", problem, s.copies(bad))
	}
	s.await("count of the damaged file", func(st redundancy.Status) bool { return st.UnrepairableFiles == 1 })
	var st syscall.Stat_t
	must(t, syscall.Stat(s.path(s.copies(f)[1]), &st))
	if found, problem := s.mirror(f, wirepb.MirrorRequest_VERIFY); len(found)+len(problem) > 0 || st.Blocks > 1000 {
		t.Errorf("the sparse copy has %d blocks; VERIFY says %v %s", st.Blocks, found, problem)
	}
}

// A rebuild waits for its delay, does not wait again after a restart of the MDT, and leaves the dead OST without users.
func TestHealRebuildsAcrossRestart(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(slowBytes)
	f := s.file("f", 2, data)
	s.awaitSettled()
	s.unmount()
	s.addOST("c")
	s.stopOST(0)
	s.await("OST that is away", func(st redundancy.Status) bool {
		return st.DegradedFiles == 1 && st.FilesLeft == 0 && len(st.Away) == 1 && st.Away[0].RebuildInSeconds > 500
	})
	s.midway(func() { s.set("delay", 0) }, func() {
		s.await("progress", func(st redundancy.Status) bool {
			return st.FilesLeft == 1 && st.BytesDone > 0 && st.BytesDone+st.BytesLeft == slowBytes
		})
		s.restartMDT()
	})
	s.awaitDegraded(0)
	s.wantCopies(f, data, 1, 2)
	if n := s.counter("bytes_copied"); n >= slowBytes {
		t.Errorf("%d bytes were copied after the restart", n)
	}
	s.order("mgs.MGS.drain.strake-OST0000", "unused")
}

func TestHealDrainsDeadOST(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(9000)
	f := s.file("mirrored", 2, data)
	s.file("plain", 1, data)
	s.unmount()
	s.addOST("a")
	s.stopOST(0)
	s.remount()
	s.await("lost file", func(st redundancy.Status) bool { return st.LostFiles == 1 })
	if text := s.drain(0); !strings.Contains(text, "files_done: 1, bytes_done: 9000, files_left: 1") {
		t.Error(text)
	}
	s.wantCopies(f, data, 1, 2)
}

func TestHealSeparatesCopiesOfOneDomain(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	data := healBytes(9000)
	f := s.file("f", 2, data)
	s.awaitSettled()
	s.addOST("c")
	s.stopOST(1)
	s.osses[1].Config.FailureDomain = "a"
	s.startOST(1)
	s.await("move", func(st redundancy.Status) bool { return st.FilesDone == 1 })
	s.wantCopies(f, data, 0, 2)
}

// Each of these happens to a range that the mover has passed.
func TestHealMoveNotices(t *testing.T) {
	for name, upset := range map[string]func(s *healCluster, source, target layout.Copy, data []byte){
		"a restart that loses writes": func(s *healCluster, _, target layout.Copy, _ []byte) {
			s.diverge(target, 0, make([]byte, 4096))
			s.unmount() // Without a recovery, no request of the mover fails.
			s.stopOST(target.OST)
			s.startOST(target.OST)
			s.remount()
			s.await("both OSTs", func(st redundancy.Status) bool { return st.FailureDomains == 1 })
		},
		"a write of an old client": func(s *healCluster, source, _ layout.Copy, data []byte) {
			must(s.t, s.send(source.OST, 0, writeToCopy(source, 0, 0, data[:copy(data, "old client")])))
		},
		"a write under the old layout": func(s *healCluster, source, _ layout.Copy, _ []byte) {
			if err := s.send(source.OST, wire.FeatureMirror, writeToCopy(source, 1, 0, []byte("late"))); !errors.Is(err, status.Stale) {
				s.t.Errorf("got %v, want ESTALE", err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newHealCluster(t, "a", "a")
			data := healBytes(slowBytes)
			f := s.file("f", 1, data)
			s.midway(func() { s.drain(0) }, func() { upset(s, s.copies(f)[0], s.copies(f)[1], data) })
			s.drain(0) // The first one gives up if it finds the target down.
			s.wantCopies(f, data, 1)
		})
	}
}

// An MDT that is put back has the generation of before a fence, under which nobody could write the file again.
func TestHealRaisesGenerationBelowFence(t *testing.T) {
	s := newHealCluster(t, "a")
	f := s.file("f", 1, healBytes(10))
	c := s.copies(f)[0]
	const fence, fenceOffset = 1000, 100 // The offset is that in the object's record.
	s.unmount()
	s.stopOST(0)
	(&stoppedCluster{t: t, base: s.base}).device("ost0", func(d *boltdev.Device, tx *store.Tx) {
		key := binary.BigEndian.AppendUint64(make([]byte, 4), c.Object.ID)
		record, err := d.Get(env.New(), ofd.TableObjects, key)
		must(t, err)
		binary.BigEndian.PutUint32(record[fenceOffset:], fence)
		tx.Put(ofd.TableObjects, key, record)
	})
	s.startOST(0)
	s.remount()
	h := s.m.open(f, syscall.O_RDWR)
	defer h.Release()
	until(t, "a change", func() bool { return h.Fallocate(bg, &root, 0, 0, 100) == nil })
	if gen := s.layout(f).Gen; gen < fence {
		t.Errorf("the file was changed under generation %d, below its fence", gen)
	}
}

func TestHealMovesFilesInUse(t *testing.T) {
	for _, copies := range []int{1, 3} {
		t.Run(fmt.Sprint(copies, " copies"), func(t *testing.T) {
			s := newHealCluster(t, []string{"a", "b", "c", "d"}[:copies+1]...)
			data, rounds, seed := healBytes(9<<20), 2, rand.Uint64()
			if t.Logf("seed %d", seed); os.Getenv("STRAKE_SOAK") != "" {
				rounds = 60
			}
			h := s.begin("f", copies, data)
			defer h.Release()
			var over atomic.Bool
			var writer sync.WaitGroup
			defer writer.Wait()
			defer over.Store(true)
			writer.Go(func() {
				for rnd := rand.New(rand.NewPCG(seed, 0)); !over.Load(); time.Sleep(time.Millisecond) {
					b, at := healBytes(1+rnd.IntN(6000)), min(rnd.IntN(len(data)*9/8), len(data))
					data = append(data, b[copy(data[at:], b):]...)
					s.m.write(h, b, uint64(at))
				}
			})
			for round := range rounds {
				ost := s.copies(h.FID())[round%copies].OST
				if text := s.drain(ost); !strings.Contains(text, "files_done: 1") {
					t.Fatal(text)
				}
				s.order(fmt.Sprintf("mgs.MGS.drain.strake-OST%04x", ost), "open")
				if found, problem := s.mirror(h.FID(), wirepb.MirrorRequest_VERIFY); len(found)+len(problem) > 0 {
					t.Fatal(found, problem)
				}
			}
			over.Store(true)
			writer.Wait()
			must(t, h.Fsync(bg))
			c := s.copies(h.FID())
			s.wantCopies(h.FID(), data, slices.Compact([]layout.OSTIndex{c[0].OST, c[copies/2].OST, c[copies-1].OST})...)
		})
	}
}

// The OSTs share one disk. OST 1 is alone in its domain, and has to keep its copies.
func TestHealRebalances(t *testing.T) {
	s := newHealCluster(t, "a", "b")
	var files []fid.FID
	for i := range 8 {
		files = append(files, s.file(fmt.Sprint(i), 2, healBytes(9000)))
	}
	s.addOST("a")
	s.remount()
	until(t, "a report of each OST", func() bool {
		c, err := s.mds.running().View(bg)
		return err == nil && !slices.ContainsFunc(c.Targets, func(v *wirepb.Target) bool { return v.Disk == 0 })
	})
	for _, want := range []string{"files_done: 4,", "files_done: 0,"} {
		if text := s.order("mgs.MGS.rebalance", "start"); !strings.Contains(text, want) {
			t.Errorf("%s; want %s", text, want)
		}
		until(t, "the destruction of the old objects", func() bool { return statsValue(t, s.osses[0].Stats, "obdfilter.*.objects_destroyed") >= 4 })
	}
	var objects [3]int
	for _, f := range files {
		for _, c := range s.copies(f) {
			objects[c.OST]++
		}
	}
	if found := s.findings(t, false); objects != [3]int{4, 8, 4} || len(found) > 0 {
		t.Errorf("objects by OST: %v; the check finds %v", objects, found)
	}
}
