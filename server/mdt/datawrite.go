package mdt

import (
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// load is what the reports of one request bring.
type load struct {
	// files is how many reports have data, bytes how much.
	files, bytes int
	// pure: they say nothing else. check: one of them may be refused for want of space.
	pure, check bool
}

// loadOf sums up what reports bring, and refuses more than a request may.
func loadOf(reports []*wirepb.SizeReport) (load, error) {
	l, extents := load{pure: true}, 0
	for _, r := range reports {
		l.pure = l.pure && len(r.Data) > 0 && r.Valid == 0 && !r.Done && r.Handle == 0
		if len(r.Data) > 0 {
			l.files, l.bytes, extents = l.files+1, l.bytes+bytesOf(r), extents+len(r.Data)
			l.check = l.check || r.Check
		}
	}
	if l.bytes > wire.DataMax || extents > wire.DataExtentsMax {
		return l, status.Errorf(status.TooBig, "mdt: %d bytes of data in %d extents at once, %d in %d are the most", l.bytes, extents, wire.DataMax, wire.DataExtentsMax)
	}
	return l, nil
}

func bytesOf(r *wirepb.SizeReport) (size int) {
	for _, x := range r.Data {
		size += len(x.Bytes)
	}
	return size
}
