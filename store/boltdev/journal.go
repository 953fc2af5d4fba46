package boltdev

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/strakefs/strake/internal/base/spill"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/internal/boltfile"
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
	// pieceBytes lets two pieces fill a page, with their checksums. A longer value would need free pages in a row.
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

// decodeChanges takes the segment of commit n apart, as far as it can, and returns the rest. The changes share its memory.
func decodeChanges(b []byte, n store.Transno) (changes backlog, rest []byte) {
	var last []byte
	for len(b) >= changeFixed {
		c, size, kind := change(b), int(binary.BigEndian.Uint32(b[8:])), store.Kind(b[14])
		if size > len(b) || size < c.keyEnd() || c.transno() != n || kind != store.Put && kind != store.Delete || bytes.Compare(last, c.key()) >= 0 {
			break
		}
		changes, b, last = append(changes, c[:size:size]), b[size:], c.key()
	}
	return changes, b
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

func journalOf(table string) string { return "j/" + table }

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

// store removes the oldest segments, as far as nothing of them waits, and writes the segment of commit n unless that is nil.
func (j *journal) store(w *writer, table string, n store.Transno, records []byte) error {
	g, err := (*guard)(nil), error(nil)
	if t := w.before.bucket(journalOf(table)); t.Header != nil || records != nil {
		if g, err = w.open(t, ""); err != nil {
			return err
		}
	}
	if records != nil {
		g.FillPercent = 1
	}
	for ; len(j.segments) > 0 && j.segments[0].waiting == 0; j.segments = j.segments[1:] {
		s := j.segments[0]
		for offset := 0; s.n != n && offset < s.bytes; offset += pieceBytes {
			if err := g.set(pieceKey(s.n, offset), nil); err != nil {
				return err
			}
		}
		j.bytes -= s.bytes
	}
	for offset := 0; err == nil && offset < len(records); offset += pieceBytes {
		err = g.set(pieceKey(n, offset), records[offset:min(offset+pieceBytes, len(records))])
	}
	return err
}

// journalMemory holds a journal that has been read, and the backlog that points into it.
type journalMemory struct {
	pieces  spill.Array[byte]
	changes spill.Array[change]
}

// spilledJournals keeps the journals of a read-only device in temporary files. They would be most of the memory of a check.
type spilledJournals struct{ all []*journalMemory }

// newMemory returns the memory for one journal, which is in the heap if s is nil.
func (s *spilledJournals) newMemory() *journalMemory {
	m := new(journalMemory)
	if s != nil {
		m.pieces.Spills, m.changes.Spills = true, true
		s.all = append(s.all, m)
	}
	return m
}

// close frees the files. Precondition: no reader is left.
func (s *spilledJournals) close() {
	if s == nil {
		return
	}
	for _, m := range s.all {
		m.changes.Close()
		m.pieces.Close()
	}
}

// run is pieces of one segment that follow each other.
type run struct {
	n        store.Transno
	offset   int
	length   int
	bytes    []byte
	afterGap bool // damage lies between this run and the one before
}

// readRuns reads a journal into pieces. The last run has no pieces. cause is empty unless the walk has met damage.
//
// A piece with one flipped bit is corrected, since it then passes its checksum: its loss would put a large part of the table in doubt.
func readRuns(t *boltfile.Tree, pieces *spill.Array[byte]) (runs []run, cause string, err error) {
	gap := false
	add := func(key, value []byte) bool {
		if len(key) != 16 {
			gap = true
			return true
		}
		n, offset := store.Transno(binary.BigEndian.Uint64(key)), int(binary.BigEndian.Uint64(key[8:]))
		if i := len(runs) - 1; i < 0 || runs[i].n != n || runs[i].offset+runs[i].length != offset {
			runs = append(runs, run{n: n, offset: offset, afterGap: gap})
		}
		pieces.Append(value...)
		runs[len(runs)-1].length += len(value)
		gap = false
		return true
	}
	w := boltfile.Walker{Record: add, Damaged: func(d store.Damage, g *boltfile.Guess) {
		if cause = d.Cause; g != nil && g.OneBit {
			add(g.Key, g.Value)
		} else {
			gap = true
		}
	}}
	err = w.Walk(t, nil)
	rest := pieces.Items
	for i := range runs {
		n := runs[i].length
		runs[i].bytes, rest = rest[:n:n], rest[n:]
	}
	return append(runs, run{n: math.MaxUint64, afterGap: gap}), cause, err
}

// decode returns the whole changes of a run, and whether it ends within one.
func (r *run) decode() (changes backlog, cut bool) {
	b := r.bytes
	for r.offset != 0 && len(b) > 0 { // It may begin within a change.
		if changes, _ = decodeChanges(b, r.n); len(changes) > 0 {
			break
		}
		b = b[1:]
	}
	changes, b = decodeChanges(b, r.n)
	return changes, len(b) > 0
}

// loadJournal makes the backlog of a table's journal. Changes that were swept before wait again, which does no harm.
//
// If pieces are lost, cause says why, and stale has the keys that their changes may have had. All that is older is void there.
func (t *table) loadJournal(journal *boltfile.Tree, memory *journalMemory) (cause string, err error) {
	runs, cause, err := readRuns(journal, &memory.pieces)
	if err != nil {
		return "", err
	}
	loaded := &memory.changes
	lose := func(from, to []byte, n store.Transno) {
		cause = cmp.Or(cause, "a piece is missing from the journal of table "+t.table)
		d := store.Damage{Table: t.table, From: from, To: to, Cause: cause}
		t.stale = t.stale.merged(d)
		loaded.Items = slices.DeleteFunc(loaded.Items, func(c change) bool { return c.transno() < n && d.Covers(c.key()) })
	}
	var from []byte // behind the segment's last change so far
	for i, r := range runs {
		changes, cut := r.decode()
		if goesOn := i > 0 && runs[i-1].n == r.n; goesOn && len(changes) > 0 {
			lose(from, changes[0].key(), r.n)
		} else if goesOn {
			lose(from, nil, r.n)
		} else if from = nil; r.afterGap || r.offset != 0 { // Whole segments may be gone.
			lose(nil, nil, r.n)
		}
		loaded.Append(changes...)
		if len(changes) > 0 {
			from = boltfile.After(changes[len(changes)-1].key())
			t.open(r.n, len(changes), len(r.bytes))
		}
		if cut && runs[i+1].n != r.n {
			lose(from, nil, r.n)
		}
	}
	all := loaded.Items
	t.backlog = all[:0]
	slices.SortFunc(all, func(a, b change) int {
		return cmp.Or(bytes.Compare(a.key(), b.key()), cmp.Compare(a.transno(), b.transno()))
	})
	for i, c := range all {
		if i+1 == len(all) || !bytes.Equal(c.key(), all[i+1].key()) {
			t.backlog = append(t.backlog, c)
		} else if cause == "" { // Else a rebuild follows, which drops the journal.
			t.release(c)
		}
	}
	return cause, nil
}
