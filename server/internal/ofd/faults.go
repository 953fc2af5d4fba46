package ofd

import "github.com/strakefs/strake/fs/failpoint"

// faults are the fail points of reads and writes.
type faults struct {
	points *failpoint.Set
	target string
	stop   <-chan struct{} // ends a delay
}

// reach waits and fails as the fail points say. fake reports that the disk is to be left alone.
func (f faults) reach(op string) (fake bool, err error) {
	if !f.points.Armed() {
		return false, nil
	}
	if hit, ok := f.points.Reach(failpoint.DelayIO, op, f.target); ok {
		hit.Wait(f.stop)
	}
	if hit, ok := f.points.Reach(failpoint.FailIO, op, f.target); ok {
		return false, hit.Err()
	}
	_, fake = f.points.Reach(failpoint.FakeIO, op, f.target)
	return fake, nil
}
