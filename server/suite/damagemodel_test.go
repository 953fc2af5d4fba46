package suite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/fid"
)

// storedFile is a file, directory or symbolic link as it was written.
type storedFile struct {
	path  string // below the mount
	ino   uint64
	mode  fs.FileMode
	data  []byte // a link's is its target
	xattr []byte
	names []string // of a directory
}

const storedXattr = "user.note"

// storedTree is what TestRandomDamage has written.
type storedTree struct {
	files []*storedFile
	// objects are the object files that hold data, by path below the data directory.
	objects map[string]*storedFile
}

func randomBytes(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// writeStoredTree fills a mount with files on the MDT, in objects, in both and with holes: enough for tables of several levels.
func writeStoredTree(t *testing.T, c *cluster, r *rand.Rand) *storedTree {
	tree := &storedTree{}
	add := func(f *storedFile) {
		info, err := os.Lstat(c.mnt + f.path)
		must(t, err)
		f.ino, f.mode = info.Sys().(*syscall.Stat_t).Ino, info.Mode()
		tree.files = append(tree.files, f)
		for _, dir := range tree.files {
			if dir.path == filepath.Dir(f.path) {
				dir.names = append(dir.names, filepath.Base(f.path))
			}
		}
	}
	for d, dir := range []string{"/dir-small", "/dir-small/dir-inner", "/dir-striped"} {
		must(t, os.Mkdir(c.mnt+dir, 0o750))
		add(&storedFile{path: dir})
		sizes := slices.Concat(slices.Repeat([]int{0, 40, 900}, 12), []int{5000, 30_000, 300_000})
		if d == 2 {
			c.lfs(t, "setstripe", "-c", "2", "-S", "64K", c.mnt+dir)
			sizes = []int{100, 70_000, 200_001, 1_200_000}
		}
		for i, n := range sizes {
			f := &storedFile{path: fmt.Sprintf("%s/file-%d-%02d", dir, d, i), data: randomBytes(r, n)}
			must(t, os.WriteFile(c.mnt+f.path, f.data, fs.FileMode(0o600|r.Uint32()&0o044)))
			if n == 200_001 {
				clear(f.data[70_000:90_000])
				shell(t, c.mnt, "fallocate --punch-hole -o 70000 -l 20000 ."+f.path)
			}
			if i%9 == 2 {
				f.xattr = randomBytes(r, []int{20, 1500}[i%2])
				must(t, unix.Setxattr(c.mnt+f.path, storedXattr, f.xattr, 0))
			}
			add(f)
		}
		link := &storedFile{path: fmt.Sprintf("%s/link-%d", dir, d), data: []byte("to/somewhere")}
		must(t, os.Symlink(string(link.data), c.mnt+link.path))
		add(link)
	}
	return tree
}

// findObjects tells which file each object belongs to by its last bytes.
func (tree *storedTree) findObjects(t *testing.T, data string) {
	tree.objects = map[string]*storedFile{}
	paths, err := filepath.Glob(data + "/ost*/O/*/*/*")
	must(t, err)
	for _, path := range paths {
		b, err := os.ReadFile(path)
		must(t, err)
		if len(b) == 0 {
			continue
		}
		i := slices.IndexFunc(tree.files, func(f *storedFile) bool { return bytes.Contains(f.data, b[max(len(b)-16, 0):]) })
		if i < 0 {
			t.Fatalf("%s belongs to no file", path)
		}
		tree.objects[strings.TrimPrefix(path, data)] = tree.files[i]
	}
}

// verify reads all there is to read of a file at path. The error is EIO or another errno as the mount gave it, or says what is wrong.
// A file's healthy ranges are compared even after another range has failed.
func (f *storedFile) verify(path string) error {
	info, err := os.Lstat(path)
	switch {
	case err != nil:
		return err
	case info.Mode() != f.mode:
		return fmt.Errorf("%s has mode %v, want %v", path, info.Mode(), f.mode)
	case info.IsDir():
		return f.verifyNames(path)
	case info.Size() != int64(len(f.data)):
		return fmt.Errorf("%s has %d bytes, want %d", path, info.Size(), len(f.data))
	case !info.Mode().IsRegular():
		target, err := os.Readlink(path)
		if err == nil && target != string(f.data) {
			err = fmt.Errorf("%s points to %q", path, target)
		}
		return err
	}
	var failed error
	if f.xattr != nil {
		b := make([]byte, 2000)
		n, err := unix.Getxattr(path, storedXattr, b)
		if failed = err; err == nil && !bytes.Equal(b[:n], f.xattr) || err != nil && err != unix.EIO {
			return fmt.Errorf("%s has a wrong attribute: %v", path, err)
		}
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	b := make([]byte, 256<<10)
	for at := 0; at < len(f.data); at += len(b) {
		n, err := file.ReadAt(b, int64(at))
		want := f.data[at:min(at+len(b), len(f.data))]
		if errors.Is(err, unix.EIO) {
			failed, want = err, want[:min(n, len(want))]
		} else if err != nil && err != io.EOF {
			return err
		}
		if !bytes.Equal(b[:n], want) {
			return fmt.Errorf("%s has wrong bytes in the %d from %d", path, n, at)
		}
	}
	return failed
}

func (f *storedFile) verifyNames(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	for _, name := range names {
		if !slices.Contains(f.names, name) {
			return fmt.Errorf("%s lists %q", path, name)
		}
	}
	if err == nil && len(names) != len(f.names) {
		err = fmt.Errorf("%s lists %d names of %d", path, len(names), len(f.names))
	}
	return err
}

// harm is the damage of one round.
type harm struct {
	what []string
	// touched are the files whose bytes or records lay in what was damaged, and inObject those of them whose objects were damaged.
	touched, inObject map[*storedFile]bool
	// mdtGone says that most of the MDT's database is not there any more, so that a repair may be impossible.
	mdtGone bool
}

const damagePage = 4096

// inflict damages one object or database of a stopped file system.
func (h *harm) inflict(t *testing.T, r *rand.Rand, data string, tree *storedTree) {
	name := []string{"/mdt0/meta.db", "/mdt0/meta.db", "/ost0/meta.db", "", ""}[r.IntN(5)]
	if name == "" {
		var objects []string
		for path := range tree.objects {
			objects = append(objects, path)
		}
		slices.Sort(objects)
		name = objects[r.IntN(len(objects))]
		h.touched[tree.objects[name]], h.inObject[tree.objects[name]] = true, true
	}
	f, err := os.OpenFile(data+name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return // An earlier blow of this round has removed it.
	}
	must(t, err)
	defer f.Close()
	old, err := io.ReadAll(io.LimitReader(f, 4<<20))
	must(t, err)
	if old = bytes.TrimRight(old, "\x00"); len(old) == 0 {
		return
	}
	from := r.IntN(len(old)) &^ (damagePage - 1)
	to := min(from+damagePage, len(old))
	switch kind := r.IntN(20); {
	case kind < 11:
		used := max(len(bytes.TrimRight(old[from:to], "\x00")), 1)
		at := from + r.IntN([]int{used, used, min(used, 128)}[r.IntN(3)]) // A page's structure is in its first bytes.
		bit := byte(1) << r.IntN(8)
		_, err = f.WriteAt([]byte{old[at] ^ bit}, int64(at))
		h.what = append(h.what, fmt.Sprintf("%s: bit %#x of byte %d of page %d", name, bit, at-from, from/damagePage))
	case kind < 17:
		_, err = f.WriteAt(make([]byte, to-from), int64(from))
		h.what = append(h.what, fmt.Sprintf("%s: page %d zeroed", name, from/damagePage))
	case kind < 19:
		size := from + r.IntN(2)*r.IntN(to-from)
		to, err = len(old), f.Truncate(int64(size))
		h.what = append(h.what, fmt.Sprintf("%s: cut from %d to %d", name, len(old), size))
	default:
		from, to, err = 0, len(old), os.Remove(data+name)
		h.what = append(h.what, name+": removed")
	}
	must(t, err)
	if name == "/mdt0/meta.db" { // An OST's records can all be made again, so they cost no file.
		h.mdtGone = h.mdtGone || to-from > len(old)/2
		start := pageStart(old, from)
		if start == from && from+16 <= len(old) && binary.LittleEndian.Uint64(old[from:]) == uint64(from/damagePage) {
			// The first page of a run says where the records of all its pages lie.
			to = max(to, min(len(old), from+(1+int(binary.LittleEndian.Uint32(old[from+12:])))*damagePage))
		}
		h.touchRecords(tree, old[start:to])
	}
}

// pageStart finds the first page of the run of pages that offset lies in. A page's header has its number and how many pages follow.
func pageStart(db []byte, offset int) int {
	for at := offset; at >= 0 && offset-at <= 32*damagePage; at -= damagePage {
		if at+16 <= len(db) && binary.LittleEndian.Uint64(db[at:]) == uint64(at/damagePage) {
			return at
		}
	}
	return offset
}

// touchRecords marks the files whose FID or name is in a part of the MDT's database.
func (h *harm) touchRecords(tree *storedTree, part []byte) {
	for _, f := range tree.files {
		if bytes.Contains(part, fid.FromIno(f.ino).AppendKey(nil)[:12]) || bytes.Contains(part, []byte(filepath.Base(f.path))) {
			h.touched[f] = true
		}
	}
}
