package boltdev

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"unsafe"

	"github.com/strakefs/strake/store"
	"golang.org/x/sys/unix"
)

var _ store.Verifier = (*Device)(nil)

// verifyStepBytes is about what one call of Verify reads.
const verifyStepBytes = 2 << 20

// pass is the pages that the calls of Verify have seen, as long as they have all read one state and found no damage.
type pass struct {
	mu    sync.Mutex
	state *state  // guarded by mu
	seen  pageSet // guarded by mu
}

// VerifyBytes implements store.Verifier.
func (d *Device) VerifyBytes() int64 {
	s := d.readers.current.Load()
	return int64(s.meta.pages)*pageBytes - int64(len(s.pages.free)/8)*pageBytes
}

// Verify implements store.Verifier. A cursor is a bucket's name, a zero byte and a key.
//
// A device that may write rebuilds its database, and Verify waits for that, if memory still has what the disk has lost.
func (d *Device) Verify(ctx context.Context, cursor []byte) (next []byte, readBytes int64, err error) {
	for {
		if err := errors.Join(ctx.Err(), d.Err()); err != nil {
			return nil, 0, err
		}
		s, err := d.readers.take()
		if err != nil {
			return nil, 0, err
		}
		v := verification{d: d, state: s, seen: pageSet{}}
		err = v.run(cursor)
		d.readers.give(s)
		if err != nil {
			return nil, 0, fmt.Errorf("verifying %s: %w", d.o.Dir, err)
		}
		d.pass.account(&v, len(cursor) == 0)
		if !d.note(s, v.found...) {
			continue
		}
		if v.rescue && !d.o.ReadOnly {
			err = d.rescue(s, v.found[0].Cause)
		}
		return v.next, v.readBytes, err
	}
}

// rescue rebuilds the database, unless that has happened since s. No commit needs it yet, so without room it does nothing.
func (d *Device) rescue(s *state, cause string) error {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	if d.Err() != nil || d.writeFailed || d.readers.current.Load().pages.file != s.pages.file {
		return d.Err()
	}
	if availBytes(d.o.Dir) < d.o.Reserve+d.dbBytes.Load() {
		d.o.Log.Error("no room to rebuild the damaged database: make room on that disk", "dir", d.o.Dir, "cause", cause)
		return nil
	}
	if err := d.rebuildLocked(errors.New(cause)); err != nil {
		return err
	}
	d.measure()
	return nil
}

// verification is one call of Verify.
type verification struct {
	d     *Device
	state *state
	disk  *pager

	next      []byte
	readBytes int64
	seen      pageSet
	found     damages
	// rescue says that a rebuild would save something: the damage is not in the tables, or not in the host's cache.
	rescue bool
}

func (v *verification) run(cursor []byte) error {
	s := v.state
	v.disk = s.pages.unmapped()
	file := s.pages.file.(*os.File)
	if v.d.o.ReadOnly && len(cursor) == 0 {
		_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) // Nothing has written since, and cached reads are much faster.
	} else if !v.d.o.ReadOnly {
		if f, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", file.Fd()), os.O_RDONLY|unix.O_DIRECT, 0); err == nil {
			defer f.Close()
			v.disk.file = uncached{f, file}
		}
	}
	if len(cursor) == 0 {
		if err := v.root(); err != nil {
			return err
		}
	}
	first, from, _ := bytes.Cut(cursor, []byte{0})
	for name := range s.catalog.all() {
		if c := bytes.Compare(name, first); c < 0 {
			continue
		} else if c > 0 {
			from = nil
		}
		if err := v.bucket(string(name), from); err != nil || v.next != nil {
			return err
		}
	}
	return nil
}

// root checks the pages above the buckets. Those of a device that only reads were checked when it was opened.
func (v *verification) root() error {
	s := v.state
	_, v.seen, _ = readCatalog(v.disk, s.meta.root)
	v.seen.add(s.meta.freelist, uint64(len(s.freePages)/pageBytes))
	v.readBytes += 3*pageBytes + int64(len(s.freePages))
	if v.d.o.ReadOnly {
		return nil
	}
	v.d.writeMu.Lock() // Commits overwrite the meta pages.
	defer v.d.writeMu.Unlock()
	current := v.d.readers.current.Load()
	if v.d.Err() != nil || v.d.writeFailed || current.pages.file != s.pages.file {
		return v.d.Err()
	}
	disk := pager{file: v.disk.file, count: current.pages.count}
	err := current.checkRoot(&disk)
	if err == nil {
		var free page
		if free, _, err = disk.readFreelist(current.meta); isFlaw(err) || err == nil && !bytes.Equal(free, current.freePages) {
			err = flaw("the list of free pages of " + dbName + " is damaged")
		}
	}
	if isFlaw(err) {
		v.found, v.rescue = append(v.found, store.Damage{Cause: err.Error()}), true
		return nil
	}
	if err != nil {
		return err
	}
	metas, err := readMetas(&disk)
	if err == nil && len(metas.valid) < 2 {
		logDamage(v.d.o, damages{{Cause: "the older meta page of " + dbName + " is damaged; it is written anew"}})
		if err = v.d.repeatLocked(); err != nil {
			v.d.stop(err)
		}
	}
	return err
}

// bucket reads a bucket from a key on, and sets next if it has read enough before the end.
func (v *verification) bucket(name string, from []byte) error {
	t := v.state.bucket(name)
	var found damages
	w := walker{damaged: func(d store.Damage, _ *guess) { found = append(found, d) }}
	var end []byte
	w.record = func(key, _ []byte) bool {
		if v.readBytes+w.readBytes >= verifyStepBytes && bytes.Compare(key, from) > 0 {
			end = key
		}
		return end == nil
	}
	t.pages = v.disk
	if err := w.walk(t, from); err != nil {
		return err
	}
	v.readBytes += w.readBytes
	v.seen.addAll(w.seen)
	v.found = append(v.found, found...)
	if end != nil {
		v.next = append(after([]byte(name)), end...)
	}
	if len(w.conflicts) > 0 { // A commit could overwrite the page.
		v.found, v.rescue = append(v.found, store.Damage{Cause: fmt.Sprintf("page %d of %s %v", w.conflicts[0], dbName, flawFree)}), true
	}
	if len(found) == 0 || v.d.o.ReadOnly {
		return nil
	}
	cached := 0
	w = walker{record: func(key, _ []byte) bool { return below(key, end) }, damaged: func(store.Damage, *guess) { cached++ }}
	err := w.walk(v.state.bucket(name), from)
	v.rescue = v.rescue || cached < len(found) || !strings.HasPrefix(name, bucketOf(""))
	return err
}

// account adds a call to the pass. At the end of a pass over one state, every page must have been seen or be free.
func (p *pass) account(v *verification, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := v.state
	if first {
		p.state, p.seen = s, pageSet{}
	}
	if p.state != s || len(v.found) > 0 || s.pages.free == nil {
		p.state, p.seen = nil, nil
		return
	}
	p.seen.addAll(v.seen)
	if v.next != nil {
		return
	}
	for id := uint64(2); id < s.pages.count; id++ {
		if !p.seen.has(id) && !s.pages.free.has(id) {
			v.found = append(v.found, store.Damage{Cause: fmt.Sprintf("page %d of %s is neither in use nor free", id, dbName)})
			break
		}
	}
	p.state, p.seen = nil, nil
}

// uncached reads a file past the host's page cache, where the file system allows that.
type uncached struct{ direct, cached io.ReaderAt }

func (u uncached) ReadAt(b []byte, off int64) (int, error) {
	room := make([]byte, len(b)+pageBytes)
	aligned := room[-uintptr(unsafe.Pointer(&room[0]))%pageBytes:][:len(b)]
	n, err := u.direct.ReadAt(aligned, off)
	if errors.Is(err, unix.EINVAL) {
		return u.cached.ReadAt(b, off)
	}
	return copy(b, aligned[:n]), err
}
