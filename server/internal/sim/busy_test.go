package sim

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/snapshots"
)

// This file makes snapshots of files that are being changed. The model cannot know what such a snapshot has, but it must never change.

// busySnapshots is snapshots and files that the model does not know.
type busySnapshots struct {
	*run
	files []string
	over  atomic.Bool
	tasks sync.WaitGroup
	// names are the snapshots, and seen is what each of their files was when it was first read, by its path.
	names []string
	seen  map[string]string
}

// swapDiskUnderBusySnapshots replaces a lost disk, restarts the MDS during the rebuild, and rebalances.
func (r *run) swapDiskUnderBusySnapshots() {
	b := &busySnapshots{run: r, seen: map[string]string{}}
	for _, s := range []striping{{}, {stripes: 2, copies: 2}, {onMDT: true, stripes: 2, copies: 2}} {
		at := r.newName("busy")
		f, err := r.mounts[0].create(rootID, at, 0o644, s.encoded())
		r.succeed("create", err)
		r.succeed("close", f.close())
		b.files = append(b.files, at)
		random := rand.New(rand.NewPCG(r.random.Uint64(), 0))
		b.tasks.Go(func() { b.keepChanging(at, random) })
	}
	pause := oneOf(r, 20*time.Millisecond, 200*time.Millisecond)
	b.tasks.Go(func() { b.keepMakingSnapshots(pause) })
	time.Sleep(time.Second)

	h := r.hosts[1+r.random.IntN(len(r.hosts)-1)]
	old := h.ost
	r.destroyOST(h)
	time.Sleep(r.upTo(2 * time.Second))
	h.oss = newOSS(h)
	r.startNewOST(h)
	r.succeed("setting rebuild_delay", r.mds().SetPermanent(background, "lod.*.rebuild_delay", "1"))
	time.Sleep(r.upTo(4 * time.Second))
	mds := r.leader().mds
	r.stop(inOrder, mds)
	r.start(mds)
	r.awaitTargets()
	r.awaitMDT()
	r.await("the rebuild", func() bool { return len(r.mds().drain(old, admin.List).FIDs) == 0 })
	r.succeed("del_ost", r.deleteOST(old))
	r.rebalance()()
	clear(r.trouble)

	b.over.Store(true)
	b.tasks.Wait()
	r.awaitWhole()
	b.readAll()
	for _, name := range slices.Clone(b.names) {
		b.destroy(name)
	}
	for _, at := range b.files {
		r.succeed("removing "+at, r.mounts[0].remove(rootID, at, false))
	}
}

// keepChanging makes changes of all kinds to a file, through one mount after the other.
func (b *busySnapshots) keepChanging(at string, random *rand.Rand) {
	for !b.over.Load() {
		m := b.mounts[random.IntN(len(b.mounts))]
		f, err := m.open(background, rootID, at, syscall.O_RDWR)
		b.succeed("open", err)
		for range random.IntN(20) {
			b.succeed("changing "+at, changeAtRandom(m, f, at, random))
			time.Sleep(time.Duration(random.Int64N(int64(30 * time.Millisecond))))
		}
		b.succeed("close", f.close())
	}
}

func changeAtRandom(m *mount, f openFile, at string, random *rand.Rand) error {
	offset := random.IntN(maxFileBytes)
	length := 1 + random.IntN(stripeBytes)
	switch random.IntN(6) {
	case 0:
		return m.truncate(background, rootID, at, offset, false)
	case 1:
		modes := []uint32{0, lov.KeepSize, lov.PunchHole | lov.KeepSize} // A tmpfs has no ZeroRange.
		return f.Ordinary().Fallocate(background, as(rootID), modes[random.IntN(len(modes))], uint64(offset), uint64(length))
	case 2:
		return f.fsync()
	}
	_, err := f.write(offset, slices.Repeat([]byte{byte(1 + random.IntN(255))}, length))
	return err
}

func (b *busySnapshots) keepMakingSnapshots(pause time.Duration) {
	const kept = 4
	for turn := 0; !b.over.Load(); turn++ {
		time.Sleep(pause)
		name := fmt.Sprint("busy", turn)
		if _, err := b.mds().Snapshots(background, snapshots.Order{Verb: snapshots.Create, Name: name}); err != nil {
			b.note("  no snapshot %s: %v", name, err)
		}
		if !slices.Contains(b.snapshotNames(), name) {
			continue
		}
		b.note("lctl snapshot_create -n %s", name)
		b.names = append(b.names, name)
		b.readAll()
		if len(b.names) > kept {
			b.destroy(b.names[turn%(kept-1)])
		}
	}
}

func (b *busySnapshots) destroy(name string) {
	b.note("lctl snapshot_destroy -n %s", name)
	b.await("the end of "+name, func() bool {
		_, _ = b.mds().Snapshots(background, snapshots.Order{Verb: snapshots.Destroy, Name: name}) // The MDS may stop meanwhile.
		return !slices.Contains(b.snapshotNames(), name)
	})
	b.names = slices.DeleteFunc(b.names, func(other string) bool { return other == name })
	maps.DeleteFunc(b.seen, func(at, _ string) bool { return path.Base(path.Dir(at)) == name })
}

// readAll compares each file of each snapshot with what it was, through a mount without a cache.
func (b *busySnapshots) readAll() {
	defer b.bounded("reading the snapshots")()
	m := b.mountAfresh()
	defer b.unmount(m)
	for _, name := range b.names {
		for _, file := range b.files {
			at := path.Join(snapshotsDir, name, file)
			a, err := m.stat(background, at)
			b.succeed("stat of "+at, err)
			data, err := m.readFile(background, at)
			b.succeed("reading "+at, err)
			now := fmt.Sprintf("size %d, mtime %v, %d bytes with the checksum %x", a.Size, a.Mtime, len(data), crc32.ChecksumIEEE(data))
			if first, isKnown := b.seen[at]; isKnown && first != now {
				b.fail(wrongBytes, "%s had %s, and now has %s", at, first, now)
			}
			b.seen[at] = now
		}
	}
}
