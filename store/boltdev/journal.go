package boltdev

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/strakefs/strake/store"
	bolt "go.etcd.io/bbolt"
)

// change is a put or a delete as a journal has it, since format 3. Big-endian:
//
//	 0  8  transno of its commit
//	 8  4  length of the whole
//	12  2  length of the key
//	14  1  1: put, 2: delete
//	15     key, then value
//
// A segment is the changes of one commit, in key order. It is cut into pieces of pieceBytes, whose keys in the bucket "j/<table>" are the
// transno (8) and the piece's offset (8).
type change []byte

const (
	changeFixed = 15
	// pieceBytes lets two pieces fill a page. A longer value would need free pages in a row.
	pieceBytes = 2000
)

func (c change) transno() store.Transno { return store.Transno(binary.BigEndian.Uint64(c)) }
func (c change) keyEnd() int            { return changeFixed + int(binary.BigEndian.Uint16(c[12:])) }
func (c change) key() []byte            { return c[changeFixed:c.keyEnd()] }

// value is nil for a delete, and only then.
func (c change) value() []byte {
	if store.Kind(c[14]) == store.Delete {
		return nil
	}
	return c[c.keyEnd():]
}

// encodeChanges makes the segment of a table's layer. The changes share its memory.
func encodeChanges(l *tableLayer, n store.Transno) ([]byte, backlog) {
	size := 0
	for e := l.seek(nil); e != nil; e = e.next[0].Load() {
		size += changeFixed + len(e.key) + len(e.ver.Load().value)
	}
	be, b, changes := binary.BigEndian, make([]byte, 0, size), make(backlog, 0, l.count.Load())
	for e := l.seek(nil); e != nil; e = e.next[0].Load() {
		v, start := e.ver.Load(), len(b)
		if v.kind == store.Delta {
			panic(fmt.Sprintf("boltdev: a delta for key %x of a scattered table", e.key))
		}
		b = be.AppendUint32(be.AppendUint64(b, uint64(n)), uint32(changeFixed+len(e.key)+len(v.value)))
		b = append(be.AppendUint16(b, uint16(len(e.key))), byte(v.kind))
		b = append(append(b, e.key...), v.value...)
		changes = append(changes, b[start:len(b):len(b)])
	}
	return b, changes
}

// decodeChanges takes the segment of commit n apart. The changes share its memory. Its error wraps ErrCorrupt.
func decodeChanges(b []byte, n store.Transno) (changes backlog, err error) {
	var last []byte
	for len(b) >= changeFixed {
		c, size, kind := change(b), int(binary.BigEndian.Uint32(b[8:])), store.Kind(b[14])
		if size > len(b) || size < c.keyEnd() || c.transno() != n || kind != store.Put && kind != store.Delete || bytes.Compare(last, c.key()) >= 0 {
			break
		}
		changes, b, last = append(changes, c[:size:size]), b[size:], c.key()
	}
	if len(b) > 0 || len(changes) == 0 {
		return nil, fmt.Errorf("%w: change %d of commit %#x", ErrCorrupt, len(changes), uint64(n))
	}
	return changes, nil
}

// journal knows which segments of a table are still needed.
type journal struct {
	segments []segment // oldest first
	bytes    int
}

type segment struct {
	n       store.Transno
	waiting int // its changes that are in the backlog
	bytes   int
}

func journalOf(table string) []byte { return append([]byte("j/"), table...) }

// open enters the newest segment.
func (j *journal) open(n store.Transno, changes, size int) {
	j.segments = append(j.segments, segment{n, changes, size})
	j.bytes += size
}

// release notes that a change has left the backlog.
func (j *journal) release(c change) {
	i, ok := slices.BinarySearchFunc(j.segments, c.transno(), func(s segment, n store.Transno) int { return cmp.Compare(s.n, n) })
	if !ok || j.segments[i].waiting == 0 {
		panic(fmt.Sprintf("boltdev: no change of commit %#x waits", uint64(c.transno())))
	}
	j.segments[i].waiting--
}

func pieceKey(n store.Transno, offset int) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), uint64(n)), uint64(offset))
}

// trim removes the oldest segments, as far as nothing of them waits.
func (j *journal) trim(tx *bolt.Tx, table string) error {
	b := tx.Bucket(journalOf(table))
	for ; len(j.segments) > 0 && j.segments[0].waiting == 0; j.segments = j.segments[1:] {
		s := j.segments[0]
		for offset := 0; b != nil && offset < s.bytes; offset += pieceBytes {
			if err := b.Delete(pieceKey(s.n, offset)); err != nil {
				return err
			}
		}
		j.bytes -= s.bytes
	}
	return nil
}

// appendJournal writes a segment.
func appendJournal(tx *bolt.Tx, table string, n store.Transno, records []byte) error {
	b, err := tx.CreateBucketIfNotExists(journalOf(table))
	for offset := 0; err == nil && offset < len(records); offset += pieceBytes {
		b.FillPercent = 1
		err = b.Put(pieceKey(n, offset), records[offset:min(offset+pieceBytes, len(records))])
	}
	return err
}

// load makes the backlog of a table's journal. Changes that were swept before wait again, which does no harm.
func (s *sweeper) load(tx *bolt.Tx, table string) error {
	b := tx.Bucket(journalOf(table))
	if b == nil {
		return nil
	}
	var all backlog
	var last store.Transno
	c := b.Cursor()
	for k, v := c.First(); k != nil; {
		n := store.Transno(binary.BigEndian.Uint64(k))
		if n <= last || n > readCommitted(tx) {
			return fmt.Errorf("%w: piece %x is out of place", ErrCorrupt, k)
		}
		var records []byte
		for last = n; bytes.Equal(k, pieceKey(n, len(records))) && len(v) <= pieceBytes; k, v = c.Next() {
			records = append(records, v...)
		}
		changes, err := decodeChanges(records, n)
		if err != nil {
			return err
		}
		s.open(n, len(changes), len(records))
		all = append(all, changes...)
	}
	slices.SortFunc(all, func(a, b change) int {
		return cmp.Or(bytes.Compare(a.key(), b.key()), cmp.Compare(a.transno(), b.transno()))
	})
	for i, c := range all {
		if i+1 < len(all) && bytes.Equal(c.key(), all[i+1].key()) {
			s.release(c)
		} else {
			s.backlog = append(s.backlog, c)
		}
	}
	return nil
}
