package sim

import (
	"time"

	"github.com/strakefs/strake/server/internal/sim/model"
)

// This file has scenarios about which files are listed as damaged.

// restoreEmptiedWithLateOSTs keeps the election of coded files waiting, whose objects have all been destroyed since the backup.
func (r *run) restoreEmptiedWithLateOSTs() {
	paths := r.putFiles(4, twoPlusOne())
	for _, at := range paths {
		r.shortenToOneByte(at)
	}
	r.codeFiles(paths)
	r.backUp()()
	for _, at := range paths {
		r.empty(at, false)
	}
	time.Sleep(quietTime)
	r.restoreWithout(nil, r.hosts[:2])
	time.Sleep(12 * time.Second)
}

func (r *run) shortenToOneByte(at string) {
	r.succeed("truncating "+at, r.mounts[0].truncate(background, users()[0], at, 1, false))
	i := r.model.Live[at]
	r.model.Change(i, i.Content.Truncate(1))
}

// missSnapshotOfEmptyStripes has an OST miss a snapshot of files that have an empty stripe. Then an OST with other copies is lost.
func (r *run) missSnapshotOfEmptyStripes() {
	s := striping{mirroredHead: true, stripes: 2, copies: 2}
	for range 24 {
		inode := &model.Inode{Mode: 0o644, Owner: users()[0], Survives: s.survives()}
		r.createFile(r.mounts[0], r.newName("f"), inode, s, r.randomBytes(stripeBytes+1))
	}
	r.syncMounts()
	time.Sleep(100 * time.Millisecond) // The MDT knows the sizes, and has not settled the files yet.
	absent := r.hosts[2]
	r.model.Fail(absent.name, model.Interrupted)
	r.trouble[absent] |= away
	r.halt(killed, absent)
	r.takeSnapshot()
	r.destroyOST(r.hosts[1])
}
