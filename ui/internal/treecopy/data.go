package treecopy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"
)

const (
	// bufferBytes is the size of a read or write. Go aligns so large an allocation to a page, as O_DIRECT needs.
	bufferBytes = 1 << 20
	// rangeBytes is the most of a file that one goroutine takes at a time.
	rangeBytes = 32 << 20
	// directAlignment is a multiple of any block size that O_DIRECT may insist on.
	directAlignment = 64 << 10
)

type buffer [bufferBytes]byte

// byteRange is half-open.
type byteRange struct{ start, end int64 }

// dataMover copies and compares the contents of regular files. Safe for concurrent use.
type dataMover struct {
	// helpers bounds the goroutines for ranges. A file's own job takes each range for which none is free.
	helpers *semaphore.Weighted
	buffers sync.Pool
	copied  *atomic.Int64
}

func newDataMover(helpers int, copied *atomic.Int64) *dataMover {
	m := &dataMover{helpers: semaphore.NewWeighted(int64(helpers)), copied: copied}
	m.buffers.New = func() any { return new(buffer) }
	return m
}

// nextData returns the first data at or behind an offset. Where a file system cannot tell, all is data.
func (h *handle) nextData(offset, size int64) byteRange {
	if size <= smallBytes && h.stat.Blocks*512 >= size {
		return byteRange{offset, size}
	}
	start, err := h.seek(offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return byteRange{size, size}
	}
	if err != nil || start < offset {
		return byteRange{offset, size}
	}
	end, err := h.seek(start, unix.SEEK_HOLE)
	if err != nil || end <= start {
		end = size
	}
	return byteRange{min(start, size), min(end, size)}
}

func (h *handle) seek(offset int64, whence int) (found int64, err error) {
	err = call("seeking", h.path, func() (err error) {
		found, err = unix.Seek(h.fd, offset, whence)
		return err
	})
	return found, err
}

// dataRanges lists where any of some open files has data, cut at the multiples of rangeBytes.
func dataRanges(size int64, files ...*handle) iter.Seq[byteRange] {
	return func(yield func(byteRange) bool) {
		for offset := int64(0); offset < size; {
			next := byteRange{size, size}
			for _, f := range files {
				if r := f.nextData(offset, size); r.start < next.start {
					next = r
				}
			}
			for offset = next.start; offset < next.end; {
				length := min(rangeBytes-offset%rangeBytes, next.end-offset)
				if !yield(byteRange{offset, offset + length}) {
					return
				}
				offset += length
			}
		}
	}
}

// each calls onHelper on another goroutine for a whole range if a helper is free, and else calls inline. It stops at
// the first error.
func (m *dataMover) each(ranges iter.Seq[byteRange], inline, onHelper func(byteRange) error) error {
	helpers, failed := errgroup.WithContext(context.Background())
	var err error
	for r := range ranges {
		if r.end-r.start == rangeBytes && m.helpers.TryAcquire(1) {
			helpers.Go(func() error {
				defer m.helpers.Release(1)
				return onHelper(r)
			})
		} else {
			err = inline(r)
		}
		if err != nil || failed.Err() != nil {
			break
		}
	}
	return errors.Join(err, helpers.Wait())
}

// copy copies an open file into an empty one, and keeps its holes.
func (m *dataMover) copy(in, out *handle) error {
	size := in.stat.Size
	var written int64
	inline := func(r byteRange) error {
		written = r.end
		return m.copyRange(in, out, r)
	}
	onHelper := func(r byteRange) error { return m.reopenAndCopyRange(in, out, r) }
	if err := m.each(dataRanges(size, in), inline, onHelper); err != nil || written == size {
		return err
	}
	return call("writing", out.path, func() error { return unix.Ftruncate(out.fd, size) })
}

// reopenAndCopyRange gives a range its own descriptors, so that each is read and written as a sequential stream.
func (m *dataMover) reopenAndCopyRange(source, destination *handle, r byteRange) error {
	in, err := source.reopenPreferring(unix.O_RDONLY, unix.O_NOATIME)
	if err != nil {
		return err
	}
	defer in.close()
	out, err := destination.reopen(unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer out.close()
	if err := m.copyRange(in, out, r); err != nil {
		return err
	}
	return out.closeWritten()
}

func (m *dataMover) copyRange(in, out *handle, r byteRange) error {
	b := m.buffers.Get().(*buffer)
	defer m.buffers.Put(b)
	for offset := r.start; offset < r.end; {
		data := b[:min(bufferBytes, r.end-offset)]
		if err := in.readAtLeast(data, offset, len(data)); err != nil {
			return err
		}
		if err := out.writeAll(data, offset); err != nil {
			return err
		}
		m.copied.Add(int64(len(data)))
		offset += int64(len(data))
	}
	return nil
}

// compare fails unless a copy has the bytes of its source. It reads the copy past the page cache, where it can.
func (m *dataMover) compare(source, destination *handle) error {
	in, err := source.reopenPreferring(unix.O_RDONLY, unix.O_NOATIME)
	if err != nil {
		return err
	}
	defer in.close()
	out, err := destination.reopenPreferring(unix.O_RDONLY, unix.O_DIRECT|unix.O_NOATIME)
	if err != nil {
		return err
	}
	defer out.close()
	if in.stat.Size != out.stat.Size {
		return errDiffers(out)
	}
	compare := func(r byteRange) error { return m.compareRange(in, out, r) }
	return m.each(dataRanges(in.stat.Size, in, out), compare, compare)
}

func errDiffers(destination *handle) error {
	return destination.refusal("verifying", "it reads back with other bytes than the source has: check both file systems")
}

func (m *dataMover) compareRange(in, out *handle, r byteRange) error {
	want := m.buffers.Get().(*buffer)
	defer m.buffers.Put(want)
	have := m.buffers.Get().(*buffer)
	defer m.buffers.Put(have)
	for offset := r.start - r.start%directAlignment; offset < r.end; {
		length := int(min(bufferBytes, r.end-offset))
		if err := in.readAtLeast(want[:length], offset, length); err != nil {
			return err
		}
		aligned := (length + directAlignment - 1) / directAlignment * directAlignment
		if err := out.readAtLeast(have[:aligned], offset, length); err != nil {
			return err
		}
		if !bytes.Equal(want[:length], have[:length]) {
			return errDiffers(out)
		}
		offset += int64(length)
	}
	return nil
}

func (h *handle) readAtLeast(b []byte, offset int64, least int) error {
	for done := 0; done < least; {
		var n int
		err := call("reading", h.path, func() (err error) {
			n, err = unix.Pread(h.fd, b[done:], offset+int64(done))
			return err
		})
		if err != nil {
			return err
		}
		if n == 0 {
			return errChanged(h)
		}
		done += n
	}
	return nil
}

func (h *handle) writeAll(b []byte, offset int64) error {
	done := 0
	return call("writing", h.path, func() error {
		for done < len(b) {
			n, err := unix.Pwrite(h.fd, b[done:], offset+int64(done))
			if err != nil {
				return err
			}
			if n == 0 {
				return io.ErrShortWrite
			}
			done += n
		}
		return nil
	})
}
