package sim

import (
	"sync"
	"time"

	"github.com/strakefs/strake/internal/snapshots"
)

// snapshotBesideDeadWriter makes a snapshot that has to wait for the eviction of a client without power. Those who change other files must
// not wait with it, although the healer serves both.
func (r *run) snapshotBesideDeadWriter() { r.writeBesidePendingSnapshot() }

// returnToPendingSnapshot is the same with a host that is down at the cut, and returns while the snapshot waits.
func (r *run) returnToPendingSnapshot() { r.writeBesidePendingSnapshot(r.hosts[2]) }

func (r *run) writeBesidePendingSnapshot(absent ...*host) {
	const (
		deadWritersFiles = 40 // More than the healer has threads.
		longestCall      = 5 * time.Second
	)
	coded := r.putFiles(10, twoPlusOne())
	r.codeFiles(coded)
	for _, h := range absent {
		r.halt(killed, h)
		time.Sleep(time.Minute)
	}
	dead := r.mountAfresh()
	var abandoned []string
	for range deadWritersFiles {
		at := r.newName("abandoned")
		f, err := dead.create(rootID, at, 0o644, striping{stripes: 3, copies: 2}.encoded())
		r.succeed("create", err)
		_, err = f.write(0, r.randomBytes(3*stripeBytes))
		r.succeed("write", err)
		r.succeed("fsync", f.fsync())
		abandoned = append(abandoned, at)
	}
	r.syncMounts()
	for _, at := range coded { // The lookups get their locks while all clients reply.
		r.checkFile(r.mounts[0], at, r.model.Live[at])
	}
	r.isolate(dead.address)
	dead.kill(powerCut)

	var making sync.WaitGroup
	making.Go(func() {
		for _, verb := range []snapshots.Verb{snapshots.Create, snapshots.Destroy} {
			_, err := r.mds().Snapshots(background, snapshots.Order{Verb: verb, Name: "waiting"})
			r.succeed("the snapshot", err)
		}
	})
	for _, h := range absent {
		time.Sleep(time.Second)
		r.boot(h)
	}
	for _, at := range coded {
		time.Sleep(4 * time.Second)
		began := time.Now()
		r.overwrite(at)
		r.expect(time.Since(began) < longestCall, "overwriting %s has taken %v", at, time.Since(began))
	}
	making.Wait()
	r.network.Heal(dead.address)
	for _, at := range abandoned {
		r.succeed("removing "+at, r.mounts[0].remove(rootID, at, false))
	}
}
