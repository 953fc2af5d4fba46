package ledger

import (
	"iter"
	"sync/atomic"
	"unsafe"
)

// Slot is the place of a record in its table. 0 is none.
type Slot uint32

// Table has records of one kind. The zero value records nothing, for a mount without a ledger.
type Table[R Node | Handle] struct {
	records []R
	// end is the highest slot that has ever been used.
	end  *Slot
	full *atomic.Bool
	free []Slot
}

func (t *Table[R]) open(records []R, end *Slot, full *atomic.Bool) {
	t.records = records
	t.end = end
	t.full = full
	for slot := *end; slot > 0; slot-- {
		if !t.inUse(slot) {
			t.free = append(t.free, slot)
		}
	}
}

func (t *Table[R]) inUse(slot Slot) bool { return *(*uint64)(unsafe.Pointer(&t.records[slot])) != 0 }

// Take returns a free slot, or 0 if the table has none.
func (t *Table[R]) Take() (slot Slot) {
	switch last := len(t.free) - 1; {
	case last >= 0:
		slot = t.free[last]
		t.free = t.free[:last]
	case t.records == nil:
	case int(*t.end) == len(t.records)-1:
		t.full.Store(true)
	default:
		*t.end++
		slot = *t.end
	}
	return slot
}

// At is the record in a slot, or nil for slot 0 and for one that has never been taken.
func (t *Table[R]) At(slot Slot) *R {
	if slot == 0 || t.records == nil || slot > *t.end {
		return nil
	}
	return &t.records[slot]
}

// Free gives a slot back, unless it is 0.
func (t *Table[R]) Free(slot Slot) {
	if record := t.At(slot); record != nil {
		*record = *new(R)
		t.free = append(t.free, slot)
	}
}

// All yields the records in use.
func (t *Table[R]) All() iter.Seq2[Slot, *R] {
	return func(yield func(Slot, *R) bool) {
		for slot := Slot(1); t.At(slot) != nil; slot++ {
			if t.inUse(slot) && !yield(slot, &t.records[slot]) {
				return
			}
		}
	}
}
