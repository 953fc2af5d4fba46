package sim

import (
	"syscall"
	"time"

	"github.com/strakefs/strake/server/internal/sim/model"
)

// This file restores an MDT whose OSTs have all been replaced since the backup, after the end of one of its snapshots.

// restoreBesideNewOSTs leaves no snapshot, so that no OST can tell that the backup's is gone.
func (r *run) restoreBesideNewOSTs() {
	paths := append(r.putFiles(4, twoPlusOne()), r.putFiles(2, striping{stripes: 1, copies: 2})...)
	r.codeFiles(paths[:2])
	const short = "short" // Its second stripe is never written.
	r.createFile(r.mounts[0], short, &model.Inode{Mode: 0o644, Owner: users()[0], Survives: 1}, twoPlusOne(), r.randomBytes(100))
	gone := r.takeSnapshot()
	r.backUp()()
	r.dropSnapshot(gone)
	time.Sleep(quietTime)
	for _, at := range paths {
		r.overwrite(at)
	}
	f, err := r.mounts[0].open(background, users()[0], short, syscall.O_WRONLY)
	r.succeed("open", err)
	r.writeAndClose(f, r.model.Live[short], 0, r.randomBytes(100))
	r.codeFiles(paths)
	replaced := r.replaceAllOSTs()
	r.codeFiles([]string{short})

	r.restoreWithoutReplaced(replaced)
	r.dropSnapshot(gone)
	r.unlinkFiles(append(paths, short))
	r.deleteReplaced(replaced)
}

// restoreOlderSnapshotOnNewOSTs leaves the older of two snapshots, whose files must not be lost with the newer one.
func (r *run) restoreOlderSnapshotOnNewOSTs() {
	paths := r.putFiles(4, twoPlusOne())
	r.codeFiles(paths[:2])
	r.takeSnapshot()
	gone := r.takeSnapshot()
	r.backUp()()
	r.dropSnapshot(gone)
	r.codeFiles(paths)
	replaced := r.replaceAllOSTs()

	r.restoreWithoutReplaced(replaced)
	left := r.model.Snapshots[0]
	for _, at := range paths {
		r.expect(r.checkIfReadable(r.mounts[0], inSnapshot(left, at), left.Tree[at]), "%s has lost %s", left.Name, at)
	}
	r.expect(len(r.snapshotNames()) == 1, "the snapshots are %v, and %s is gone", r.snapshotNames(), gone)
	r.deleteReplaced(replaced)
}

// replaceAllOSTs drains each OST to a new one on its host, and returns the names of the old ones.
func (r *run) replaceAllOSTs() (replaced []string) {
	for _, h := range r.hosts {
		old := *h
		h.oss = newOSS(h)
		r.startNewOST(h)
		r.awaitTargets()
		r.emptyOST(&old)
		r.succeed("del_ost", r.deleteOST(old.ost))
		r.stop(inOrder, old.oss)
		replaced = append(replaced, old.ost)
	}
	return replaced
}

// restoreWithoutReplaced restores the MDT, gives up the OSTs that it knows, and reads the snapshots.
func (r *run) restoreWithoutReplaced(replaced []string) {
	r.restoreWithout(nil, nil)
	r.awaitMDT()
	for _, ost := range replaced {
		r.succeed("deactivate", r.mds().deactivate(ost))
	}
	time.Sleep(time.Minute)
	r.readSnapshotsEarly()
	r.reportLossesOnce()
}

func (r *run) deleteReplaced(replaced []string) {
	r.resolveOrphans()
	for _, ost := range replaced {
		r.succeed("del_ost", r.deleteOST(ost))
	}
}
