package simdisk

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	blockBytes = 4096
	// measureEvery is how long a disk reports the same usage, unless it is filled and in use. Measuring reads every directory.
	measureEvery = 10 * time.Second
)

// ErrRemoved is the error of a disk after Remove.
var ErrRemoved = errors.New("simdisk: the process has lost its disk")

// Options describe a disk.
type Options struct {
	// Bytes is its size.
	Bytes int64
	// Latency is how long a flush or a commit takes.
	Latency time.Duration
	// Volatile is the subdirectory whose files lose at a power cut what was not flushed.
	Volatile string
}

// Disk is a disk in use. It is safe for concurrent use.
type Disk struct {
	o   Options
	dir string

	mu           sync.Mutex
	flushed      map[string]contents // by relative path; guarded by mu
	foreignBytes int64               // what others have stored; guarded by mu
	usedBytes    int64               // guarded by mu
	measured     time.Time           // when usedBytes was; guarded by mu
	lastUse      time.Time           // of the latest flush, commit or Fill; guarded by mu
	removed      bool                // guarded by mu
}

// Open writes an image into dir, which must not exist and whose path has no symbolic links. The zero Image is an empty disk.
func Open(dir string, image Image, o Options) (*Disk, error) {
	d := &Disk{o: o, dir: dir, flushed: map[string]contents{}, foreignBytes: image.foreignBytes}
	maps.Copy(d.flushed, image.flushed)
	return d, image.write(dir)
}

// Dir is the disk's directory.
func (d *Disk) Dir() string { return d.dir }

// Remove makes every later flush and commit fail.
func (d *Disk) Remove() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.removed = true
}

// Fill has others store so many more bytes on the disk.
func (d *Disk) Fill(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreignBytes += bytes
	d.lastUse = time.Now()
}

// Unfill undoes all Fill.
func (d *Disk) Unfill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.foreignBytes = 0
}

// Statfs is statfs(2).
func (d *Disk) Statfs(_ string, st *unix.Statfs_t) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	mustBeExact := d.foreignBytes > 0 && time.Since(d.lastUse) < measureEvery
	if mustBeExact || time.Since(d.measured) > measureEvery {
		d.usedBytes = 0
		for _, bytes := range d.allocated(d.dir) {
			d.usedBytes += bytes
		}
		d.measured = time.Now()
	}
	const inodes = 1 << 24
	free := uint64(max(d.o.Bytes-d.usedBytes-d.foreignBytes, 0) / blockBytes)
	*st = unix.Statfs_t{Bsize: blockBytes, Blocks: uint64(d.o.Bytes / blockBytes), Bfree: free, Bavail: free, Files: inodes, Ffree: inodes}
	return nil
}

// VolatileBytes returns the space that each file below Options.Volatile takes, by relative path.
func (d *Disk) VolatileBytes() map[string]int64 {
	return d.allocated(filepath.Join(d.dir, d.o.Volatile))
}

// allocated measures the files below dir. Those that vanish meanwhile are left out.
func (d *Disk) allocated(dir string) map[string]int64 {
	bytes := map[string]int64{}
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return nil
		}
		if info, err := e.Info(); err == nil {
			bytes[d.relative(path)] = info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return bytes
}

// Wait lets the disk's latency pass, and then fails if the disk has been removed.
func (d *Disk) Wait() error {
	time.Sleep(d.o.Latency)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastUse = time.Now()
	if d.removed {
		return ErrRemoved
	}
	return nil
}

// Fdatasync is fdatasync(2). It covers what the file holds when the call begins.
func (d *Disk) Fdatasync(fd int) error {
	byDescriptor := fmt.Sprint("/proc/self/fd/", fd)
	path, err := os.Readlink(byDescriptor)
	if err != nil {
		return err
	}
	held, err := readContents(byDescriptor)
	if err != nil {
		return err
	}
	return d.flush(map[string]contents{d.relative(path): held})
}

// Syncfs is syncfs(2).
func (d *Disk) Syncfs(int) error {
	held := map[string]contents{}
	err := filepath.WalkDir(filepath.Join(d.dir, d.o.Volatile), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			held[d.relative(path)], err = readContents(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // It was removed meanwhile.
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return d.flush(held)
}

func (d *Disk) flush(held map[string]contents) error {
	if err := d.Wait(); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for path, c := range held {
		if c.order > d.flushed[path].order { // Flushes that overlap may end in any order.
			d.flushed[path] = c
		}
	}
	return nil
}

func (d *Disk) relative(path string) string { return strings.TrimPrefix(path, d.dir+"/") }
