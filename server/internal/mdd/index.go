package mdd

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// FormatIndex is the first on-disk format with the tables of the index. A replica of an older one stops at a record of them.
const FormatIndex = 5

// ErrNoIndex says that the index is not complete, so that only the inodes can tell.
var ErrNoIndex = errors.New("mdt: the index by OST is not complete")

// Index is the tables OSTIndex and Shapes. While it is absent nothing is written to them but by Build, so a store
// whose format lacks the tables stays without them. Its methods may be called concurrently.
type Index struct {
	kv      store.KV
	tables  Tables
	publish func(*store.Tx) (store.Transno, error)

	// mu is held shared from when a transaction gets its steps for the index until it is published. So the stored state
	// changes in the same order as these fields.
	mu      sync.RWMutex
	present bool   // guarded by mu
	next    []byte // the first key of an inode that is not covered, nil for none; guarded by mu
}

// NewIndex returns an index that is absent until Load.
func NewIndex(kv store.KV, tables Tables, publish func(*store.Tx) (store.Transno, error)) *Index {
	return &Index{kv: kv, tables: tables, publish: publish}
}

// Load reads the state. One that cannot be read is removed if the format has the tables: another replica may have it whole, and would trust
// an index that this one has not kept.
func (x *Index) Load(format uint64) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	v, err := x.kv.Get(env.New(), x.tables.Shapes, []byte(record.IndexStateKey))
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err == nil {
		x.next, err = record.DecodeIndexState(v)
	}
	x.present = err == nil
	if IsDamaged(err) && format < FormatIndex {
		return nil
	}
	if IsDamaged(err) {
		err = x.discardLocked()
	}
	if err != nil {
		return fmt.Errorf("mdt: the state of the index by OST: %w", err)
	}
	return nil
}

// Complete reports whether the index covers all inodes.
func (x *Index) Complete() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.completeLocked()
}

func (x *Index) completeLocked() bool { return x.present && x.next == nil }

func (x *Index) coversLocked(f fid.FID) bool {
	var key [fid.KeySize]byte
	return x.present && (x.next == nil || bytes.Compare(f.AppendKey(key[:0]), x.next) < 0)
}

// Discard makes the index absent, and reports whether it was not.
func (x *Index) Discard() (was bool, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.present {
		return false, nil
	}
	return true, x.discardLocked()
}

func (x *Index) discardLocked() error {
	tx := x.kv.Begin(env.New())
	tx.Delete(x.tables.Shapes, []byte(record.IndexStateKey))
	x.present = false // Publish fails only on a device that has stopped.
	_, err := x.publish(tx)
	return err
}

// publishWith adds to tx what changes mean for the index, and calls publish.
func (x *Index) publishWith(tx *store.Tx, e *env.Env, changes *IndexChanges, publish func() error) error {
	if changes.discard {
		return x.publishDiscarding(tx, publish)
	}
	if len(changes.list) == 0 {
		return publish()
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, c := range changes.list {
		if x.coversLocked(c.inode) {
			changes.steps.add(tx, e, &x.tables, c)
		}
	}
	changes.reset()
	return publish()
}

func (x *Index) publishDiscarding(tx *store.Tx, publish func() error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.present {
		tx.Delete(x.tables.Shapes, []byte(record.IndexStateKey))
	}
	err := publish()
	if err == nil {
		x.present = false
	}
	return err
}

// read calls scan if the index is complete, and keeps it so meanwhile. If scan meets damage, the index is discarded and the error is ErrNoIndex.
func (x *Index) read(scan func() error) error {
	err := ErrNoIndex
	x.mu.RLock()
	if x.completeLocked() {
		err = scan()
	}
	x.mu.RUnlock()
	if IsDamaged(err) {
		_, err = x.Discard()
		return errors.Join(ErrNoIndex, err)
	}
	return err
}

// usersOf returns, in order, up to InodeScanSlice inodes that need one of the OSTs: all whose keys are in [from, next). next is nil for
// the end. ok is false if the index cannot tell.
func (x *Index) usersOf(e *env.Env, osts []layout.OSTIndex, from []byte) (users []fid.FID, next []byte, ok bool) {
	var lowest lowestFIDs
	err := x.read(func() (bad error) {
		for _, ost := range osts {
			prefix := record.AppendUserKey(nil, ost, fid.FID{})[:record.UserKeySize-fid.KeySize]
			err := x.kv.Scan(e, x.tables.OSTIndex, slices.Concat(prefix, from), slices.Concat(prefix, []byte{0xff}), func(k, v []byte) bool {
				var f fid.FID
				_, f, bad = record.DecodeUser(k, v)
				return bad == nil && lowest.add(f)
			})
			if err != nil || bad != nil {
				return errors.Join(err, bad)
			}
		}
		return nil
	})
	lowest.trim()
	if !lowest.end.IsZero() {
		next = lowest.end.AppendKey(nil)
	}
	return lowest.list, next, err == nil
}

// lowestFIDs keeps the lowest InodeScanSlice of the FIDs that it is given.
type lowestFIDs struct {
	list []fid.FID
	// end is the lowest that was dropped, zero for none.
	end fid.FID
}

// add reports whether f may be among the lowest.
func (l *lowestFIDs) add(f fid.FID) bool {
	if len(l.list) == 2*InodeScanSlice {
		l.trim()
	}
	if !l.end.IsZero() && f.Compare(l.end) >= 0 {
		return false
	}
	l.list = append(l.list, f)
	return true
}

// trim sorts the list, and drops what is too much.
func (l *lowestFIDs) trim() {
	slices.SortFunc(l.list, fid.FID.Compare)
	l.list = slices.Compact(l.list)
	if len(l.list) > InodeScanSlice {
		l.end = l.list[InodeScanSlice]
		l.list = l.list[:InodeScanSlice]
	}
}

// FirstShape is the key from which ReadShapes reads all.
const FirstShape = record.SavedKey + "\x00"

// ReadShapes calls fn for a slice of the shapes from a key on, with the number of files of each, and returns the key to go on from: nil at the
// end. fn must not wait, and l is valid during the call. The error may be ErrNoIndex.
func (x *Index) ReadShapes(from []byte, fn func(l *layout.Layout, files int64)) (next []byte, err error) {
	var l layout.Layout
	taken := 0
	err = x.read(func() (bad error) {
		err := x.kv.Scan(env.New(), x.tables.Shapes, from, nil, func(k, v []byte) bool {
			if taken == InodeScanSlice {
				next = bytes.Clone(k)
				return false
			}
			taken++
			var files int64
			if files, bad = record.DecodeShape(k, v, &l); bad == nil {
				fn(&l, files)
			}
			return bad == nil
		})
		return errors.Join(err, bad)
	})
	return next, err
}
