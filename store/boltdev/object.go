package boltdev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// folders is how many folders the objects of a group are spread over.
const folders = 32

// flushEach is the largest number of files that Flush flushes one by one; more are flushed with the whole file system
// below, in one syncfs. Measured with 64 KiB written to each: 1 file 0.17 ms, 4 files 1.0 ms one by one; 16 files 1.6 ms,
// 64 files 4.9 ms with syncfs, which also takes along what others have written there.
const flushEach = 4

// folder is one folder of objects.
type folder struct {
	group uint32
	index uint8
}

func folderOf(id fid.ObjectID) folder { return folder{id.Group, uint8(id.ID % folders)} }

// objects implements store.Objects on files O/<group>/d<id mod 32>/<id>, numbers in decimal.
type objects struct {
	d     *Device
	root  *os.File // O
	files fileCache
	// noStreams says that the host has refused RWF_DONTCACHE.
	noStreams atomic.Bool

	dirSyncMu [folders]longlock.Mutex // by a directory's index; see sync

	flushMu longlock.Mutex // held over one flush: who comes meanwhile waits, and has then little to do
	// inherited says that an earlier process may have left changes in the host's page cache that nobody here knows of: the
	// first flush takes the whole file system. guarded by flushMu
	inherited bool
	// noSyncfs says that syncfs does not reach what serves the file system below: FUSE, whose servers the kernel does not
	// tell of it. Each file is flushed by itself there. Set by init.
	noSyncfs bool
	// owner is that of the objects' directory if that is another user and this process is root, as in a repair; else nil.
	owner *unix.Stat_t
	mu    sync.Mutex
	fds   map[folder]*os.File // open folders; guarded by mu
	// dirty is the objects with changes that no flush has taken, dirtyDirs the folders; flushing is the folders of a
	// flush that is under way. guarded by mu
	dirty     map[fid.ObjectID]bool
	dirtyDirs map[folder]bool
	flushing  map[folder]bool
}

// init opens the folder of objects, and makes it the first time.
func (o *objects) init(d *Device) error {
	o.d = d
	o.fds, o.dirty, o.dirtyDirs = map[folder]*os.File{}, map[fid.ObjectID]bool{}, map[folder]bool{}
	o.files.init(d.o.MaxOpen)
	path := filepath.Join(d.o.Dir, objectsName)
	var err error
	if !d.o.ReadOnly {
		err = d.o.dir.Mkdir(objectsName, 0o700)
	}
	if err == nil && !d.o.ReadOnly {
		err = d.o.dir.sync()
	}
	if err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if o.root, err = d.o.dir.openNoFollow(objectsName, os.O_RDONLY|unix.O_DIRECTORY); err != nil {
		return err
	}
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(o.root.Fd()), &st); err != nil {
		return fmt.Errorf("statfs %s: %w", path, err)
	}
	o.noSyncfs = st.Type == unix.FUSE_SUPER_MAGIC
	if owner := new(unix.Stat_t); os.Geteuid() == 0 && unix.Fstat(int(o.root.Fd()), owner) == nil && owner.Uid != 0 {
		o.owner = owner
	}
	return nil
}

// giveToOwner gives a new object or directory to the user as whom the target runs. A hard link to another file is left alone.
func (o *objects) giveToOwner(fd int) error {
	if o.owner == nil {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Uid != 0 || st.Mode&unix.S_IFMT != unix.S_IFDIR && (st.Nlink != 1 || st.Size != 0) {
		return err
	}
	return unlessConfined(unix.Fchown(fd, int(o.owner.Uid), int(o.owner.Gid)))
}

// close closes what is open. No call is under way or follows but the closing of handles.
func (o *objects) close() {
	o.files.close()
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.fds {
		_ = f.Close() // folders have nothing to write
	}
	clear(o.fds)
	if o.root != nil {
		_ = o.root.Close()
	}
}

// open tells how many files are open.
func (o *objects) open() int64 { return o.files.count() }

// dir returns an open folder, made if make is set; an error that wraps ENOENT if there is none.
func (o *objects) dir(k folder, make bool) (*os.File, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if f := o.fds[k]; f != nil {
		return f, nil
	}
	if err := o.d.Err(); err != nil {
		return nil, err
	}
	f, err := o.openFolder(k, make)
	if err != nil {
		return nil, err
	}
	o.fds[k] = f
	return f, nil
}

func fileName(id fid.ObjectID) string { return strconv.FormatUint(id.ID, 10) }

// wrap adds what was done, and the store's own errors to the system's.
func (o *objects) wrap(what string, err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("boltdev: %s: %w: %w", what, store.ErrNoSpace, err)
	}
	if o.failsDisk(what, err) {
		return o.d.Err()
	}
	return fmt.Errorf("boltdev: %s: %w", what, err)
}

// Create implements store.Objects.
func (o *objects) Create(ids []fid.ObjectID) error {
	if o.d.o.ReadOnly {
		return o.wrap("create", ErrReadOnly)
	}
	if err := o.d.Err(); err != nil {
		return err
	}
	hasRoom := o.d.space.room(0)
	for _, id := range ids {
		if !hasRoom && !o.d.reservation.hasOverdraft(id) {
			return o.wrap("create", unix.ENOSPC)
		}
		err := o.create(id)
		if o.d.reservation.hasOverdraft(id) {
			err = o.d.reservation.repeatWhileFull(id, err, func() error { return o.create(id) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *objects) create(id fid.ObjectID) error {
	k := folderOf(id)
	dir, err := o.dir(k, true)
	if err != nil {
		return err
	}
	fd, err := o.openIn(dir, fileName(id), unix.O_CREAT|unix.O_RDWR)
	if err == nil {
		err = o.giveToOwner(fd)
		_ = unix.Close(fd) // nothing was written
	}
	if err != nil {
		return o.wrap("create "+id.String(), err)
	}
	o.mu.Lock()
	o.dirty[id], o.dirtyDirs[k] = true, true
	o.mu.Unlock()
	return nil
}

func openat(dir *os.File, name string, flags int) (int, error) {
	for {
		fd, err := unix.Openat(int(dir.Fd()), name, flags|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0o600)
		if err != unix.EINTR {
			return fd, err
		}
	}
}

// Open implements store.Objects.
func (o *objects) Open(id fid.ObjectID) (store.Object, error) {
	if err := o.d.Err(); err != nil {
		return nil, err
	}
	f, err := o.file(id)
	if err != nil {
		return nil, err
	}
	return &handle{o: o, f: f}, nil
}

// file returns the open file of an object with one more use.
func (o *objects) file(id fid.ObjectID) (*file, error) {
	if f := o.files.use(id); f != nil {
		return f, nil
	}
	f, err := o.files.get(id, func() (int, error) {
		dir, err := o.dir(folderOf(id), false)
		if err != nil {
			return -1, err
		}
		return o.openIn(dir, fileName(id), unix.O_RDWR)
	})
	if errors.Is(err, unix.ENOENT) {
		return nil, fmt.Errorf("boltdev: object %v: %w", id, store.ErrNotFound)
	}
	if err != nil {
		return nil, o.wrap("open "+id.String(), err)
	}
	return f, nil
}

// Remove implements store.Objects.
func (o *objects) Remove(id fid.ObjectID) error {
	if o.d.o.ReadOnly {
		return o.wrap("remove", ErrReadOnly)
	}
	if err := o.d.Err(); err != nil {
		return err
	}
	k := folderOf(id)
	dir, err := o.dir(k, false)
	if err == nil {
		err = unix.Unlinkat(int(dir.Fd()), fileName(id), 0)
	}
	if errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("boltdev: object %v: %w", id, store.ErrNotFound)
	}
	if err != nil {
		return o.wrap("remove "+id.String(), err)
	}
	o.files.remove(id)
	o.mu.Lock()
	delete(o.dirty, id)
	o.dirtyDirs[k] = true
	o.mu.Unlock()
	return nil
}

// Walk implements store.Objects.
func (o *objects) Walk(group uint32, fn func(fid.ObjectID) bool) error {
	if err := o.d.Err(); err != nil {
		return err
	}
	for i := range folders {
		more, err := o.walkFolder(folder{group, uint8(i)}, fn)
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// walkFolder calls fn for the objects of one folder. Other names in it are passed.
func (o *objects) walkFolder(k folder, fn func(fid.ObjectID) bool) (more bool, err error) {
	dir, err := o.openFolder(k, false)
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, o.wrap("walk", err)
	}
	defer dir.Close()
	for {
		names, err := dir.Readdirnames(1024)
		for _, name := range names {
			n, err := strconv.ParseUint(name, 10, 64)
			id := fid.ObjectID{Group: k.group, ID: n}
			if err != nil || fileName(id) != name || folderOf(id) != k {
				continue
			}
			if !fn(id) {
				return false, nil
			}
		}
		if len(names) == 0 {
			// At the end err is io.EOF, as os.File has it.
			if err != nil && err != io.EOF {
				return false, o.wrap("walk", err)
			}
			return true, nil
		}
	}
}

// touched marks an object as changed. The change has been made before.
func (o *objects) touched(f *file) {
	if f.dirty.Load() {
		return // and no flush has taken it since: the mark and the entry change together
	}
	o.mu.Lock()
	if !f.removed.Load() {
		o.dirty[f.id] = true
		f.dirty.Store(true)
	}
	o.mu.Unlock()
}

// Flush implements store.Objects.
func (o *objects) Flush(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if err := o.d.Err(); err != nil {
		return err
	}
	start := time.Now()
	o.mu.Lock()
	dirty, dirs := o.dirty, o.dirtyDirs
	o.flushing = dirs
	o.dirty, o.dirtyDirs = map[fid.ObjectID]bool{}, map[folder]bool{}
	for id := range dirty {
		o.files.clean(id)
	}
	o.mu.Unlock()
	if len(dirty)+len(dirs) == 0 && !o.inherited {
		return nil
	}
	o.d.flushes.begin()
	defer o.d.flushes.end()
	err := o.d.fault("flush")
	if err == nil && o.noSyncfs && o.inherited {
		err = o.flushInherited()
	}
	if err == nil && (o.noSyncfs || len(dirty)+len(dirs) <= flushEach && !o.inherited) {
		err = o.flushFiles(dirty, dirs)
	} else if err == nil {
		o.d.stats.syncfs.Inc()
		syncfs := func() error { return o.d.o.disk().Syncfs(int(o.root.Fd())) }
		if len(dirty)+len(dirs) == 0 {
			err = pastOldError(syncfs)
		} else {
			err = syncfs()
		}
	}
	if err != nil {
		o.d.stop(fmt.Errorf("flush of objects: %w", err))
		return o.d.Err()
	}
	o.inherited = false
	o.mu.Lock()
	o.flushing = nil
	o.mu.Unlock()
	o.d.space.stale.Store(true)
	o.d.stats.flushes.Inc()
	o.d.stats.flush.Observe(time.Since(start))
	return nil
}

// flushFiles flushes files and folders one by one.
func (o *objects) flushFiles(dirty map[fid.ObjectID]bool, dirs map[folder]bool) error {
	for id := range dirty {
		f, err := o.file(id)
		if errors.Is(err, store.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		err = o.sync(&f.syncMu, id, func() error { return o.d.o.disk().Fdatasync(f.fd) })
		o.files.put(f)
		if err != nil {
			return err
		}
	}
	for k := range dirs {
		if err := o.syncDir(k); err != nil {
			return err
		}
	}
	return nil
}

// flushInherited flushes every object and every folder, where syncfs does not.
func (o *objects) flushInherited() error {
	return filepath.WalkDir(o.root.Name(), func(path string, e os.DirEntry, err error) error {
		if errors.Is(err, os.ErrNotExist) {
			return nil // removed meanwhile
		}
		if err == nil && (e.IsDir() || e.Type().IsRegular()) {
			err = syncPath(path)
		}
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	})
}

// sync runs a system call that reports the write errors of a descriptor, and stops the device if it fails. The kernel reports each error
// once, to whichever call comes first. So the calls on one descriptor take turns by mu, and none succeeds after another has failed.
func (o *objects) sync(mu *longlock.Mutex, what fmt.Stringer, call func() error) error {
	mu.Lock()
	defer mu.Unlock()
	if o.d.Err() == nil {
		if err := call(); err != nil {
			o.d.stop(fmt.Errorf("sync of %v: %w", what, err))
		}
	}
	return o.d.Err()
}

func (k folder) String() string { return fmt.Sprintf("directory %d/d%d", k.group, k.index) }

func (o *objects) syncDir(k folder) error {
	return o.sync(&o.dirSyncMu[k.index], k, func() error {
		dir, err := o.dir(k, false)
		if err != nil {
			return err
		}
		return unix.Fsync(int(dir.Fd()))
	})
}
