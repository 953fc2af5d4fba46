package watchdog

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// ErrMissing says that a directory was removed or replaced, or its disk unmounted.
var ErrMissing = errors.New("the directory is gone, or its disk is no longer mounted")

// Missing is an ErrMissing that says which of the directory's files is gone.
type Missing struct{ Why error }

func (m Missing) Error() string { return m.Why.Error() }

// Unwrap returns ErrMissing.
func (Missing) Unwrap() error { return ErrMissing }

// IsDiskError reports whether err says that a disk is broken, read-only or gone, as opposed to full or wrongly configured.
func IsDiskError(err error) bool {
	for _, kind := range []error{
		ErrMissing, unix.EIO, unix.EROFS, unix.ENXIO, unix.ENODEV, unix.ENOMEDIUM, unix.ESTALE, unix.ENOTCONN, unix.ESHUTDOWN,
		unix.EUCLEAN, unix.EBADMSG, unix.EREMOTEIO, unix.ENODATA, unix.ENOLINK,
	} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// Probe runs one probe, for as long as the disk takes, and returns an error if the disk has failed.
func Probe(dir string) error {
	p := &prober{dir: dir, load: new(load)}
	defer p.close()
	if err := p.probe(); IsDiskError(err) {
		return err
	}
	return nil
}

// prober writes to the disk under a directory.
type prober struct {
	dir   string
	load  *load
	first os.FileInfo // of dir; nil until it exists
	file  *os.File
	block [4096]byte
}

// probe waits for the disk.
func (p *prober) probe() error {
	if err := p.checkDir(); err != nil {
		return err
	}
	if p.file == nil {
		f, err := openUnnamed(p.dir)
		if err != nil {
			return err
		}
		p.file = f
	}
	p.block[0]++ // Some file systems skip a write that changes nothing.
	if _, err := p.file.WriteAt(p.block[:], 0); err != nil {
		return err
	}
	if err := unix.Fdatasync(int(p.file.Fd())); err != nil {
		return fmt.Errorf("flush in %s: %w", p.dir, err)
	}
	return nil
}

func (p *prober) checkDir() error {
	info, err := os.Stat(p.dir)
	switch {
	case p.first == nil && err == nil:
		p.first = info
		p.load.setDevice(info)
	case p.first == nil:
	case errors.Is(err, os.ErrNotExist), err == nil && !os.SameFile(info, p.first):
		return fmt.Errorf("%s: %w", p.dir, ErrMissing)
	}
	return err
}

// openUnnamed makes a file that no listing, copy or later start sees.
func openUnnamed(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return f, err
	}
	// A name, however short-lived, would keep a new directory from being formatted. One in use has more entries than this.
	if names, _ := os.ReadDir(dir); len(names) < 3 {
		return nil, err
	}
	f, err = os.CreateTemp(dir, ".probe-*")
	if err == nil {
		_ = os.Remove(f.Name()) // If the disk has failed, the write finds out.
	}
	return f, err
}

func (p *prober) close() {
	if p.file != nil {
		_ = p.file.Close() // Its contents mean nothing.
	}
}
