package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/internal/metacache"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/lov"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/stats"
)

// This file reads medium files ahead from their OSTs: those that have outgrown the MDT, and fit into
// lov.ReadAhead.Usual. One such file keeps one OST busy, so only several at once use all links. The files are
// those that openahead.go has opened ahead.

const (
	// prefetchQueuesMax bounds the batches that are followed at once. One more ends the oldest.
	prefetchQueuesMax = 16
	// prefetchIdle is after how long without an open a batch is given up.
	prefetchIdle = 15 * time.Second
)

// mediumFile is a file that may be read ahead.
type mediumFile struct {
	fid          fid.FID
	size         int64
	layout       layout.Layout
	capabilities []byte
	// passed says that the application has opened the file, or a later one.
	passed atomic.Bool
}

// prefetchQueue is the medium files of one batch that the application has not reached, in its order.
type prefetchQueue struct {
	files []*mediumFile
	// started counts the first files, which are being read or are cached.
	started int
	used    time.Time
	// order is the batch's, and last its last file. continued says that the next batch has been asked for.
	order     metacache.FileOrder
	last      fid.FID
	continued bool
}

// prefetcher is a mount's read-ahead of medium files. Safe for concurrent use.
type prefetcher struct {
	lifetime context.Context
	data     *lov.Set
	limits   func() lov.ReadAhead
	// background runs a function that the mount waits for at its end.
	background func(func())
	started    *stats.Counter
	// readsWhole says that the last medium file to be closed was read from the OSTs for the most part. A program that
	// looks only at the beginning of each file gets no read-ahead.
	readsWhole atomic.Bool
	// count is len(queues), so that an open needs no lock to find nothing.
	count atomic.Int32

	mu     sync.Mutex
	queues []*prefetchQueue // guarded by mu
}

// isMedium reports whether a file of this size is worth reading ahead, and may be.
func (p *prefetcher) isMedium(size uint64) bool {
	return size > aheadFileBytes && size <= uint64(p.limits().Usual())
}

// describe returns nil unless a reply is that for a medium file that nobody writes.
func (p *prefetcher) describe(e *mdc.Entry) *mediumFile {
	if e.Handle == 0 || !e.Attr.SizeValid || !p.isMedium(e.Attr.Size) {
		return nil
	}
	file := &mediumFile{fid: e.Attr.FID, size: int64(e.Attr.Size), capabilities: slices.Clone(e.Capabilities)}
	if file.layout.Decode(e.Layout) != nil || !file.layout.HasObjects() {
		return nil
	}
	return file
}

// closed notes that a handle has read so many bytes of a file.
func (p *prefetcher) closed(size, read uint64) {
	if p.isMedium(size) {
		p.readsWhole.Store(read > size-size/4)
	}
}

// add takes the medium files of a batch that has its reply.
func (p *prefetcher) add(b *aheadBatch, files []*mediumFile) {
	if len(files) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	q := b.continues
	if !slices.Contains(p.queues, q) {
		q = &prefetchQueue{order: b.order}
		p.queues = append(p.queues[max(0, len(p.queues)+1-prefetchQueuesMax):], q)
	}
	q.files = append(q.files, files...)
	q.last = b.files[len(b.files)-1].FID
	q.used = time.Now()
	q.continued = false
	p.advanceLocked(q)
}

// claimContinuation returns the queue that has f if no file there is left to start, so that the caller asks for the
// next batch. It does so once for each batch. The queue's order and last stay as they are until the next batch is
// added.
func (p *prefetcher) claimContinuation(f fid.FID) *prefetchQueue {
	if p.count.Load() == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range p.queues {
		if !q.continued && q.started == len(q.files) && q.index(f) >= 0 {
			q.continued = true
			return q
		}
	}
	return nil
}

// index is the place of a file in the queue, or -1.
func (q *prefetchQueue) index(f fid.FID) int {
	return slices.IndexFunc(q.files, func(file *mediumFile) bool { return file.fid == f })
}

// opened notes that an application opens a file that was opened ahead.
func (p *prefetcher) opened(f fid.FID) {
	if p.count.Load() == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range p.queues {
		passed := 1 + q.index(f)
		if passed == 0 {
			continue
		}
		for _, file := range q.files[:passed] {
			file.passed.Store(true)
		}
		q.files = q.files[passed:]
		q.started = max(0, q.started-passed)
		q.used = time.Now()
		p.advanceLocked(q)
		return
	}
}

// advanceLocked starts as many files of a queue as fit into its part of the limit. It leaves a quarter to the files
// that are being read.
func (p *prefetcher) advanceLocked(q *prefetchQueue) {
	p.queues = slices.DeleteFunc(p.queues, func(other *prefetchQueue) bool {
		return len(other.files) == 0 || time.Since(other.used) > prefetchIdle
	})
	p.count.Store(int32(len(p.queues)))
	if len(q.files) == 0 || !p.readsWhole.Load() {
		return
	}
	room := p.limits().Max * 3 / 4 / int64(max(1, len(p.queues)))
	for i, file := range q.files {
		room -= file.size
		if room < 0 {
			return
		}
		if i >= q.started {
			q.started++
			p.background(func() { p.fetch(file) })
		}
	}
}

// fetch reads a file ahead. Its errors are left to the application's own reads.
func (p *prefetcher) fetch(file *mediumFile) {
	data, err := p.data.Open(file.fid, &file.layout, lov.Owner{})
	if err != nil {
		return
	}
	p.started.Inc()
	data.Permits().Take(file.capabilities)
	ctx, cancel := context.WithTimeout(p.lifetime, prefetchIdle)
	defer cancel()
	data.Prefetch(ctx, uint64(file.size), func() bool { return !file.passed.Load() })
}
