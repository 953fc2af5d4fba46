package undo

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/ofd"
	"github.com/strakefs/strake/server/quota"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type noHistory struct{}

func (noHistory) Load(store.KV, uint64, bool) error    { return nil }
func (noHistory) UnusedTransnos() uint64               { return 0 }
func (noHistory) NextBaselines() ofd.Baselines         { return ofd.Baselines{} }
func (noHistory) Put(*store.Tx, uint64, ofd.Baselines) {}

// rig is one object on a disk in memory that can lose its power, and what the snapshots must have of it.
type rig struct {
	*Store
	t     *testing.T
	id    fid.ObjectID
	disk  *memdev.Disk
	dev   *memdev.Device
	stop  func()
	order Announcement
	then  map[fid.Epoch][]byte
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, id: fid.ObjectID{ID: 1}, disk: memdev.NewDisk(), then: map[fid.Epoch][]byte{}}
	r.start()
	t.Cleanup(func() { r.stop() })
	_, err := r.ofd.Allocator.Precreate(t.Context(), 0, 0, 1)
	must(t, err)
	return r
}

func (r *rig) start() {
	specs := slices.Concat(target.Specs(), ofd.Specs())
	dev, err := memdev.Open(r.disk, memdev.Options{Specs: slices.Concat(specs, Specs())})
	must(r.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	log, report := slog.New(slog.DiscardHandler), func(ofd.Damage) {}
	r.dev = dev
	r.Store = New(ctx, Options{Name: "OST", Device: dev, Tables: store.Table(len(specs)), Publish: store.KV.Publish, Log: log, Report: report})
	d := ofd.New(ctx, ofd.Options{
		Name: "OST", Device: dev, Publish: store.KV.Publish, Log: log, CommitEvery: 1 << 60, CommitBytes: 1 << 60, FreshMax: 16, MaxOpen: 16,
		Memory: target.NewBudget(0), Tunables: new(ofd.Tunables), Accounts: quota.NewBook(nil), History: noHistory{}, Preserver: r.Store,
		Report: report, Failed: func() {},
	})
	must(r.t, errors.Join(r.Load(d), d.Recovery.Run(ctx), d.Accounting.Load(), d.Recovery.Finish(ctx)))
	var running sync.WaitGroup
	running.Go(d.Committer.Run)
	r.stop = func() {
		dev.Crash()
		cancel()
		running.Wait()
	}
}

// losePower crashes the disk. With flushed, the files have reached it before, and the tables may not have.
func (r *rig) losePower(flushed bool) {
	if flushed {
		must(r.t, r.dev.Objects().Flush(r.t.Context()))
	}
	r.stop()
	r.start()
}

func (r *rig) write(off uint64, data []byte) {
	runs := []extent.Extent{{Start: off, End: off + uint64(len(data))}}
	_, err := r.ofd.Writer.Write(r.t.Context(), env.New(), &ofd.Write{ID: r.id, Runs: runs, Data: data})
	must(r.t, err)
}

func (r *rig) change(rng *rand.Rand) {
	off, length := rng.Uint64N(3<<20)>>rng.IntN(9), 1+rng.Uint64N(1<<20)>>rng.IntN(12)
	c := ofd.Change{ID: r.id, Op: ofd.OpTruncate, Extent: extent.Extent{Start: off, End: off + length}}
	switch rng.IntN(5) {
	case 0:
	case 1:
		c.Op = ofd.OpPunch
	default:
		r.write(off, bytes.Repeat([]byte{byte(1 + rng.IntN(255))}, int(length)))
		return
	}
	_, err := r.ofd.Writer.Change(r.t.Context(), env.New(), &c)
	must(r.t, err)
}

func (r *rig) readLive() []byte {
	e := env.New()
	ob, err := r.ofd.Objects.Acquire(e, r.id)
	must(r.t, err)
	defer r.ofd.Objects.Release(ob)
	if ob.Size() == 0 {
		return nil
	}
	all := extent.Extent{End: ob.Size()}
	data, err := r.ofd.Reader.Read(e, ob, all, make([]byte, ofd.WholeBlocks(all).Len()), 0)
	must(r.t, err)
	return data.Bytes
}

// readPast reads a version from an offset on.
func (r *rig) readPast(epoch fid.Epoch, off uint64) ([]byte, error) {
	v, err := r.Open(env.New(), r.id.At(epoch))
	if err != nil {
		return nil, err
	}
	defer v.Close()
	rest := extent.Extent{Start: off, End: v.Attr().Size}
	if rest.Empty() {
		return nil, nil
	}
	data, err := v.Read(rest, make([]byte, ofd.WholeBlocks(rest).Len()), 0)
	return data.Bytes, err
}

func (r *rig) cut() fid.Epoch {
	epoch := r.state.Load().highest + 1
	must(r.t, errors.Join(r.Hold(r.t.Context(), r.order, epoch), r.Release(r.t.Context(), epoch)))
	r.order.Cuts = append(r.order.Cuts, Cut{Epoch: epoch})
	r.then[epoch] = r.readLive()
	return epoch
}

func (r *rig) destroy(i int) {
	delete(r.then, r.order.Cuts[i].Epoch)
	r.order.Cuts = slices.Delete(r.order.Cuts, i, i+1)
	must(r.t, r.Follow(r.t.Context(), r.order))
}

func (r *rig) verify(rng *rand.Rand) {
	for epoch, want := range r.then {
		off := rng.IntN(len(want)+1) >> rng.IntN(24)
		if got, err := r.readPast(epoch, uint64(off)); err != nil || !bytes.Equal(got, want[off:]) {
			r.t.Fatalf("epoch %d from %d on: %d bytes, want %d others: %v", epoch, off, len(got), len(want)-off, err)
		}
	}
}

// TestVersionsOutlastChangesAndCrashes: each version stays as it was, whichever of files and tables a crash leaves ahead.
func TestVersionsOutlastChangesAndCrashes(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r, rng := newRig(t), rand.New(rand.NewPCG(seed, 0))
	for range map[bool]int{true: 150, false: 1500}[testing.Short()] {
		switch cuts := len(r.order.Cuts); rng.IntN(10) {
		case 0, 1:
			if cuts < 5 {
				r.cut()
			} else {
				r.destroy(rng.IntN(cuts))
			}
		case 2:
			must(t, r.sweep())
		case 3:
			r.losePower(rng.IntN(2) == 0)
		default:
			r.change(rng)
		}
		r.verify(rng)
	}
	for len(r.order.Cuts) > 0 {
		r.destroy(0)
	}
	must(t, r.sweep())
	key, err := r.firstKey(env.New(), nil, nil)
	usage, _, other := r.Usage()
	if key != nil || len(usage) > 0 || err != nil || other != nil {
		t.Errorf("without snapshots there is the key %x and the usage %v: %v, %v", key, usage, err, other)
	}
	must(t, r.dev.Objects().Walk(fileGroupBit, func(file fid.ObjectID) bool {
		t.Errorf("the undo file %v is left", file)
		return true
	}))
}

// TestMissedCut: an object that may have changed after a cut which the OST has missed, or has forgotten, is void.
func TestMissedCut(t *testing.T) {
	for name, c := range map[string]struct {
		part    Part
		changed bool
		unsure  []uint64
		want    error
	}{
		"missed, unchanged":         {Missed, false, nil, nil},
		"missed, changed":           {Missed, true, nil, status.IO},
		"missed, unsure":            {Missed, false, []uint64{1}, status.IO},
		"another group's is unsure": {Missed, false, []uint64{UnsureKey(fid.ObjectID{Group: 1, ID: 1})}, nil},
		"forgotten":                 {Confirmed, false, nil, status.IO},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.write(0, []byte("before"))
			known := r.ofd.Transnos.Newest()
			if c.changed {
				r.write(0, []byte("after"))
			}
			must(t, r.Follow(t.Context(), Announcement{Cuts: []Cut{{Epoch: 1, Part: c.part, Transno: known, Unsure: c.unsure}}}))
			must(t, r.ofd.Transnos.Flush(t.Context()))
			r.losePower(false)
			r.write(0, []byte("latest"))
			if got, err := r.readPast(1, 0); !errors.Is(err, c.want) || err == nil && string(got) != "before" {
				t.Errorf("%q, %v; want the error %v", got, err, c.want)
			}
		})
	}
}

// TestPatchKeepsOlderVersions: aligning the newest version must not change one that is shown already.
func TestPatchKeepsOlderVersions(t *testing.T) {
	r := newRig(t)
	r.write(0, bytes.Repeat([]byte{1}, blockBytes))
	r.cut()
	newest := r.cut()
	r.then[newest] = bytes.Repeat([]byte{2}, blockBytes)
	must(t, r.Repair(env.New(), r.id, func(m Repairer) error {
		blocks, err := m.Range(0)
		if err != nil {
			return err
		}
		return blocks.Write(&Patch{Epoch: newest, Blocks: Blocks{1}, Kinds: []byte{ofd.BlockData}, Data: r.then[newest], KeepOlder: true})
	}))
	r.verify(rand.New(rand.NewPCG(0, 0)))
}

// TestHoldThatExpires: changes go on by themselves, and the cut does not count.
func TestHoldThatExpires(t *testing.T) {
	r := newRig(t)
	must(t, r.Hold(t.Context(), Announcement{}, 1))
	r.write(0, []byte("waits for the hold"))
	if err := r.Release(t.Context(), 1); !errors.Is(err, status.Again) {
		t.Errorf("the release after a write: %v", err)
	}
}

func FuzzDecodeSegment(f *testing.F) {
	f.Add((&segment{kinds: [segmentBlocks]kind{imageData, imageHole}}).encode())
	f.Fuzz(func(t *testing.T, value []byte) {
		key := segmentKey(fid.ObjectID{ID: 1}, 2, 3)
		decodeHeader(key, value)
		if s := decodeSegment(key, value); s.kinds[0] != imageLost && !bytes.Equal(s.encode(), value) {
			t.Errorf("%x is encoded as %x", value, s.encode())
		}
	})
}

// TestLostCommitsVoidVersions: a database that has fallen back may lack the images of bytes that were overwritten.
func TestLostCommitsVoidVersions(t *testing.T) {
	r := newRig(t)
	r.write(0, []byte("before"))
	epoch := r.cut()
	must(t, r.Forgotten(env.New(), r.id))
	if got, err := r.readPast(epoch, 0); !errors.Is(err, status.IO) {
		t.Errorf("%q, %v; want EIO", got, err)
	}
	delete(r.then, epoch)
	r.cut()
	r.write(0, []byte("after"))
	r.verify(rand.New(rand.NewPCG(0, 0)))
}

// TestSweepFreesWhatLiesBehindOlderVersions: a snapshot from before the object had bytes does not keep their images.
func TestSweepFreesWhatLiesBehindOlderVersions(t *testing.T) {
	r := newRig(t)
	r.cut()
	r.write(0, bytes.Repeat([]byte{1}, segmentBytes))
	r.cut()
	r.write(0, bytes.Repeat([]byte{2}, segmentBytes))
	r.destroy(1)
	must(t, r.sweep())
	if usage, _, err := r.Usage(); len(usage) > 0 || err != nil {
		t.Errorf("the usage is %v: %v", usage, err)
	}
}

// zeroings are changes of an object of 40 MiB, which take several steps to save.
func zeroings(id fid.ObjectID) map[string]ofd.Change {
	return map[string]ofd.Change{
		"truncate": {ID: id, Op: ofd.OpTruncate, Extent: extent.Extent{Start: 5000, End: extent.EOF}},
		"punch":    {ID: id, Op: ofd.OpPunch, Extent: extent.Extent{Start: 5000, End: 39<<20 + 77}},
	}
}

func (r *rig) fillForZeroing() (size int64) {
	for off := uint64(0); off < 40<<20; off += 1 << 20 {
		r.write(off, bytes.Repeat([]byte{byte(1 + off>>20)}, 1<<20))
	}
	return 40 << 20
}

func (r *rig) heldBytes() (total int64) {
	usage, _, err := r.Usage()
	must(r.t, err)
	for _, size := range usage {
		total += size
	}
	return total
}

// cutsBetweenSteps is a context that makes a snapshot whenever a change looks whether to go on.
type cutsBetweenSteps struct {
	context.Context
	r    *rig
	left int
	made []fid.Epoch
}

func (c *cutsBetweenSteps) Err() error {
	if r := c.r; c.left > 0 {
		c.left--
		epoch := r.state.Load().highest + 1
		must(r.t, errors.Join(r.Hold(c.Context, r.order, epoch), r.Release(c.Context, epoch)))
		r.order.Cuts = append(r.order.Cuts, Cut{Epoch: epoch})
		c.made = append(c.made, epoch)
	}
	return nil
}

func TestZeroingSavesOnceWhileSnapshotsPass(t *testing.T) {
	for name, change := range zeroings(fid.ObjectID{ID: 1}) {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			size := r.fillForZeroing()
			r.cut()
			ctx := &cutsBetweenSteps{Context: t.Context(), r: r, left: 2}
			_, err := r.ofd.Writer.Change(ctx, env.New(), &change)
			must(t, err)
			if held := r.heldBytes(); len(ctx.made) != 2 || held > size+2*blockBytes {
				t.Errorf("with %d more snapshots, %d bytes of %d are held", len(ctx.made), held, size)
			}
			for _, epoch := range ctx.made {
				r.then[epoch] = r.readLive()
			}
			r.write(0, bytes.Repeat([]byte{99}, 1<<20))
			r.losePower(true)
			r.verifyWhole()
		})
	}
}

func (r *rig) verifyWhole() {
	for epoch, want := range r.then {
		if got, err := r.readPast(epoch, 0); err != nil || !bytes.Equal(got, want) {
			r.t.Errorf("epoch %d: %d bytes, want %d others: %v", epoch, len(got), len(want), err)
		}
	}
}

func TestReservedChangeNeedsNoRoom(t *testing.T) {
	for name, change := range zeroings(fid.ObjectID{ID: 1}) {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.fillForZeroing()
			r.cut()
			r.Reserve(r.id, change.Extent)
			needed, err := r.BytesToSave(env.New(), r.id, change.Extent)
			must(t, errors.Join(err, r.SaveAhead(t.Context(), env.New(), r.id, change.Extent)))
			if held := r.heldBytes(); held != int64(needed) {
				t.Errorf("%d bytes were announced, and %d are saved", needed, held)
			}
			later := r.cut()
			impatient, cancel := context.WithCancel(t.Context())
			cancel()
			if r.AwaitVersion(impatient, env.New(), r.id.At(later)) == nil || r.AwaitVersion(impatient, env.New(), r.id.At(later-1)) != nil {
				t.Error("only the reader of the later snapshot has to wait for the change")
			}
			change.Reserved = true
			_, err = r.ofd.Writer.Change(t.Context(), env.New(), &change)
			must(t, errors.Join(err, r.AwaitVersion(impatient, env.New(), r.id.At(later))))
			if more := r.heldBytes() - int64(needed); more > 2*blockBytes { // A punch has two edges.
				t.Errorf("the change has saved %d more bytes", more)
			}
			r.then[later] = r.readLive()
			r.verifyWhole()
		})
	}
}

// usedBytes is what the object and its undo files take on the disk.
func (r *rig) usedBytes() int64 {
	disk, err := r.dev.Statfs()
	must(r.t, err)
	return int64(disk.Total - disk.Free)
}

// A restart ends the reservation, so that a snapshot which was cut meanwhile needs the old bytes too. The disk may be full by then.
func TestChangeNeedsNoRoomAfterItsReservationIsLost(t *testing.T) {
	for name, change := range zeroings(fid.ObjectID{ID: 1}) {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			size := r.fillForZeroing()
			r.cut()
			r.write(1<<20, bytes.Repeat([]byte{99}, 1<<20)) // These images differ from the object, and have to stay.
			r.cut()
			r.Reserve(r.id, change.Extent)
			must(t, r.SaveAhead(t.Context(), env.New(), r.id, change.Extent))
			r.losePower(true)
			r.cut()
			held, used := r.heldBytes(), r.usedBytes()
			change.Reserved = true
			_, err := r.ofd.Writer.Change(t.Context(), env.New(), &change)
			must(t, err)
			if more := r.heldBytes() - held; more != 0 {
				t.Errorf("the change has saved %d more bytes", more)
			}
			if freed := used - r.usedBytes(); freed < size-2<<20 {
				t.Errorf("the change has freed %d bytes of %d", freed, size)
			}
			r.losePower(true)
			r.verifyWhole()
		})
	}
}

func TestImagesOfAChangeThatNeverCameAreFreed(t *testing.T) {
	r := newRig(t)
	all := extent.Extent{End: extent.EOF}
	r.write(0, bytes.Repeat([]byte{1}, 2<<20))
	r.cut()
	r.Reserve(r.id, all)
	must(t, r.SaveAhead(t.Context(), env.New(), r.id, all))
	r.Cancel(r.id, all)
	r.cut()
	must(t, r.DropUnchanged(env.New(), r.id, all))
	if held := r.heldBytes(); held != 0 {
		t.Errorf("%d bytes are held for an object that has never changed", held)
	}
	r.write(0, bytes.Repeat([]byte{2}, 1<<20))
	r.losePower(true)
	r.verifyWhole()
}
