package sim

import (
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/status"
)

// refuseChanges has full OSTs refuse truncates and punches, and the thaws that they need.
func (r *run) refuseChanges() {
	coded := r.putFiles(1, twoPlusOne())
	r.codeFiles(coded)
	striped := r.putFiles(3, striping{stripes: 3, copies: 1})
	m, uid := r.mounts[0], users()[0]
	short := r.model.Live[striped[2]] // Only its first object has bytes, so no OST reserves.
	r.must(m.truncate(background, uid, striped[2], stripeBytes, false))
	r.model.Change(short, short.Content.Truncate(stripeBytes))
	unreported, err := m.open(background, uid, striped[1], syscall.O_RDWR|syscall.O_DIRECT)
	r.must(err)
	first, err := unreported.read(background, 0, 1)
	r.must(err)
	time.Sleep(time.Second)
	_, err = unreported.write(0, first)
	r.must(err)
	r.takeSnapshot()
	for _, h := range r.hosts {
		r.fillOST(h)
	}
	time.Sleep(quietTime)
	for _, at := range append(striped, coded...) {
		r.expectRefusal("truncate", at, func() error { return m.truncate(background, uid, at, 1, false) })
		r.expectRefusal("punch", at, func() error {
			f, err := m.open(background, uid, at, syscall.O_WRONLY)
			if err == nil {
				err = f.Ordinary().Fallocate(background, as(uid), lov.PunchHole|lov.KeepSize, 0, maxFileBytes)
				r.must(f.close())
			}
			return err
		})
	}
	for _, at := range striped {
		r.expectRefusal("O_TRUNC", at, func() error { return m.truncate(background, uid, at, 0, true) })
	}
	r.must(unreported.close())
}

// expectRefusal runs a change that must give ENOSPC, and leave size and mtime alone on each mount: at once, and after the writer's report.
func (r *run) expectRefusal(what, at string, change func() error) {
	stat := func(m *mount) attr.Attr {
		a, err := m.stat(background, at)
		r.must(err)
		return a
	}
	before := stat(r.mounts[0])
	err := change()
	r.expect(status.Errno(err) == syscall.ENOSPC, "%s of %s gives %v; want ENOSPC", what, at, err)
	for range 2 {
		for _, m := range r.mounts {
			after := stat(m)
			r.expect(after.Mtime == before.Mtime && after.Size == before.Size, "after the refused %s, %s has %+v on %v; it had %+v", what, at, after, m, before)
		}
		time.Sleep(time.Second)
	}
}

// loseReservation restarts an OST between a truncate's reservation and its cut. Then a snapshot needs the old bytes, and the disk is full.
func (r *run) loseReservation() {
	at := r.putFiles(1, striping{stripes: 3, copies: 1})[0]
	m, restarted, late := r.mounts[0], r.hosts[1], r.hosts[2]
	f, err := m.open(background, users()[0], at, syscall.O_WRONLY|syscall.O_TRUNC) // The mount keeps the locks and knows the size.
	r.must(err)
	_, err = f.write(0, r.randomBytes(maxFileBytes))
	r.must(errors.Join(err, f.fsync()))
	r.network.Cut(late.address, m.address) // All OSTs reserve, and the mount waits for one reply.
	var truncating sync.WaitGroup
	truncating.Go(func() { r.empty(at, false) })
	time.Sleep(time.Second)
	r.stop(killed, restarted.oss)
	r.start(restarted.oss)
	time.Sleep(3 * time.Second)
	name := r.takeSnapshot()
	r.fillOST(restarted)
	r.network.Heal(m.address)
	truncating.Wait()
	r.must(f.close())
	r.checkFile(r.mounts[1], at, r.model.Live[at])
	r.dropSnapshot(name) // It has the truncate half done, as the client's death would leave it.
}
