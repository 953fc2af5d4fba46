package ost

import "github.com/strakefs/strake/fs/failpoint"

// failIO waits and fails as told, and reports whether the disk is to be left alone.
func (o *OST) failIO(op string) (fake bool, err error) {
	fp := o.o.FailPoints
	if !fp.Armed() {
		return false, nil
	}
	if h, ok := fp.Reach(failpoint.DelayIO, op, o.o.Name); ok {
		h.Wait(o.ctx.Done())
	}
	if h, ok := fp.Reach(failpoint.FailIO, op, o.o.Name); ok {
		return false, h.Err()
	}
	_, fake = fp.Reach(failpoint.FakeIO, op, o.o.Name)
	return fake, nil
}
