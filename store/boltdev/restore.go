package boltdev

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// Restored says what a device was restored from.
type Restored struct {
	// Transno is the last one in the backup, Made when it was made, Instance the target's instance then.
	Transno  store.Transno `json:"transno"`
	Made     time.Time     `json:"made"`
	Instance uint64        `json:"instance"`
}

// restoreStarts is how far the start count jumps: the device may have been started so often since the backup, and no
// transno may be given twice. A million starts in all leave room for a thousand restores.
const restoreStarts = 1024

// Progress is told now and then how many bytes of all are done. It may be nil.
type Progress func(done, all int64)

// watched is a backup file that tells how far its readers are.
type watched struct {
	*os.File
	far       Progress
	done, all int64
}

// openBackup opens a backup file whose body is read so many times.
func openBackup(path string, times int64, far Progress) (*watched, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &watched{File: f, far: far, all: times * info.Size()}, nil
}

func (w *watched) Read(b []byte) (int, error) {
	n, err := w.File.Read(b)
	if w.done += int64(n); w.far != nil {
		w.far(w.done, w.all)
	}
	return n, err
}

// CheckBackup reads a backup file to its end and describes it. Errors wrap ErrBackup where the file is damaged.
func CheckBackup(path string, far Progress) (Backup, error) {
	f, err := openBackup(path, 1, far)
	if err != nil {
		return Backup{}, err
	}
	defer f.Close()
	h, err := checkBackup(f)
	if err != nil {
		return h.Backup, fmt.Errorf("%s: %w", path, err)
	}
	return h.Backup, nil
}

// checkBackup checks the checksums and leaves f at the body.
func checkBackup(f *watched) (header, error) {
	h, err := readHeader(f)
	if err != nil {
		return h, err
	}
	sum := newHasher()
	n, err := io.Copy(sum, bufio.NewReaderSize(f, 1<<20))
	switch {
	case err != nil:
		return h, err
	case n != h.Bytes:
		return h, fmt.Errorf("%w: its body has %d bytes, its header says %d", ErrBackup, n, h.Bytes)
	case !bytes.Equal(sum.Sum(nil), h.sum):
		return h, fmt.Errorf("%w: the body's checksum does not match", ErrBackup)
	}
	_, err = f.Seek(headerBytes, io.SeekStart)
	return h, err
}

// Restore makes the device of a backup in a folder that is absent or empty. The whole file is checked before anything is
// written, and the database gets its name when it is whole and on disk: a restore that fails or is cut short leaves the
// folder as one to be formatted. The first Open after it finds RestoredFrom, and transnos far above the backup's.
func Restore(path, dir string, far Progress) (b Backup, err error) {
	f, err := openBackup(path, 2, far)
	if err != nil {
		return b, err
	}
	defer f.Close()
	h, err := checkBackup(f)
	if err != nil {
		return b, fmt.Errorf("%s: %w", path, err)
	}
	made, err := makeDir(dir)
	defer func() {
		if err != nil {
			err = fmt.Errorf("data folder %s: %w", dir, err)
			for _, m := range made {
				_ = os.Remove(m) // only if it is empty still
			}
		}
	}()
	if err != nil {
		return b, err
	}
	lock, err := lockDir(dir, time.Second)
	if err != nil {
		return b, err
	}
	defer lock.Close()
	fresh, err := isFresh(lock)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return b, err
	}
	if !fresh {
		return b, fmt.Errorf("%w: it holds a target's %s (give an empty folder, or move this one away)", ErrNotEmpty, dbName)
	}
	return h.Backup, restoreInto(f, &h, lock)
}

// restoreInto writes the database and gives it its name.
func restoreInto(f *watched, h *header, dir *dataDir) error {
	b, err := newBuilder(dir, newName, 0, h.Format >= formatSummed)
	if err != nil {
		return err
	}
	if err = loadBackup(b, recordReader{in: bufio.NewReaderSize(f, 1<<20)}, h); err == nil {
		err = copyOwner(dir, ".", b.name)
	}
	if err == nil {
		err = b.rename()
	}
	if err := errors.Join(err, b.discard()); err != nil {
		return err
	}
	return makeObjectsDir(dir)
}

// makeObjectsDir creates the directory of the objects if it is missing, which a read-only Open cannot do, and flushes dir.
func makeObjectsDir(dir *dataDir) error {
	err := dir.Mkdir(objectsName, 0o700)
	if err == nil {
		err = giveToOwner(dir, objectsName)
	} else if errors.Is(err, os.ErrExist) {
		err = nil
	}
	return errors.Join(err, dir.sync())
}

// giveToOwner gives a file that root has made to the owner of the target's other files, as whom the target runs.
func giveToOwner(dir *dataDir, name string) error {
	for _, other := range []string{dbName, objectsName, copyName} {
		if err := copyOwner(dir, other, name); !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// copyOwner gives a file that root has made the owner of another.
func copyOwner(dir *dataDir, from, to string) error {
	var st unix.Stat_t
	if err := unix.Fstatat(int(dir.file.Fd()), from, &st, 0); err != nil || os.Geteuid() != 0 || st.Uid == 0 {
		return err
	}
	return unlessConfined(dir.Lchown(to, int(st.Uid), int(st.Gid)))
}

// unlessConfined drops the error of a chown that root may not make: it lacks CAP_CHOWN, or its user namespace lacks the owner.
func unlessConfined(err error) error {
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL) {
		return nil
	}
	return err
}

// loadBackup puts a backup's records into an empty database, and finishes it.
func loadBackup(b *builder, in recordReader, h *header) error {
	var buckets [256]string // by index
	for {
		r, err := in.next()
		switch {
		case err != nil:
		case r.kind == recTable:
			buckets[r.table] = bucketOf(string(r.key))
			_, err = b.bucket(buckets[r.table])
		case r.kind == recTail:
			b.fill, err = bolt.DefaultFillPercent, b.commit()
		case r.kind == recEnd && r.transno != h.Transno:
			err = fmt.Errorf("%w: its body ends at transno %#x, its header says %#x", ErrBackup, uint64(r.transno), uint64(h.Transno))
		case r.kind == recEnd:
			return b.finish(&records{format: h.Format, starts: h.Starts + restoreStarts, committed: h.Transno, label: h.Label,
				restored: &Restored{Transno: h.Transno, Made: h.Made, Instance: h.Instance}}, 0)
		case buckets[r.table] == "":
			err = fmt.Errorf("%w: a key of a table that was not named", ErrBackup)
		default:
			err = b.set(buckets[r.table], r.key, r.putValue(), nil)
		}
		if err != nil {
			return err
		}
	}
}
