package lov

import (
	"os"

	"github.com/strakefs/strake/fs/extent"
)

// strides follows reads of records at equal distances, as of tasks that share a file. The kernel rounds each record to pages, and leaves out
// a page that it has from a neighbour. So its READs are only about equally far apart, and their mean distance is the stride.
type strides struct {
	// first is where the series began, and last is its newest read, steps reads later.
	first uint64
	last  extent.Extent
	steps uint64
	// uneven says that the distances have differed.
	uneven bool
	// started counts the records behind last whose reading has been started.
	started uint64
}

// add notes a read, which either continues the series or begins another one with the read before it.
func (s *strides) add(read extent.Extent, paged bool) {
	if s.last.Empty() || read.Start <= s.last.End {
		*s = strides{first: read.Start, last: read}
		return
	}
	slack := uint64(0)
	if paged {
		slack = 2 * uint64(os.Getpagesize())
	}
	expected := s.record(1).Start
	if s.steps == 0 || read.Start > expected+slack || read.Start+slack < expected {
		*s = strides{first: s.last.Start, last: read, steps: 1}
		return
	}
	s.uneven = s.uneven || read.Start != expected
	s.last = read
	s.steps++
	s.started -= min(s.started, 1)
}

// record is where the nth read after the last one is expected.
func (s *strides) record(n uint64) extent.Extent {
	distance := (s.last.Start - s.first) / max(s.steps, 1) * n
	return extent.Extent{Start: s.last.Start + distance, End: s.last.End + distance}
}

// window is how many records to read ahead, within perFile bytes. An early mean is too rough for the distant ones.
func (s *strides) window(perFile uint64) uint64 {
	if s.steps <= aheadAfter || s.last.Len() > strideReadMax {
		return 0
	}
	return min(aheadStrides, s.steps, perFile/s.last.Len())
}
