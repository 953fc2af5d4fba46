package disks

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// writePatience is how long Writer.Write waits.
const writePatience = 3 * time.Second

// ErrQueued is the error of a write that was left to the background.
var ErrQueued = errors.New("the disk is busy or hangs; the file is written when it responds")

// Writer replaces small files, such as a saved configuration, for callers that must outlive a disk that hangs. The zero value is ready.
type Writer struct {
	mu sync.Mutex
	// next has a key for each path that is being written. Its value is the newest write that waits, or nil. guarded by mu
	next map[string]func() error
}

// Write runs write, which replaces the file at path, and returns its error. If that takes long, or an earlier write of the path still runs,
// it returns ErrQueued and leaves the write to the background, where a later one may take its place.
func (w *Writer) Write(path string, write func() error) error {
	if w.begin(path, write) {
		done := make(chan error, 1)
		go func() {
			var err error
			for next := write; next != nil; next = w.takeNext(path) {
				err = next()
			}
			done <- err
		}()
		select {
		case err := <-done:
			return err
		case <-time.After(writePatience):
		}
	}
	return fmt.Errorf("%s: %w", path, ErrQueued)
}

// begin reports whether the path was idle. Otherwise write is next.
func (w *Writer) begin(path string, write func() error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, busy := w.next[path]; busy {
		w.next[path] = write
		return false
	}
	if w.next == nil {
		w.next = make(map[string]func() error)
	}
	w.next[path] = nil
	return true
}

func (w *Writer) takeNext(path string) func() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	next := w.next[path]
	w.next[path] = nil
	if next == nil {
		delete(w.next, path)
	}
	return next
}
