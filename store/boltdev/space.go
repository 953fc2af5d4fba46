package boltdev

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

// How old the cached figures may be: while there is room, and when the reserve is near.
const (
	refreshEvery = time.Second
	refreshNear  = 10 * time.Millisecond
	// nearBytes above the reserve the figures are asked for more often.
	nearBytes = 256 << 20
)

// space knows how much room there is without asking for each operation: a statfs now and then, less what was written
// since.
type space struct {
	dir     string
	disk    Disk
	reserve int64
	// objects says that the device is an OST's, whose room is for objects. They cannot use free pages of the database.
	objects bool
	held    held

	total atomic.Int64 // size of the file system below
	avail atomic.Int64 // bytes for unprivileged writers at the last refresh
	taken atomic.Int64 // written since
	at    atomic.Int64 // time of the last refresh, Unix ns
	stale atomic.Bool  // a commit has changed the figures

	refreshMu sync.Mutex   // held over the statfs, which mu never is
	overdue   atomic.Int32 // refreshes that have outlasted statfsPatience, and still run

	mu     sync.Mutex
	last   store.Statfs // guarded by mu
	shares uint64       // guarded by mu; 0 is 1
	beside bool         // Device.SetBesideObjects; guarded by mu
}

// held is the size of the allocated part of the reserve, which a reservation keeps up to date.
type held struct {
	// aheadBytes is what is allocated behind the database's last page, and fileBytes what is allocated to the file "reserve".
	aheadBytes, fileBytes atomic.Int64
}

func (h *held) bytes() int64 { return h.aheadBytes.Load() + h.fileBytes.Load() }

func (s *space) init(o Options, kind store.TargetKind) error {
	s.dir, s.reserve, s.objects = o.Dir, o.Reserve, kind == store.KindOST
	s.disk = o.disk()
	_, err := s.refresh()
	return err
}

// refresh asks the file system below.
func (s *space) refresh() (store.Statfs, error) {
	s.refreshMu.Lock()
	defer s.refreshMu.Unlock()
	before := s.taken.Load()
	var st unix.Statfs_t
	if err := s.disk.Statfs(s.dir, &st); err != nil {
		return store.Statfs{}, fmt.Errorf("boltdev: statfs %s: %w", s.dir, err)
	}
	size := uint64(st.Frsize)
	if size == 0 {
		size = uint64(st.Bsize)
	}
	avail := st.Bavail * size
	s.avail.Store(int64(avail))
	s.total.Store(int64(st.Blocks * size))
	s.taken.Add(-before)
	s.at.Store(time.Now().UnixNano())
	if st.Files == 0 { // It makes inodes as it needs them, as btrfs does: a block is room for one.
		st.Files, st.Ffree = st.Blocks, st.Bavail
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n, held := max(s.shares, 1), uint64(s.held.bytes())
	avail += held
	s.last = store.Statfs{
		Total: st.Blocks * size / n, Free: min(st.Bfree*size/n+held, st.Blocks*size/n), Avail: (avail - min(avail, uint64(s.reserve))) / n,
		Inodes: st.Files / n, FreeInodes: st.Ffree / n,
	}
	return s.last, nil
}

// statfsPatience is how long Statfs waits for the disk.
const statfsPatience = time.Second

// current is refresh, or the last figures while the disk does not answer. Reports and parameters must outlive that.
func (s *space) current() (store.Statfs, error) {
	var err error
	if s.overdue.Load() == 0 {
		done := make(chan error, 1)
		go func() {
			_, err := s.refresh()
			done <- err
		}()
		select {
		case err = <-done:
		case <-time.After(statfsPatience):
			s.overdue.Add(1)
			go func() {
				<-done
				s.overdue.Add(-1)
			}()
		}
	}
	if err != nil {
		return store.Statfs{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, nil
}

// mayRefresh refreshes figures that are old or stale.
func (s *space) mayRefresh() {
	if s.stale.Swap(false) || time.Since(time.Unix(0, s.at.Load())) > refreshEvery {
		_, _ = s.refresh() // the old figures stay then; writing shows what is wrong
	}
}

// left is the room above the reserve after n more bytes.
func (s *space) left(n int64) int64 {
	return s.avail.Load() + s.held.bytes() - s.taken.Load() - s.reserve - n
}

// room reports whether n more bytes leave the reserve alone. It asks the file system only when its figures are old.
func (s *space) room(n int64) bool {
	left := s.left(n)
	limit := refreshEvery
	if left < nearBytes {
		limit = refreshNear
	}
	if time.Now().UnixNano()-s.at.Load() > int64(limit) || left < 0 && s.stale.Swap(false) {
		_, _ = s.refresh()
		left = s.left(n)
	}
	return left >= 0
}

// floor is the part of the reserve that nobody may use: the commit of what was let in must find room.
func (s *space) floor() int64 { return s.holdBytes() / 2 }

// holdBytes is the part of the reserve that is allocated (reserve.go): two full txgs, but no more than a small disk can spare.
func (s *space) holdBytes() int64 {
	return min(s.reserve/4, s.total.Load()/16, 64<<20) &^ (pageBytes - 1)
}

// SetShares says that n devices whose space is summed up are on one file system: each shows its part, so that the sum is
// the file system's.
func (d *Device) SetShares(n int) {
	d.space.mu.Lock()
	d.space.shares = uint64(n)
	d.space.mu.Unlock()
	d.space.stale.Store(true)
}

// SetBesideObjects says whether an MDT's device shares its file system with OSTs, which count the database's free pages as used.
func (d *Device) SetBesideObjects(beside bool) {
	d.space.mu.Lock()
	defer d.space.mu.Unlock()
	d.space.beside = beside
}

// Statfs implements store.Device. On an MDT the database's free pages count as free, and Avail is 0 exactly when Throttle refuses.
func (d *Device) Statfs() (store.Statfs, error) {
	if err := d.Err(); err != nil {
		return store.Statfs{}, err
	}
	st, err := d.space.current()
	if d.mapping.left() <= 0 {
		st.Avail = 0
	}
	if err != nil || d.space.objects {
		return st, err
	}
	d.space.mu.Lock()
	shares, beside := max(d.space.shares, 1), d.space.beside
	d.space.mu.Unlock()
	free := d.freeBytes.Load()
	avail := min(d.space.left(d.backlogCost()-free), d.mapping.left())
	st.Free, st.Avail = min(st.Free+uint64(free), st.Total), uint64(max(avail, 0))/shares
	st.Database = uint64(max(d.dbBytes.Load()-free, 0))
	if beside {
		st.Reusable = uint64(free)
	}
	return st, nil
}

// write is room for n bytes that are written now, and counts them.
func (s *space) write(n int64) bool {
	if !s.room(n) {
		return false
	}
	s.taken.Add(n)
	return true
}
