package simdisk

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// contents are the bytes of a file. They are never changed.
type contents struct {
	size   int64
	blocks map[int64][]byte // by offset, without the holes; each has blockBytes
	order  int64            // higher for contents that were read later
}

// file is a regular file of an image.
type file struct {
	contents
	xattrs   map[string][]byte
	modified time.Time
}

// Image is what a disk holds at one moment. It is never changed, and may be opened many times.
type Image struct {
	directories  []string // parents first
	files        map[string]file
	flushed      map[string]contents
	volatile     string
	foreignBytes int64
}

// Image is the disk as a process finds it after its predecessor was killed. Precondition: nothing writes, as after synctest.Wait.
func (d *Disk) Image() (Image, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	image := Image{files: map[string]file{}, flushed: maps.Clone(d.flushed), volatile: d.o.Volatile + "/", foreignBytes: d.foreignBytes}
	err := filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || path == d.dir:
		case e.IsDir():
			image.directories = append(image.directories, d.relative(path))
		case e.Type().IsRegular():
			image.files[d.relative(path)], err = readFile(path)
		}
		return err
	})
	return image, err
}

// AfterPowerCut is the image without some of what was not flushed: either without all of it, or without each block and size by chance.
func (image Image) AfterPowerCut(random *rand.Rand) Image {
	torn := random.IntN(2) == 0
	files := maps.Clone(image.files)
	flushed := map[string]contents{}
	for _, path := range image.volatileFiles() {
		f := files[path]
		if torn {
			f.contents = tear(image.flushed[path], f.contents, random)
		} else {
			f.contents = image.flushed[path]
		}
		files[path] = f
		flushed[path] = f.contents
	}
	image.files = files
	image.flushed = flushed
	return image
}

func (image Image) volatileFiles() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(image.files)), func(path string) bool { return !strings.HasPrefix(path, image.volatile) })
}

// tear takes the size and each block from either version.
func tear(old, latest contents, random *rand.Rand) contents {
	either := func() contents { return [...]contents{old, latest}[random.IntN(2)] }
	mixed := contents{size: either().size, blocks: map[int64][]byte{}}
	for offset := int64(0); offset < mixed.size; offset += blockBytes {
		if block := either().blocks[offset]; block != nil {
			mixed.blocks[offset] = block
		}
	}
	return mixed
}

// Rot flips one bit of a file below Options.Volatile, and returns that file's relative path. It returns none if no file has data.
func (d *Disk) Rot(random *rand.Rand) (string, error) {
	image, err := d.Image()
	if err != nil {
		return "", err
	}
	paths := slices.DeleteFunc(image.volatileFiles(), func(path string) bool { return len(image.files[path].blocks) == 0 })
	if len(paths) == 0 {
		return "", nil
	}
	path := paths[random.IntN(len(paths))]
	victim := image.files[path]
	offsets := slices.Sorted(maps.Keys(victim.blocks))
	offset := offsets[random.IntN(len(offsets))]
	f, err := os.OpenFile(filepath.Join(d.dir, path), os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	_, err = f.WriteAt([]byte{victim.blocks[offset][0] ^ 1}, offset)
	return path, errors.Join(err, f.Close())
}

func readContents(path string) (contents, error) {
	var now unix.Timespec // The real clock, since the virtual one stands still between two reads.
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return contents{}, err
	}
	f, err := os.Open(path)
	if err != nil {
		return contents{}, err
	}
	defer f.Close()
	c := contents{blocks: map[int64][]byte{}, order: now.Nano()}
	if c.size, err = f.Seek(0, io.SeekEnd); err != nil {
		return c, err
	}
	for offset := int64(0); ; offset += blockBytes {
		offset, err = f.Seek(offset, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return c, nil
		}
		if err != nil {
			return c, err
		}
		block := make([]byte, blockBytes)
		if _, err := f.ReadAt(block, offset); err != nil && err != io.EOF {
			return c, err
		}
		c.blocks[offset] = block
	}
}

func readFile(path string) (file, error) {
	info, err := os.Stat(path)
	if err != nil {
		return file{}, err
	}
	f := file{modified: info.ModTime(), xattrs: map[string][]byte{}}
	if f.contents, err = readContents(path); err != nil {
		return f, err
	}
	var buffer [blockBytes]byte
	n, err := unix.Listxattr(path, buffer[:])
	if errors.Is(err, unix.EOPNOTSUPP) {
		return f, nil
	}
	if err != nil {
		return f, err
	}
	for name := range strings.SplitSeq(string(buffer[:n]), "\x00") {
		if !strings.HasPrefix(name, "user.") {
			continue
		}
		if n, err = unix.Getxattr(path, name, buffer[:]); err != nil {
			return f, err
		}
		f.xattrs[name] = bytes.Clone(buffer[:n])
	}
	return f, nil
}

func (image Image) write(dir string) error {
	for _, path := range append([]string{"."}, image.directories...) {
		if err := os.Mkdir(filepath.Join(dir, path), 0o700); err != nil {
			return err
		}
	}
	for path, f := range image.files {
		if err := f.write(filepath.Join(dir, path)); err != nil {
			return err
		}
	}
	return nil
}

func (f file) write(path string) (err error) {
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	for offset, block := range f.blocks {
		if _, err := out.WriteAt(block, offset); err != nil {
			return err
		}
	}
	if err := out.Truncate(f.size); err != nil {
		return err
	}
	for name, value := range f.xattrs {
		if err := unix.Setxattr(path, name, value, 0); err != nil {
			return err
		}
	}
	return os.Chtimes(path, f.modified, f.modified)
}
