package incarnation

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/store"
)

// Position is a point in a target's history. The zero Position is part of every history.
type Position struct {
	Incarnation uint64
	Committed   uint64
}

// FromWire takes a position from a message, which may be nil.
func FromWire(p *wirepb.Position) Position {
	return Position{Incarnation: p.GetIncarnation(), Committed: p.GetCommitted()}
}

// Wire returns the position as a message, nil for the zero one.
func (p Position) Wire() *wirepb.Position {
	if p.IsZero() {
		return nil
	}
	return &wirepb.Position{Incarnation: p.Incarnation, Committed: p.Committed}
}

// IsZero reports whether p names no incarnation.
func (p Position) IsZero() bool { return p.Incarnation == 0 }

// History is what a data directory has been through. Its records, with big-endian numbers:
//
//	"incarnation" number (8)   the last transno that the incarnation has committed (8)
//	"floor"                    Floor (8)
type History struct {
	// Ends has the last committed transno of each incarnation.
	Ends map[uint64]uint64
	// Floor is a transno below which all positions count as contained: they predate the history, or their loss has been dealt with.
	Floor uint64
	// Damaged says that records of the history's table cannot be read.
	Damaged bool
}

const (
	positionPrefix = "incarnation"
	floorKey       = "floor"
)

// Load reads the history in a table, and passes the table's other records to other.
func Load(kv store.KV, table store.Table, other func(key, value []byte)) (History, error) {
	h := History{Ends: map[uint64]uint64{}}
	readable := func(key, value []byte) bool {
		p, ok := Decode(key, value)
		switch {
		case !ok:
			other(key, value)
		case p.IsZero():
			h.Floor = p.Committed
		default:
			h.Ends[p.Incarnation] = p.Committed
		}
		return true
	}
	damaged := func(*store.Damage) bool {
		h.Damaged = true
		return true
	}
	err := store.ScanReadable(kv, env.New(), store.Range{Table: table}, readable, damaged)
	return h, err
}

// Decode reads a record of a history. The floor is a position without an incarnation.
func Decode(key, value []byte) (p Position, ok bool) {
	if len(value) != 8 {
		return p, false
	}
	p.Committed = binary.BigEndian.Uint64(value)
	if number, found := bytes.CutPrefix(key, []byte(positionPrefix)); found && len(number) == 8 {
		p.Incarnation = binary.BigEndian.Uint64(number)
		return p, true
	}
	return p, string(key) == floorKey
}

// PutPosition adds to tx that an incarnation has come as far as p.
func PutPosition(tx *store.Tx, table store.Table, p Position) {
	key := binary.BigEndian.AppendUint64([]byte(positionPrefix), p.Incarnation)
	tx.Put(table, key, binary.BigEndian.AppendUint64(nil, p.Committed))
}

// PutFloor adds History.Floor to tx.
func PutFloor(tx *store.Tx, table store.Table, floor uint64) {
	tx.Put(table, []byte(floorKey), binary.BigEndian.AppendUint64(nil, floor))
}

// Contains reports whether the directory has all that was committed at p.
func (h History) Contains(p Position) bool {
	if p.IsZero() || p.Committed < h.Floor {
		return true
	}
	end, known := h.Ends[p.Incarnation]
	return known && p.Committed <= end
}

// Last returns the position with the highest transno.
func (h History) Last() (last Position) {
	for incarnation, end := range h.Ends {
		if end >= last.Committed {
			last = Position{Incarnation: incarnation, Committed: end}
		}
	}
	return last
}

// wireEnds bounds the incarnations of Wire. A current directory needs those since its last admission.
const wireEnds = 256

// Wire returns the floor and the latest ends. It is empty if the history cannot tell whether it contains a position.
func (h History) Wire() (list []*wirepb.Position) {
	if h.Damaged || len(h.Ends) == 0 {
		return nil
	}
	for incarnation, end := range h.Ends {
		list = append(list, Position{Incarnation: incarnation, Committed: end}.Wire())
	}
	slices.SortFunc(list, func(a, b *wirepb.Position) int { return cmp.Compare(b.Committed, a.Committed) })
	return append(list[:min(len(list), wireEnds)], &wirepb.Position{Committed: h.Floor})
}

// HistoryFromWire reads what Wire has returned.
func HistoryFromWire(list []*wirepb.Position) History {
	h := History{Ends: map[uint64]uint64{}}
	for _, p := range list {
		if p.GetIncarnation() == 0 {
			h.Floor = p.GetCommitted()
		} else {
			h.Ends[p.Incarnation] = p.Committed
		}
	}
	return h
}
