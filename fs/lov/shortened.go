package lov

import (
	"context"
	"sync"

	"github.com/strakefs/strake/fs/attr"
)

// This file keeps a size from being reported before the truncate that has made it is on the OSTs' disks. If the client then died with an
// OST, the MDT would have a valid size that hides bytes of the objects, and a later extension would show them.

// shortening is what a file knows of its truncates that the OSTs may not have committed.
type shortening struct {
	mu sync.Mutex
	// from is the largest size that the objects have given the file before such a truncate; guarded by mu
	from uint64
	// commit is the one that runs, or whose result nobody has taken; guarded by mu
	commit *commit
}

// commit is a sync of a file's objects in the background. err is set before done is closed.
type commit struct {
	done chan struct{}
	err  error
}

// note follows a truncate's requests, so that no sync which has overtaken them counts for them.
func (s *shortening) note(from uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.from = max(s.from, from)
}

// during runs a sync of the file's objects, which commits the truncates so far unless it fails.
func (s *shortening) during(sync func() error) error {
	s.mu.Lock()
	from := s.from
	s.from = 0
	s.mu.Unlock()
	err := sync()
	if err != nil {
		s.note(from)
	}
	return err
}

// IsShortenedTo reports whether AwaitShortening has anything to wait for.
func (f *File) IsShortenedTo(size uint64) bool {
	s := &f.shortening
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.commit != nil || size < s.from
}

// AwaitShortening comes before a size is reported as final. If truncates have left the file shorter than it was, it waits until the OSTs
// have committed them. If ctx ends first, the commit goes on until life ends, and the next call waits for it again.
func (f *File) AwaitShortening(ctx, life context.Context, size uint64) error {
	s := &f.shortening
	for f.IsShortenedTo(size) {
		s.mu.Lock()
		if s.commit == nil {
			s.commit = f.startCommit(life)
		}
		running := s.commit
		s.mu.Unlock()
		select {
		case <-running.done:
		case <-ctx.Done():
			return ctx.Err()
		}
		s.mu.Lock()
		s.commit = nil
		s.mu.Unlock()
		if running.err != nil {
			return running.err
		}
	}
	return nil
}

func (f *File) startCommit(life context.Context) *commit {
	c := &commit{done: make(chan struct{})}
	f.set.running.Go(func() {
		defer close(c.done)
		c.err = f.shortening.during(func() error { return f.syncObjects(life, f.view.Load()) })
	})
	return c
}

// sizeOfObjects is was, the result of longest, if the locks tell the sizes of all objects. Otherwise the file may have any size.
func (p *pins) sizeOfObjects(was uint64, longest int) uint64 {
	stripes, _ := p.split()
	for i := range stripes {
		if _, _, known := stripes[i].pin.Size(); !known {
			return attr.SizeMax
		}
	}
	if longest < 0 {
		return 0
	}
	return was
}
