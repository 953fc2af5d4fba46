package load

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/unix"
)

// Random is fio's random I/O: each task visits every transfer of its file once, in random order, drops the file's pages and begins again. Rates count
// calls, from open to close.
type Random struct {
	Files Stream        // with the size of a transfer, and whether I/O is direct and ends by an fsync
	Count int64         // calls of each task; 0: until Limit
	Limit time.Duration // 0: none
	Seed  uint64
}

// Read reads files that have been written.
func (r Random) Read(ctx context.Context) (Rate, error) {
	if err := r.Files.dropPages(); err != nil {
		return Rate{}, err
	}
	return r.run(ctx, false)
}

// Write writes, and makes the files where they are missing.
func (r Random) Write(ctx context.Context) (Rate, error) { return r.run(ctx, true) }

func (r Random) run(ctx context.Context, write bool) (Rate, error) {
	s := r.Files
	places := s.fileBytes() / s.TransferBytes
	if places == 0 {
		return Rate{}, fmt.Errorf("a file of %d bytes holds no transfer of %d", s.fileBytes(), s.TransferBytes)
	}
	buffers := s.buffers(s.Tasks)
	return team{s.Tasks, r.Limit, s.Done}.run(ctx, func(t *task) error {
		buf, next := buffers[t.index], shuffled(places, rand.NewPCG(r.Seed, uint64(t.index)))
		return s.open(s.path(t.index, s.shifted(t.index)), write, unix.FADV_RANDOM, func(fd int) error {
			return t.repeat(cmp.Or(r.Count, math.MaxInt64), func(i int64) error {
				if i > 0 && i%places == 0 && !s.Direct {
					if err := unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED); err != nil {
						return err
					}
				}
				offset := next() * s.TransferBytes
				if !write {
					return transfer(unix.Pread, fd, buf, offset)
				}
				stamp(buf, t.index, offset)
				return transfer(unix.Pwrite, fd, buf, offset)
			})
		})
	})
}

// shuffled returns a function that gives each number below count once in count calls, without a table: it counts modulo a power of two, scrambles by
// steps that can be undone, and skips what is too large.
func shuffled(count int64, random rand.Source) func() int64 {
	width := bits.Len64(uint64(count - 1))
	mask, at := uint64(1)<<width-1, random.Uint64()
	odd := [...]uint64{random.Uint64() | 1, random.Uint64() | 1, random.Uint64() | 1}
	return func() int64 {
		for {
			at++
			v := at
			for _, factor := range odd {
				v = v * factor & mask
				v ^= v >> (width/2 + 1)
			}
			if v < uint64(count) {
				return int64(v)
			}
		}
	}
}
