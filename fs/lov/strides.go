package lov

import (
	"os"
	"time"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/wire"
)

const (
	// strideMemory is how many reads show the shape of the next records.
	strideMemory = 16
	// A batch of records that are read ahead together has batchRecords and batchBytes at most.
	batchRecords = 64
	batchBytes   = wire.ScatteredReadMax - 2*wire.SumPage // The OST adds two pages, and its next size of buffer is four times as large.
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
	// batchedAt and batchedStep are the time and the step of the last batch.
	batchedAt   time.Time
	batchedStep uint64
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

// record is the whole pages where the nth read after the last one is expected.
func (s *strides) record(envelope extent.Extent, n uint64) extent.Extent {
	e := extent.Extent{Start: envelope.Start + s.distance(n), End: envelope.End + s.distance(n)}
	if !s.uneven {
		return extent.Extent{Start: e.Start / pageSize * pageSize, End: uint64(pagesOf(e.End)) * pageSize}
	}
	// Uneven reads are whole pages within the envelope. The mean is off by up to a page in all steps, and the oldest read has been moved by
	// n+strideMemory strides. A quarter of a page more allows for roundings that no recent read has shown.
	page := uint64(os.Getpagesize())
	margin := min(page/4+page*(n+strideMemory)/s.steps, page, e.Start)
	return extent.Extent{Start: (e.Start - margin + page - 1) / page * page, End: (e.End + margin) / page * page}
}

// isEstablished reports whether the series is to be read ahead.
func (s *strides) isEstablished() bool {
	return s.steps > aheadAfter && s.last().Len() <= strideReadMax
}

// hasShortGaps reports whether the reads leave out less than a third of the bytes.
func (s *strides) hasShortGaps() bool { return 2*s.distance(1) < 3*s.last().Len() }

// pace notes a batch, and returns how many records it may have: no more than the series has had, nor than are read in paceTime.
func (s *strides) pace(now time.Time) uint64 {
	count := min(batchRecords, s.steps)
	if elapsed := now.Sub(s.batchedAt); s.batchedStep > 0 && elapsed > 0 {
		count = min(count, (s.steps-s.batchedStep)*uint64(paceTime)/uint64(elapsed))
	}
	s.batchedAt = now
	s.batchedStep = s.steps
	return count
}

// nextBatch returns the records to read ahead now, in ascending order. A batch is due when the reader enters the one before, so each has
// half of perFile bytes at most.
func (s *strides) nextBatch(perFile uint64) (records []extent.Extent) {
	if s.started >= max(s.newest, 1) {
		return nil
	}
	envelope, room := s.envelope(), min(batchBytes, perFile/2)
	for range s.pace(time.Now()) {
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
