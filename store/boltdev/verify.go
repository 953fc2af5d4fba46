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
	"github.com/strakefs/strake/store/internal/boltfile"
	"golang.org/x/sys/unix"
)

var _ store.Verifier = (*Device)(nil)

// verifyStepBytes is about what one call of Verify reads.
const verifyStepBytes = 2 << 20

// pass is the pages that the calls of Verify have seen, as long as they have all read one state and found no damage.
type pass struct {
	mu    sync.Mutex
	state *state           // guarded by mu
	seen  boltfile.PageSet // guarded by mu
}

// VerifyBytes implements store.Verifier.
func (d *Device) VerifyBytes() int64 {
	s := d.readers.current.Load()
	return int64(s.meta.Pages)*pageBytes - int64(len(s.pages.Free)/8)*pageBytes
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
		v := verification{d: d, state: s, seen: boltfile.PageSet{}}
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

// rescue rebuilds the database, unless that has happened since s. No commit needs it yet, so without room it does
// nothing.
func (d *Device) rescue(s *state, cause string) error {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	if d.Err() != nil || d.writeFailed || d.readers.current.Load().pages.File != s.pages.File {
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
	disk  *boltfile.Pager

	next      []byte
	readBytes int64
	seen      boltfile.PageSet
	found     damages
	// rescue says that a rebuild would save something: the damage is not in the tables, or not in the host's cache.
	rescue bool
}

func (v *verification) run(cursor []byte) error {
	s := v.state
	v.disk = s.pages.Unmapped()
	file := s.pages.File.(*os.File)
	if v.d.o.ReadOnly && len(cursor) == 0 {
		// Nothing has written since, and cached reads are much faster.
		_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
	} else if !v.d.o.ReadOnly {
		if f, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", file.Fd()), os.O_RDONLY|unix.O_DIRECT, 0); err == nil {
			defer f.Close()
			v.disk.File = uncached{f, file}
		}
	}
	if len(cursor) == 0 {
		if err := v.root(); err != nil {
			return err
		}
	}
	first, from, _ := bytes.Cut(cursor, []byte{0})
	for name := range s.catalog.All() {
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
	_, v.seen, _ = boltfile.ReadCatalog(v.disk, s.meta.Root)
	v.seen.Add(s.meta.Freelist, uint64(len(s.freePages)/pageBytes))
	v.readBytes += 3*pageBytes + int64(len(s.freePages))
	if v.d.o.ReadOnly {
		return nil
	}
	v.d.writeMu.Lock() // Commits overwrite the meta pages.
	defer v.d.writeMu.Unlock()
	current := v.d.readers.current.Load()
	if v.d.Err() != nil || v.d.writeFailed || current.pages.File != s.pages.File {
		return v.d.Err()
	}
	disk := boltfile.Pager{File: v.disk.File, Count: current.pages.Count}
	err := current.checkRoot(&disk)
	if err == nil {
		var free boltfile.Page
		free, _, err = disk.ReadFreelist(current.meta)
		differs := err == nil && !bytes.Equal(free, current.freePages)
		if boltfile.IsFlaw(err) || differs {
			err = boltfile.Flaw("the list of free pages of " + dbName + " is damaged")
		}
	}
	if boltfile.IsFlaw(err) {
		v.found = append(v.found, store.Damage{Cause: err.Error()})
		v.rescue = true
		return nil
	}
	if err != nil {
		return err
	}
	metas, err := boltfile.ReadMetas(&disk)
	if err == nil && len(metas.Valid) < 2 {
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
	w := boltfile.Walker{Damaged: func(d store.Damage, _ *boltfile.Guess) { found = append(found, d) }}
	var end []byte
	w.Record = func(key, _ []byte) bool {
		if v.readBytes+w.ReadBytes >= verifyStepBytes && bytes.Compare(key, from) > 0 {
			end = key
		}
		return end == nil
	}
	t.Pages = v.disk
	if err := w.Walk(t, from); err != nil {
		return err
	}
	v.readBytes += w.ReadBytes
	v.seen.AddAll(w.Seen)
	v.found = append(v.found, found...)
	if end != nil {
		v.next = append(boltfile.After([]byte(name)), end...)
	}
	if len(w.Conflicts) > 0 { // A commit could overwrite the page.
		v.found = append(v.found, store.Damage{
			Cause: fmt.Sprintf("page %d of %s %v", w.Conflicts[0], dbName, boltfile.FlawFree),
		})
		v.rescue = true
	}
	if len(found) == 0 || v.d.o.ReadOnly {
		return nil
	}
	cached := 0
	w = boltfile.Walker{
		Record:  func(key, _ []byte) bool { return boltfile.Below(key, end) },
		Damaged: func(store.Damage, *boltfile.Guess) { cached++ },
	}
	err := w.Walk(v.state.bucket(name), from)
	v.rescue = v.rescue || cached < len(found) || !strings.HasPrefix(name, bucketOf(""))
	return err
}

// account adds a call to the pass. At the end of a pass over one state, every page must have been seen or be free.
func (p *pass) account(v *verification, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := v.state
	if first {
		p.state = s
		p.seen = boltfile.PageSet{}
	}
	if p.state != s || len(v.found) > 0 || s.pages.Free == nil {
		p.state = nil
		p.seen = nil
		return
	}
	p.seen.AddAll(v.seen)
	if v.next != nil {
		return
	}
	for id := uint64(2); id < s.pages.Count; id++ {
		if !p.seen.Has(id) && !s.pages.Free.Has(id) {
			v.found = append(v.found, store.Damage{Cause: fmt.Sprintf("page %d of %s is neither in use nor free", id, dbName)})
			break
		}
	}
	p.state = nil
	p.seen = nil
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
