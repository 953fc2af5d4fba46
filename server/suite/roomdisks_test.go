package suite

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/strakefs/strake/server/osp"
)

// diskKinds returns the faults of one disk, such as hang-mdt and hang-ost.
func (r *machineRoom) diskKinds() (kinds []faultKind) {
	anOST := func(h *roomHost) *roomDisk { return h.ostDisks()[r.rnd.IntN(roomOSTsPerHost)] }
	for _, k := range []struct {
		name     string
		begin    func(*roomDisk) roomFault
		overlaps bool
	}{
		{name: "hang", begin: hangDisk, overlaps: true},
		{name: "slow", begin: slowDisk, overlaps: true},
		{name: "full", begin: fullDisk}, // With the other copy away too, ENOSPC would be right.
		{name: "read-only", begin: r.failDisk((*loopDisk).turnReadOnly), overlaps: true},
		{name: "flush", begin: r.failDisk((*loopDisk).failFlushes), overlaps: true},
		{name: "missing", begin: r.failDisk((*loopDisk).unmount), overlaps: true},
		{name: "swap", begin: r.swapDisk},
		{name: "rollback", begin: r.rollBackDisk},
	} {
		kinds = append(kinds,
			faultKind{name: k.name + "-mdt", overlaps: k.overlaps, begin: func(h *roomHost) roomFault { return k.begin(h.disks[0]) }},
			faultKind{name: k.name + "-ost", overlaps: k.overlaps, begin: func(h *roomHost) roomFault { return k.begin(anOST(h)) }})
	}
	return append(kinds, faultKind{name: "flip", begin: func(h *roomHost) roomFault { return r.flipBits(anOST(h)) }})
}

func hangDisk(d *roomDisk) roomFault {
	d.freeze()
	return roomFault{parts: []string{d.part()}, end: d.thaw}
}

func slowDisk(d *roomDisk) roomFault {
	return roomFault{parts: []string{d.part()}, end: d.slow(3 * time.Second)}
}

func fullDisk(d *roomDisk) roomFault {
	d.fill()
	return roomFault{parts: []string{d.part()}, end: d.free}
}

func (r *machineRoom) stopTarget(d *roomDisk) {
	r.ctl(d.host.replicaHost, "target_stop", cmp.Or(d.ost, "strake-MDT0000"))
}

// failDisk returns a fault that takes a target offline until its disk is mounted again and the target is started.
func (r *machineRoom) failDisk(fail func(*loopDisk)) func(*roomDisk) roomFault {
	return func(d *roomDisk) roomFault {
		fail(d.loopDisk)
		end := func() {
			r.stopTarget(d)
			d.remount()
		}
		start := func() { r.insist(d.host.replicaHost, "target_start", d.data) }
		return roomFault{parts: []string{d.part()}, end: end, recovery: start}
	}
}

// swapDisk lets a disk die for good, and replaces it without a restart. The lead changes while an OST's copies are rebuilt.
func (r *machineRoom) swapDisk(d *roomDisk) roomFault {
	h, old := d.host.replicaHost, d.ost
	f := r.failDisk((*loopDisk).die)(d)
	f.recovery = func() {
		must(r.t, os.RemoveAll(d.data))
		r.ctl(h, "target_start", d.data, "--replace")
		if old == "" {
			return
		}
		r.learnOSTs(d.host)
		r.ctl(h, "set_param", "-P", "lod.*.rebuild_delay=1")
		r.sleepUpTo(2 * time.Second)
		r.lead(r.others(r.leader())[0])
		r.awaitRedundant()
		r.ctl(h, "set_param", "-P", "lod.*.rebuild_delay=600")
		r.ctl(h, "del_ost", "--target", old)
		r.ctl(h, "rebalance")
	}
	return f
}

// snapshot copies the data directory of a running target, as a volume manager would.
func (d *roomDisk) snapshot() string {
	d.freeze()
	defer d.thaw()
	return copyDirectory(d.t, d.data)
}

// snapshotDisks takes snapshots, lets the load make them outdated, and returns what puts the stopped targets back to them.
func (r *machineRoom) snapshotDisks(disks ...*roomDisk) (restore func()) {
	var copies []string
	for _, d := range disks {
		copies = append(copies, d.snapshot())
		r.rolledBack = r.rolledBack || d.ost != ""
	}
	everywhere := filepath.Join(r.folder(r.t), "everywhere")
	r.setstripe(r.t, everywhere, -1, "64K")
	must(r.t, os.WriteFile(everywhere, r.load.cold, 0o644))
	r.lfs(r.t, "sync", r.mnt)
	r.sleepUpTo(3 * time.Second)
	r.awaitRedundant() // A snapshot that took long may have made copies stale.
	return func() {
		for i, d := range disks {
			putBack(r.t, copies[i], d.data)
			must(r.t, os.RemoveAll(copies[i]))
		}
	}
}

func (r *machineRoom) rollBackDisk(d *roomDisk) roomFault {
	restore := r.snapshotDisks(d)
	r.stopTarget(d)
	restore()
	r.ctl(d.host.replicaHost, "target_start", d.data)
	return roomFault{parts: []string{d.part()}, title: "was put back"}
}

// flipBits damages the lasting files' objects on one OST, and waits until they are repaired.
func (r *machineRoom) flipBits(d *roomDisk) roomFault {
	t := r.t
	for _, name := range r.load.lasting {
		l, err := layoutAt(filepath.Join(r.mnt, name))
		must(t, err)
		for o := range l.Objects {
			if osp.TargetName("strake", o.OST) == d.ost {
				r.flipBit(fmt.Sprintf("%s/O/%d/d%d/%d", d.data, o.Object.Group, o.Object.ID%32, o.Object.ID))
			}
		}
	}
	repair := func() {
		must(t, poll(tortureStall, func() error {
			time.Sleep(500 * time.Millisecond)
			return r.load.verifyCopies()
		}))
	}
	return roomFault{parts: []string{d.part()}, unnamed: true, recovery: repair} // A flip in a hole or under a write is never seen.
}

func (r *machineRoom) flipBit(path string) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(r.t, err)
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	must(r.t, err)
	b, at := []byte{0}, r.rnd.Int64N(end+1)
	if _, err := f.ReadAt(b, at); err == nil { // fsx may have truncated it.
		_, err = f.WriteAt([]byte{b[0] ^ 0x10}, at)
		must(r.t, err)
	}
}
