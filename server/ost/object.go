package ost

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/store"
)

// object is an object's state in memory: its record, and a handle. The handle is open while somebody uses the object, and
// for as long as there is room for open files after that; the record stays for as long as there is memory, and while the object
// is active.
type object struct {
	id fid.ObjectID
	// io orders what is done to the file: shared by reads and writes, whole for truncate, punch, fallocate, destroy
	// and for clearing the hot mark.
	io      sync.RWMutex
	loaded  atomic.Bool  // h is open and the state is there; set with mu held, cleared by whoever closes h
	hot     atomic.Bool  // may be written: the mark or the fresh range is on disk; cleared with io held whole
	size    atomic.Int64 // by the record and the changes since; changed with mu held
	tooLong atomic.Bool  // the file has bytes behind that size
	// changing counts changes from before they touch the file until they are counted, with mu held.
	changing atomic.Int32
	// reader is one more than the index of the only export that has read a stream of it; 0 for none, or severalReaders.
	reader atomic.Uint32
	// digestSpent says that its file has no digest. digestMu is held while the digest is made, checked or removed.
	digestSpent atomic.Bool
	digestMu    sync.Mutex

	mu         sync.Mutex
	stated     bool         // size, rec and hot are there; guarded by mu, and by a reference: without users it holds still
	recorded   bool         // the tables hold a record; guarded by mu
	unreadable bool         // its record is damaged or lost; guarded by mu
	gone       bool         // destroyed; guarded by mu, and by a reference
	marked     bool         // a hot mark of its own is in the tables; guarded by mu
	active     bool         // in the active list, which pins it; guarded by mu
	idle       int8         // commits since the last change; guarded by mu
	saved      charge       // what the tables charge for it, if recorded; guarded by mu
	rec        record       // what the next record will say, its size and blocks as of measured; guarded by mu
	blocks     uint64       // of 512 bytes, as of the newest change: what clients are told and ids are charged; guarded by mu
	h          store.Object // set with mu held; used by who has a reference and found it loaded
	pending    *pending     // guarded by mu
	seq        uint64       // number of the newest change; guarded by mu
	said       uint64       // the number that its client knows it by: of a replay, the one of then; guarded by mu
	covered    uint64       // changes up to here are in the record; guarded by mu
	measured   uint64       // rec has the size and blocks of a commit that covers this number; guarded by mu

	refs   int32              // users; guarded by the shard's mu
	pinned bool               // stays in the table without users; guarded by the shard's mu
	on     [listKinds]bool    // the lists that it is in; guarded by the shard's mu
	links  [listKinds]linkage // guarded by the shard's mu
	chain  *object            // the next one of its bucket; guarded by the shard's mu
}

// ioMode says how a request holds object.io.
type ioMode bool

const (
	ioShared    ioMode = false
	ioExclusive ioMode = true
)

// acquire returns an object that is referenced, locked in mode and loaded; the caller gives it to release with the same mode.
// The object is nil, and nothing is held, if it has neither file nor record, or if there is an error.
func (o *OST) acquire(e *env.Env, id fid.ObjectID, mode ioMode) (*object, error) {
	ob, err := o.acquireAny(e, id, mode)
	if ob == nil {
		return nil, err
	}
	if err := o.refuseOutdated(ob); err != nil {
		o.release(ob, mode)
		return nil, err
	}
	return ob, nil
}

// acquireAny is acquire that takes an outdated object too.
func (o *OST) acquireAny(e *env.Env, id fid.ObjectID, mode ioMode) (*object, error) {
	ob := o.lockObject(id, mode)
	if exists, err := o.load(e, ob); !exists {
		o.release(ob, mode)
		return nil, err
	}
	return ob, nil
}

// lockObject is acquire without loading, for repairs of an object whose file or record is missing or damaged. It never returns nil.
func (o *OST) lockObject(id fid.ObjectID, mode ioMode) *object {
	ob := o.cache.get(id)
	if mode == ioExclusive {
		ob.io.Lock()
	} else {
		ob.io.RLock()
	}
	return ob
}

// release undoes acquire or lockObject. It does nothing for a nil object.
func (o *OST) release(ob *object, mode ioMode) {
	if ob == nil {
		return
	}
	if mode == ioExclusive {
		ob.io.Unlock()
	} else {
		ob.io.RUnlock()
	}
	o.cache.put(ob)
}

// load opens the object and reads its record, as far as that is not there. It returns false for one with neither.
// Precondition: the caller has a reference.
func (o *OST) load(e *env.Env, ob *object) (bool, error) {
	if ob.loaded.Load() {
		return true, nil
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.loaded.Load() {
		return true, nil
	}
	if ob.gone {
		return false, nil
	}
	h, err := o.o.Device.Objects().Open(ob.id)
	if errors.Is(err, store.ErrNotFound) {
		h = noFile{}
	} else if err != nil {
		return false, fmt.Errorf("ost: open object %v: %w", ob.id, err)
	}
	if !ob.stated {
		if err := o.loadRecordLocked(e, ob); err != nil {
			h.Close() //nolint:errcheck // Nothing was written.
			return false, fmt.Errorf("ost: object %v: %w", ob.id, err)
		}
	}
	if h == (noFile{}) && !ob.recorded && ob.size.Load() == 0 {
		return false, nil
	}
	ob.h = h
	if !ob.stated {
		if err := o.stateLocked(ob); err != nil {
			ob.h = nil
			h.Close() //nolint:errcheck // Nothing was written.
			return false, fmt.Errorf("ost: object %v: %w", ob.id, err)
		}
	}
	ob.loaded.Store(true)
	return true, nil
}

// stateLocked holds the file against the record, which was just read. The object is not active, so they must agree.
func (o *OST) stateLocked(ob *object) error {
	has, blocks, err := ob.h.Stat()
	if err != nil {
		return err
	}
	r := &ob.rec
	if !ob.recorded || !r.summed { // Format 3 takes the size from the file, so its records may be behind.
		r.size = max(r.size, cmp.Or(storedDigest(ob.h).size, uint64(has)))
	}
	if !ob.recorded && r.size > 0 {
		r.summed, r.host, r.blocks = false, uint64(blocks), ob.blocksFor(blocks, has, r.size)
		ob.blocks, r.adopted = r.blocks, true
		if ob.unreadable {
			_ = o.reportLocked(ob, scrub.KindRecord, 0, "the object's record is lost: its size is taken from its file")
		} else {
			o.o.Log.Warn("an object has bytes and no record: its size is taken from its file", "target", o.o.Name, "object", ob.id.String(), "size", has)
		}
	}
	ob.size.Store(int64(r.size))
	switch {
	case ob.h == (noFile{}) && r.unsure:
	case ob.h == (noFile{}) || uint64(has) < r.size:
		_ = o.reportShortLocked(ob, uint64(has))
	case uint64(has) > r.size:
		ob.tooLong.Store(true)
		o.o.Log.Warn("an object's file is longer than its record: the bytes behind the recorded size are ignored", "target", o.o.Name,
			"object", ob.id.String(), "fid", r.owner.String(), "size", r.size, "file", has)
	}
	ob.hot.Store(ob.id.ID > o.group(ob.id.Group).fresh.Load())
	ob.stated = true
	return nil
}

// loadRecordLocked reads the object's record. An object without one that can be read is as a new one.
func (o *OST) loadRecordLocked(e *env.Env, ob *object) error {
	v, err := o.o.Device.Get(e, tableObjects, objectKey(e, ob.id))
	if err == nil && ob.rec.parse(v) == nil && ob.rec.size <= MaxObjectBytes {
		ob.saved, ob.recorded, ob.blocks = ob.rec.charge, true, ob.rec.blocks
		return nil
	}
	absent := errors.Is(err, store.ErrNotFound)
	if err != nil && !absent && !errors.Is(err, store.ErrDamaged) {
		return err
	}
	ob.rec, ob.unreadable = record{summed: true}, !absent
	return nil
}
