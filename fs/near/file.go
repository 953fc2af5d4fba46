package near

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/huge"
)

// directBytes is the shortest read that may go past the host's page cache.
const directBytes = 512 << 10

// File reads an object's file that was handed out. Large reads of what the host has not cached go from the disk straight into the caller's
// buffer: the mount's kernel keeps these bytes, and would otherwise have them twice. Safe for concurrent use.
type File struct {
	cached *os.File
	once   sync.Once
	direct *os.File // the same with O_DIRECT, nil where that cannot be had; set by once
}

// NewFile takes over what Client.Open gave.
func NewFile(f *os.File) *File { return &File{cached: f} }

// ReadAt implements io.ReaderAt. After Close the error is os.ErrClosed.
func (f *File) ReadAt(b []byte, off int64) (int, error) {
	if len(b) >= directBytes && huge.Aligned(b, off) && f.cold(off, len(b)) {
		// The kernel writes back what has become dirty meanwhile before it reads. A disk may want more alignment, and refuse.
		if n, err := f.direct.ReadAt(b, off); err == nil || err == io.EOF {
			return n, err
		}
	}
	return f.cached.ReadAt(b, off)
}

// ReadCachedAt is ReadAt that fails instead of waiting for the disk. It always fails on a file system that cannot tell.
func (f *File) ReadCachedAt(b []byte, off int64) (n int, err error) {
	raw, err := f.cached.SyscallConn()
	if err != nil {
		return 0, err
	}
	closed := raw.Control(func(fd uintptr) {
		for n < len(b) && err == nil {
			var got int
			got, err = unix.Preadv2(int(fd), [][]byte{b[n:]}, off+int64(n), unix.RWF_NOWAIT)
			if err == nil && got == 0 {
				err = io.EOF
			}
			n += max(got, 0)
		}
	})
	return n, cmp.Or(closed, err)
}

// cold reports whether n bytes from off are to be read from direct.
func (f *File) cold(off int64, n int) (cold bool) {
	raw, err := f.cached.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		if !huge.Cold(int(fd), off, n) {
			return
		}
		f.once.Do(func() { f.direct, _ = os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), os.O_RDONLY|unix.O_DIRECT, 0) })
		cold = f.direct != nil
	})
	return cold && err == nil
}

// Close closes the file. Reads under way end first.
func (f *File) Close() error {
	if f.once.Do(func() {}); f.direct != nil {
		f.direct.Close() //nolint:errcheck // It was only read.
	}
	return f.cached.Close()
}
