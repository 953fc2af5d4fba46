package sim

import "time"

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
