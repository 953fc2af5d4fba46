package load

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Stream is IOR's work: a file is a row of segments, a segment has one block of each task that shares the file, and a task moves its blocks in order,
// one transfer a call. Rates count bytes, from open to close.
type Stream struct {
	Dirs          []string // one folder as each mount shows it; task i uses Dirs[i%len(Dirs)]
	Name          string   // of the shared file; a task's own has its index behind that
	Tasks         int      // 1 at least
	Shared        bool
	Segments      int // 0 is 1
	BlockBytes    int64
	TransferBytes int64         // the last one of a block may be shorter
	Shift         int           // a task reads what the task so many further has written
	Direct        bool          // O_DIRECT
	Fsync         bool          // after a task's last write
	Done          *atomic.Int64 // unless nil, grows by what is counted while a phase runs
}

// OneFile is the Stream of one task through a file.
func OneFile(path string, size, transferBytes int64) Stream {
	return Stream{Dirs: []string{filepath.Dir(path)}, Name: filepath.Base(path), Tasks: 1, Shared: true, BlockBytes: size, TransferBytes: transferBytes}
}

// Bytes is what all tasks move in a phase.
func (s Stream) Bytes() int64 { return s.BlockBytes * int64(max(s.Segments, 1)) * int64(s.Tasks) }

func (s Stream) fileBytes() int64 {
	if s.Shared {
		return s.Bytes()
	}
	return s.Bytes() / int64(s.Tasks)
}

// path is that of the owner's file, as a task sees it.
func (s Stream) path(index, owner int) string {
	path := s.Dirs[index%len(s.Dirs)] + "/" + s.Name
	if s.Shared {
		return path
	}
	return path + "." + strconv.Itoa(owner)
}

func (s Stream) shifted(index int) int { return (index + s.Shift%s.Tasks) % s.Tasks }

// open calls use with an open file, whose way of access the kernel has been told, as fio tells it.
func (s Stream) open(path string, write bool, advice int, use func(fd int) error) error {
	flags, call := unix.O_RDONLY, "read"
	if write {
		flags, call = unix.O_RDWR|unix.O_CREAT, "write"
	}
	if s.Direct {
		flags |= unix.O_DIRECT
	}
	err := withFile(path, flags, func(fd int) error {
		_ = unix.Fadvise(fd, 0, 0, advice) // Only a hint.
		if err := use(fd); err != nil || !write || !s.Fsync {
			return named(call, path, err)
		}
		return named("fsync", path, unix.Fsync(fd))
	})
	if s.Direct && errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("%w (the file system may refuse direct I/O, or want sizes that are multiples of %d)", err, Page)
	}
	return err
}

// buffers are one transfer for each of so many tasks, made before the clock runs.
func (s Stream) buffers(tasks int) [][]byte {
	list := make([][]byte, tasks)
	for i := range list {
		list[i] = Block(int(s.TransferBytes))
	}
	return list
}

// walk calls move for each transfer of an owner.
func (s Stream) walk(t *task, owner int, move func(offset, size int64) error) error {
	for segment := int64(0); segment < int64(max(s.Segments, 1)) && !t.over.Load(); segment++ {
		block := segment
		if s.Shared {
			block = segment*int64(s.Tasks) + int64(owner)
		}
		for at := int64(0); at < s.BlockBytes && !t.over.Load(); at += s.TransferBytes {
			offset, size := block*s.BlockBytes+at, min(s.TransferBytes, s.BlockBytes-at)
			if err := move(offset, size); err != nil {
				return fmt.Errorf("%d bytes at %d: %w", size, offset, err)
			}
			t.count(size)
		}
	}
	return nil
}

// stamp makes every page of a transfer unlike any other: its first 8 bytes tell its owner and its offset.
func stamp(b []byte, owner int, offset int64) {
	for at := 0; at+8 <= len(b); at += Page {
		binary.LittleEndian.PutUint64(b[at:], uint64(owner+1)<<48^uint64(offset+int64(at)))
	}
}

// Allocate makes the files and reserves their space where the file system can, as fio does before its clock runs.
func (s Stream) Allocate() error {
	for i := range s.Tasks {
		path := s.path(i, i)
		err := withFile(path, unix.O_WRONLY|unix.O_CREAT, func(fd int) error {
			return named("fallocate", path, unix.Fallocate(fd, 0, 0, s.fileBytes()))
		})
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	return nil
}

// Write writes all blocks, and makes the files where they are missing.
func (s Stream) Write(ctx context.Context) (Rate, error) { return s.WritePart(ctx, 0, s.Tasks) }

// WritePart is Write by count of the tasks from first on; the others may be in other processes.
func (s Stream) WritePart(ctx context.Context, first, count int) (Rate, error) {
	buffers := s.buffers(count)
	return team{tasks: count, done: s.Done}.run(ctx, func(t *task) error {
		owner, buf := first+t.index, buffers[t.index]
		return s.open(s.path(owner, owner), true, unix.FADV_SEQUENTIAL, func(fd int) error {
			return s.walk(t, owner, func(offset, size int64) error {
				stamp(buf, owner, offset)
				return transfer(unix.Pwrite, fd, buf[:size], offset)
			})
		})
	})
}

// Read reads all blocks through the file system: the mount's clean pages are dropped first. Caches behind the mount stay warm.
func (s Stream) Read(ctx context.Context) (Rate, error) {
	if err := s.dropPages(); err != nil {
		return Rate{}, err
	}
	return s.read(ctx, func(*task, []byte, int64) error { return nil })
}

// CheckSizes returns ErrContent unless the files are as long as Write leaves them.
func (s Stream) CheckSizes() error {
	for i := range s.Tasks {
		if err := statFile(s.path(i, s.shifted(i)), int(s.fileBytes())); err != nil {
			return err
		}
	}
	return nil
}

// Verify reads all blocks as they are, cached or not, and returns ErrContent unless the files' sizes and all bytes are as Write has left them.
func (s Stream) Verify(ctx context.Context) (Rate, error) {
	if err := s.CheckSizes(); err != nil {
		return Rate{}, err
	}
	want := s.buffers(s.Tasks)
	return s.read(ctx, func(t *task, got []byte, offset int64) error {
		if stamp(want[t.index], s.shifted(t.index), offset); !bytes.HasPrefix(want[t.index], got) {
			return ErrContent
		}
		return nil
	})
}

func (s Stream) read(ctx context.Context, check func(t *task, got []byte, offset int64) error) (Rate, error) {
	buffers := s.buffers(s.Tasks)
	return team{tasks: s.Tasks, done: s.Done}.run(ctx, func(t *task) error {
		owner, buf := s.shifted(t.index), buffers[t.index]
		return s.open(s.path(t.index, owner), false, unix.FADV_SEQUENTIAL, func(fd int) error {
			return s.walk(t, owner, func(offset, size int64) error {
				if err := transfer(unix.Pread, fd, buf[:size], offset); err != nil {
					return err
				}
				return check(t, buf[:size], offset)
			})
		})
	})
}

func (s Stream) dropPages() error {
	for i := range s.Tasks {
		path := s.path(i, s.shifted(i))
		err := withFile(path, unix.O_RDONLY, func(fd int) error {
			return named("drop the pages of", path, unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
