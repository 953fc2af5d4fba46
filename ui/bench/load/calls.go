package load

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ErrContent is wrapped when a file is not as it was written.
var ErrContent = errors.New("not what was written")

// Page is what O_DIRECT wants addresses, offsets and sizes to be multiples of, in bytes.
const Page = 4096

// Block returns size bytes that do not compress, always the same, at an address that is a multiple of Page.
func Block(size int) []byte {
	raw := make([]byte, size+Page)
	skip := (Page - int(uintptr(unsafe.Pointer(&raw[0]))%Page)) % Page
	b := raw[skip : skip+size]
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // It never fails.
	return b
}

// named adds the call and the path to an error; nil stays nil.
func named(call, path string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: call, Path: path, Err: err}
}

// withFile opens path, calls use and closes it.
func withFile(path string, flags int, use func(fd int) error) error {
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return named("open", path, err)
	}
	return cmp.Or(use(fd), named("close", path, unix.Close(fd)))
}

// transfer repeats unix.Pread or unix.Pwrite until all of b has moved: after a short write only the next one tells the reason.
func transfer(call func(int, []byte, int64) (int, error), fd int, b []byte, offset int64) error {
	for len(b) > 0 {
		n, err := call(fd, b, offset)
		if err != nil || n == 0 {
			return cmp.Or(err, io.ErrUnexpectedEOF)
		}
		b, offset = b[n:], offset+int64(n)
	}
	return nil
}

// create makes a file with a content, which may be empty.
func create(path string, flags int, content []byte, sync bool) error {
	return withFile(path, unix.O_CREAT|flags, func(fd int) error {
		if err := transfer(unix.Pwrite, fd, content, 0); err != nil || !sync {
			return named("write", path, err)
		}
		return named("fsync", path, unix.Fsync(fd))
	})
}

// readBack opens a file, reads into buf by one call (none if buf is empty), which has to give want, and closes it.
func readBack(path string, flags int, buf, want []byte) error {
	return withFile(path, flags, func(fd int) error {
		if len(buf) == 0 {
			return nil
		}
		n, err := unix.Read(fd, buf)
		if err == nil && !bytes.Equal(buf[:n], want) {
			err = ErrContent
		}
		return named("read", path, err)
	})
}

// statFile fails unless path is a regular file of size bytes.
func statFile(path string, size int) error {
	var st unix.Stat_t
	err := unix.Stat(path, &st)
	if err == nil && (st.Mode&unix.S_IFMT != unix.S_IFREG || st.Size != int64(size)) {
		err = ErrContent
	}
	return named("stat", path, err)
}

func mkdir(path string) error  { return named("mkdir", path, unix.Mkdir(path, 0o755)) }
func rmdir(path string) error  { return named("rmdir", path, unix.Rmdir(path)) }
func unlink(path string) error { return named("unlink", path, unix.Unlink(path)) }

// writeWhole makes a file as a program with buffered I/O does: open, fstat, write, close.
func writeWhole(path string, content []byte) error {
	return withFile(path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, func(fd int) error {
		if err := unix.Fstat(fd, new(unix.Stat_t)); err != nil {
			return named("stat", path, err)
		}
		return named("write", path, transfer(unix.Pwrite, fd, content, 0))
	})
}

// readWhole reads a file as cat does: open, fstat, fadvise, reads into buf until one returns nothing, close. The file must hold want.
func readWhole(path string, buf, want []byte) error {
	return withFile(path, unix.O_RDONLY, func(fd int) error {
		if err := unix.Fstat(fd, new(unix.Stat_t)); err != nil {
			return named("stat", path, err)
		}
		_ = unix.Fadvise(fd, 0, 0, unix.FADV_SEQUENTIAL) // Only a hint.
		for {
			n, err := unix.Read(fd, buf)
			if err != nil || n == 0 && len(want) == 0 {
				return named("read", path, err)
			}
			if n == 0 || !bytes.HasPrefix(want, buf[:n]) {
				return named("read", path, ErrContent)
			}
			want = want[n:]
		}
	})
}
