package boltdev

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
	"golang.org/x/sys/unix"
)

// The file meta.copy has a second copy of what the database cannot do without, and what bbolt has no checksum for. It
// has up to three parts, each framed by its crc32c (4) and its length (4). Numbers are big-endian.
//
// At 0 is the identity, as JSON. It is on disk before a start gives its first transno.
//
// At 4096 is the last commit. It is written when that commit is on disk, before anybody is told, and is not flushed:
// after a loss of power it may be older or torn, but it is never ahead of the database.
//
//	 0  8  the meta page's root page
//	 8  8  its list of free pages
//	16  8  its page count
//	24  8  its transaction
//	32  8  the committed transno
//	40  8  when the transno before was committed, Unix ns
//	48  4  crc32c of the pages of the list of free pages
//	52  1  1 if the device was closed then, and this was flushed
//	53     the catalog
//
// A Close adds the pages of the list of free pages, if they fit into copyMaxBytes. Without that list, the leaves below
// a damaged branch page cannot be told from their older versions.
const (
	lastCommitOffset = 4096
	lastCommitFixed  = 53
	frameBytes       = 8
	copyMaxBytes     = 16 << 20
)

type identity struct {
	Format uint64 `json:"format"`
	Summed bool   `json:"checksums"`
	Starts uint64 `json:"starts"`
	Label  Label  `json:"label"`
}

func (id *identity) write(f *os.File) error {
	text, err := json.Marshal(id)
	if err != nil {
		return err
	}
	if frameBytes+len(text) > lastCommitOffset {
		return fmt.Errorf("a label of %d bytes", len(text))
	}
	_, err = f.WriteAt(framed(append(make([]byte, frameBytes), text...)), 0)
	return err
}

type lastCommit struct {
	meta      boltfile.Meta
	committed store.Transno
	before    time.Time
	freeSum   uint32
	closed    bool
	catalog   boltfile.Catalog
	freePages boltfile.Page // nil if the file does not have them
}

// copied is what was read from meta.copy. A part is nil if it is missing or damaged.
type copied struct {
	exists   bool
	identity *identity
	last     *lastCommit
}

// readCopy reads meta.copy, which need not exist.
func readCopy(dir *dataDir) (copied, error) {
	f, err := dir.openNoFollow(copyName, os.O_RDONLY|unix.O_NONBLOCK)
	if errors.Is(err, os.ErrNotExist) {
		return copied{}, nil
	}
	if err != nil {
		return copied{}, err
	}
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, copyMaxBytes)) // What cannot be read fails its checksum.
	return decodeCopy(b), nil
}

func decodeCopy(b []byte) copied {
	c, be := copied{exists: true}, binary.BigEndian
	if id := new(identity); json.Unmarshal(unframe(b), id) == nil {
		c.identity = id
	}
	rest := b[min(len(b), lastCommitOffset):]
	if b = unframe(rest); len(b) >= lastCommitFixed {
		c.last = &lastCommit{
			meta: boltfile.Meta{
				PageSize: pageBytes, Root: be.Uint64(b), Freelist: be.Uint64(b[8:]), Pages: be.Uint64(b[16:]),
				TxID: be.Uint64(b[24:]),
			},
			committed: store.Transno(be.Uint64(b[32:])), before: time.Unix(0, int64(be.Uint64(b[40:]))),
			freeSum: be.Uint32(b[48:]), closed: b[52] == 1, catalog: b[lastCommitFixed:],
		}
		if free := unframe(rest[frameBytes+len(b):]); len(free) >= pageBytes && boltfile.Checksum(free) == c.last.freeSum {
			c.last.freePages = free
		}
	}
	return c
}

// unframe returns a part's content, or nil if it is damaged.
func unframe(b []byte) []byte {
	if len(b) < frameBytes {
		return nil
	}
	end := frameBytes + int(binary.BigEndian.Uint32(b[4:]))
	if end > len(b) || boltfile.Checksum(b[4:end]) != binary.BigEndian.Uint32(b) {
		return nil
	}
	return b[frameBytes:end]
}

// framed fills in the frame that b begins with.
func framed(b []byte) []byte {
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-frameBytes))
	binary.BigEndian.PutUint32(b, boltfile.Checksum(b[4:]))
	return b
}

// metaCopy writes meta.copy. guarded by Device.writeMu
type metaCopy struct {
	o    Options
	file *os.File // nil before the first save, and while there is no room
	// committed is the highest transno that the database is known to have had. at is when it got that, and before when
	// it got the one before.
	committed  store.Transno
	at, before time.Time
	buf        []byte
}

func (c *metaCopy) writeLast(s *state, closed bool) error {
	if s.committed > c.committed {
		c.committed = s.committed
		c.before = c.at
		c.at = time.Now()
	}
	b := append(c.buf[:0], make([]byte, frameBytes)...)
	for _, n := range [...]uint64{s.meta.Root, s.meta.Freelist, s.meta.Pages, s.meta.TxID, uint64(c.committed), uint64(c.before.UnixNano())} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = append(binary.BigEndian.AppendUint32(b, boltfile.Checksum(s.freePages)), 0)
	if closed {
		b[len(b)-1] = 1
	}
	c.buf = framed(append(b, s.catalog...))
	_, err := c.file.WriteAt(c.buf, lastCommitOffset)
	return err
}

// noteCommit writes the last commit. If that fails, the file is as after a loss of power.
func (c *metaCopy) noteCommit(s *state) {
	if s.rolledBack != nil { // The database itself now tells what it has lost.
		c.committed = min(c.committed, s.committed)
	}
	if c.file != nil {
		_ = c.writeLast(s, false)
	}
}

// save writes and flushes all parts. If that fails it removes the file, which could else be taken for current; the
// device works without it.
func (c *metaCopy) save(s *state, closed bool) error {
	err := c.write(s, closed)
	if err == nil {
		return nil
	}
	c.close()
	if gone := c.o.dir.Remove(copyName); gone != nil && !errors.Is(gone, os.ErrNotExist) {
		return fmt.Errorf("%s: %w", copyName, err)
	}
	c.o.Log.Warn("cannot write "+copyName+": until that works, the label has no second copy", "dir", c.o.Dir, "err", err)
	return c.o.dir.sync()
}

func (c *metaCopy) write(s *state, closed bool) (err error) {
	if c.file == nil {
		if c.file, err = c.o.dir.openNoFollow(copyName, os.O_RDWR|os.O_CREATE); err != nil {
			return err
		}
		if err := errors.Join(giveToOwner(c.o.dir, copyName), c.o.dir.sync()); err != nil {
			return err
		}
	}
	id := identity{Format: s.format, Summed: s.summed, Starts: s.starts, Label: s.label}
	if err := id.write(c.file); err != nil {
		return err
	}
	if err := c.writeLast(s, closed); err != nil {
		return err
	}
	if at := lastCommitOffset + len(c.buf); closed && at+frameBytes+len(s.freePages) <= copyMaxBytes {
		// On a full disk the other parts do without.
		_, _ = c.file.WriteAt(framed(append(make([]byte, frameBytes), s.freePages...)), int64(at))
	}
	return c.file.Sync()
}

func (c *metaCopy) close() {
	if c.file != nil {
		_ = c.file.Close() // What matters has been flushed.
		c.file = nil
	}
}
