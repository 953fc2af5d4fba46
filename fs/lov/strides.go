package lov

import (
	"os"

	"github.com/strakefs/strake/fs/extent"
)

const (
	// strideMemory is how many reads show the shape of the next records.
	strideMemory = 16
	// A batch of records that are read ahead together has batchRecords and batchBytes at most.
	batchRecords = 64
	batchBytes   = 1<<20 - 16<<10 // with the OST's margins, within a buffer of 1 MiB
)

// strides follows reads of records at equal distances, as of tasks that share a file. The kernel rounds each record to pages, and leaves out
// a page that it has from a neighbour. So its READs are only about equally far apart, and their mean distance is the stride.
type strides struct {
	// first is where the series began, steps reads before the last one.
	first, steps uint64
	// recent has each read at its step, modulo strideMemory.
	recent [strideMemory]extent.Extent
	// uneven says that the distances have differed.
	uneven bool
	// started counts the records behind the last read whose reading has been started, and newest those of the last batch.
	started, newest uint64
}

func (s *strides) last() extent.Extent { return s.recent[s.steps%strideMemory] }

// distance is that of so many strides.
func (s *strides) distance(count uint64) uint64 {
	return uint64(float64(s.last().Start-s.first) / float64(max(s.steps, 1)) * float64(count))
}

// begin starts a series with a read.
func (s *strides) begin(read extent.Extent) {
	*s = strides{first: read.Start}
	s.recent[0] = read
}

// add notes a read, which either continues the series or begins another one with the read before it.
func (s *strides) add(read extent.Extent, paged bool) {
	last := s.last()
	if read.Start <= last.End {
		s.begin(read)
		return
	}
	slack := uint64(0)
	if paged {
		slack = 2 * uint64(os.Getpagesize())
	}
	expected := last.Start + s.distance(1)
	if s.steps == 0 || read.Start > expected+slack || read.Start+slack < expected {
		s.begin(last)
	} else if read.Start != expected {
		s.uneven = true
	}
	s.steps++
	s.recent[s.steps%strideMemory] = read
	s.started -= min(s.started, 1)
}

// envelope has all recent reads, each moved on by whole strides to the place of the last one.
func (s *strides) envelope() extent.Extent {
	all := s.last()
	for back := range min(s.steps+1, strideMemory) {
		read := s.recent[(s.steps-back)%strideMemory]
		all.Start = min(all.Start, read.Start+s.distance(back))
		all.End = max(all.End, read.End+s.distance(back))
	}
	return all
}

// record is where the nth read after the last one is expected. Uneven reads are of whole pages, so it has those that lie within the
// envelope, or miss it by no more than the error of the mean.
func (s *strides) record(envelope extent.Extent, n uint64) extent.Extent {
	e := extent.Extent{Start: envelope.Start + s.distance(n), End: envelope.End + s.distance(n)}
	if !s.uneven {
		return e
	}
	page := uint64(os.Getpagesize())
	margin := min(page/4+page*(n+strideMemory)/s.steps, page, e.Start)
	return extent.Extent{Start: (e.Start - margin + page - 1) / page * page, End: (e.End + margin) / page * page}
}

// isEstablished reports whether the series is to be read ahead.
func (s *strides) isEstablished() bool {
	return s.steps > aheadAfter && s.last().Len() <= strideReadMax
}

// nextBatch returns the records to read ahead now, in ascending order. A batch is due when the reader enters the one before, so two are in
// use at a time, within perFile bytes. None has more records than the series has had.
func (s *strides) nextBatch(perFile uint64) (records []extent.Extent) {
	if s.started >= max(s.newest, 1) {
		return nil
	}
	envelope, room := s.envelope(), min(batchBytes, perFile/2)
	for range min(batchRecords, s.steps) {
		record := s.record(envelope, s.started+1)
		if record.Empty() || record.Len() > room {
			break
		}
		room -= record.Len()
		records = append(records, record)
		s.started++
	}
	s.newest = uint64(len(records))
	return records
}
