package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/ui/bench/load"
)

// cosSlice is one slice of work by two threads, each on its mount and in a folder of its own.
type cosSlice struct {
	length  time.Duration
	shared  bool
	threads [2]maker
	over    atomic.Bool
}

// maker is one thread: what it makes, and how far it is with changing what the other one has made.
type maker struct {
	folder string       // its own, on its mount
	others string       // the other one's, on the same mount
	made   atomic.Int64 // files closed
	count  atomic.Int64 // operations
	err    error
}

// newCOSSlice makes the folders of a slice, on disk, so that it pays for nothing that was before it. mounts are two of one file
// system.
func newCOSSlice(mounts []string, length time.Duration, shared bool) (*cosSlice, error) {
	top, err := os.MkdirTemp(mounts[0], "cos-")
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	s := &cosSlice{length: length, shared: shared}
	for i := range s.threads {
		at := filepath.Join(mounts[i], filepath.Base(top))
		s.threads[i].folder = filepath.Join(at, fmt.Sprintf("own%d", i))
		s.threads[i].others = filepath.Join(at, fmt.Sprintf("own%d", 1-i))
		if err := os.Mkdir(s.threads[i].folder, 0o755); err != nil {
			return nil, fmt.Errorf("bench: %w", err)
		}
	}
	unix.Sync()
	for i := range s.threads {
		d, err := os.Open(s.threads[i].folder)
		if err == nil {
			err = errors.Join(d.Sync(), d.Close())
		}
		if err != nil {
			return nil, fmt.Errorf("bench: sync the folder of a thread: %w", err)
		}
	}
	return s, nil
}

// end ends run before its time.
func (s *cosSlice) end() { s.over.Store(true) }

// run lets both threads work for the slice's length, or until end, and returns what they have done together. What they have made stays: see
// CreateMany. It returns the error of the first call that fails. It runs once.
func (s *cosSlice) run(ctx context.Context) (Rate, error) {
	threads := &s.threads
	began := time.Now()
	ctx, cancel := context.WithDeadline(ctx, began.Add(s.length))
	defer cancel()
	var wg sync.WaitGroup
	for i := range threads {
		wg.Go(func() {
			if threads[i].err = threads[i].work(ctx, s, &threads[1-i]); threads[i].err != nil {
				cancel()
			}
		})
	}
	wg.Wait()
	elapsed := time.Since(began)
	if err := errors.Join(threads[0].err, threads[1].err); err != nil {
		return Rate{}, err
	}
	if err := context.Cause(ctx); !s.over.Load() && !errors.Is(err, context.DeadlineExceeded) {
		return Rate{}, err
	}
	return Rate{Count: s.done(), Elapsed: elapsed}, nil
}

// done is how many operations there were until now.
func (s *cosSlice) done() int64 { return s.threads[0].count.Load() + s.threads[1].count.Load() }

// work creates files until ctx ends or s is over, one at least, and if they share changes the mode of each file of the other thread once.
func (m *maker) work(ctx context.Context, s *cosSlice, other *maker) error {
	changed := int64(0)
	for m.made.Load() == 0 || ctx.Err() == nil && !s.over.Load() {
		if err := load.CreateEmpty(m.file(m.folder, m.made.Load())); err != nil {
			return err
		}
		m.made.Add(1)
		m.count.Add(1)
		if !s.shared || changed >= other.made.Load() {
			continue
		}
		if err := unix.Chmod(m.file(m.others, changed), 0o600); err != nil {
			return fmt.Errorf("bench: change what the other thread has made: %w", err)
		}
		changed++
		m.count.Add(1)
	}
	return nil
}

func (m *maker) file(folder string, n int64) string {
	return filepath.Join(folder, fmt.Sprintf("f%07d", n))
}
