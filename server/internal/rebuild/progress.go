package rebuild

import (
	"math"
	"sync"
	"time"

	"github.com/strakefs/strake/internal/redundancy"
)

// progress is how far a rebuild, a drain or a rebalance has come.
type progress struct {
	mu                                         sync.Mutex
	filesDone, filesLeft, bytesDone, bytesLeft int64     // guarded by mu
	began, touched                             time.Time // guarded by mu
}

// progressGap is the pause after which further work counts from zero.
const progressGap = 5 * time.Second

// add changes what is left.
func (p *progress) add(files, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if files > 0 && p.filesLeft == 0 && time.Since(p.touched) > progressGap {
		p.filesDone = 0
		p.bytesDone = 0
		p.began = time.Now()
	}
	p.filesLeft = p.filesLeft + files
	p.bytesLeft = p.bytesLeft + bytes
}

// finish turns work that was left into work that is done.
func (p *progress) finish(files int64, bytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filesDone = p.filesDone + files
	p.bytesDone = p.bytesDone + int64(bytes)
	p.touched = time.Now()
	p.filesLeft = p.filesLeft - files
	p.bytesLeft = p.bytesLeft - int64(bytes)
}

func (p *progress) read() redundancy.Progress {
	const fileBytes = 256 << 10 // what takes about as long to copy as a file takes by itself
	p.mu.Lock()
	defer p.mu.Unlock()
	r := redundancy.Progress{
		FilesDone: unsigned(p.filesDone),
		FilesLeft: unsigned(p.filesLeft),
		BytesDone: unsigned(p.bytesDone),
		BytesLeft: unsigned(p.bytesLeft),
	}
	done := float64(r.BytesDone + r.FilesDone*fileBytes)
	left := float64(r.BytesLeft + r.FilesLeft*fileBytes)
	r.SecondsLeft = -1
	if done > 0 && left > 0 {
		r.SecondsLeft = int64(math.Ceil(time.Since(p.began).Seconds() * left / done))
	}
	return r
}

// countLocked brings a job's part in the rebuild's progress up to date.
func (q *jobQueue) countLocked(j *job, p plan) {
	var bytes uint64
	counts := false
	for _, t := range p.transfers {
		if !t.onlyMoves {
			counts = true
			bytes = bytes + t.bytes
		}
	}
	switch {
	case counts && !j.counted:
		q.rebuild.add(1, int64(bytes))
	case counts:
		q.rebuild.add(0, int64(bytes-j.bytesLeft))
	case j.counted && j.copied:
		q.rebuild.finish(1, j.bytesLeft)
	case j.counted:
		q.rebuild.add(-1, -int64(j.bytesLeft))
	}
	j.counted = counts
	j.copied = false
	j.bytesLeft = bytes
}

// advance counts bytes that a job's transfer has dealt with.
func (q *jobQueue) advance(j *job, bytes uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t := j.thaw; t != nil && j.step == stepThaw {
		n := min(bytes, t.bytesLeft)
		t.bytesDone = t.bytesDone + n
		t.bytesLeft = t.bytesLeft - n
	}
	if n := min(bytes, j.bytesLeft); n > 0 {
		j.bytesDone = j.bytesDone + n
		j.bytesLeft = j.bytesLeft - n
		q.rebuild.finish(0, n)
	}
	if m := j.move; m != nil {
		n := min(bytes, m.bytesLeft)
		m.bytesLeft -= n
		m.progress.finish(0, n)
	}
}
