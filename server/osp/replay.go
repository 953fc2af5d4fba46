package osp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
)

// Replay takes exactly the objects of the layout that a replay was given then, and adds their ids to tx: they are used from now on. The error, of kind
// Protocol, is of objects that another metadata target gives out, or none; else it is the device's.
// Precondition: RecoveryEnded was not called yet.
func (s *Set) Replay(tx *store.Tx, e *env.Env, l *layout.Layout) error {
	bad := false
	each(l, func(st layout.Stripe) { bad = bad || st.Object.Group != s.o.Group || st.Object.ID == 0 })
	if err := l.Check(); err != nil || bad {
		return status.Errorf(status.Protocol, "osp: a replay of a layout with objects of other groups, or none")
	}
	var err error
	each(l, func(st layout.Stripe) {
		if err != nil {
			return
		}
		var top uint64
		if top, err = s.used(e, st); err == nil {
			s.passOver(tx, e, st, top)
			addUsed(tx, e, s.o.Tables.LastUsed, st)
		}
	})
	return err
}

// used notes that a replay uses an object, and returns the highest id that was used of its OST before. OSTs are entered as the configuration comes, which no
// replay waits for: of one that is not there yet the id is kept until it is, because the transaction that has it may be published later.
func (s *Set) used(e *env.Env, st layout.Stripe) (top uint64, err error) {
	if o := s.find(st.OST); o != nil {
		return o.used(st.Object.ID), nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.find(st.OST); o != nil {
		return o.used(st.Object.ID), nil
	}
	top, ok := s.early[st.OST]
	if !ok {
		if top, err = s.lastUsed(e, st.OST); err != nil {
			return 0, err
		}
	}
	s.early[st.OST] = max(top, st.Object.ID)
	return top, nil
}

// used notes an id that a replay uses, and returns the highest id used before.
func (o *OSP) used(id uint64) (top uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	top = o.top
	o.top = max(o.top, id)
	return top
}

// Use puts into tx that an object is used which a file lists, whatever was known of it, and gives neither it nor those before it out. What is made
// ahead and passed over stays unused.
func (s *Set) Use(tx *store.Tx, e *env.Env, st layout.Stripe) error {
	o := s.find(st.OST)
	if o == nil || st.Object.Group != s.o.Group {
		return status.Errorf(status.Invalid, "osp: no %s, or objects of another metadata target", TargetName(s.o.FSName, st.OST))
	}
	o.mu.Lock()
	o.top, o.last, o.cursor = max(o.top, st.Object.ID), max(o.last, st.Object.ID), max(o.cursor, st.Object.ID+1)
	o.freed = slices.DeleteFunc(o.freed, func(id uint64) bool { return id == st.Object.ID })
	o.mu.Unlock()
	addUsed(tx, e, s.o.Tables.LastUsed, st)
	return nil
}

// lastUsed reads the highest object id of an OST that a published transaction uses, 0 for none.
func (s *Set) lastUsed(e *env.Env, index layout.OSTIndex) (uint64, error) {
	v, err := s.o.Device.Get(e, s.o.Tables.LastUsed, binary.BigEndian.AppendUint32(nil, uint32(index)))
	switch {
	case errors.Is(err, store.ErrNotFound):
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("last used object id: %w", err)
	case len(v) != 8:
		return 0, fmt.Errorf("last used object id of %d bytes", len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}

// passedMax bounds the ids that one replay may pass over and keep: more than an OST makes ahead.
const passedMax = 32768

// passOver puts into tx what follows from a replay's use of the object of st, when ids up to top were used before. Ids that are passed over belong to creates
// that may not come any more, of clients that are lost: each is kept as an orphan, until a replay comes for it all the same.
// RecoveryEnded reads what is left, and those without data are then destroyed.
func (s *Set) passOver(tx *store.Tx, e *env.Env, st layout.Stripe, top uint64) {
	id, table := st.Object.ID, s.o.Tables.Kept
	switch {
	case s.keeps():
	case id <= top:
		tx.Delete(table, keptKey(Kept{OST: st.OST, First: id}))
		tx.Delete(s.o.Tables.Destroy, putLogKey(e.Alloc(logKeySize), st.OST, st.Object)) // An older MDT may have begun this recovery.
	case id-top-1 <= passedMax:
		for passed := top + 1; passed < id; passed++ {
			r := Kept{OST: st.OST, First: passed, Last: passed}
			tx.Put(table, keptKey(r), keptValue(r))
		}
	}
}
