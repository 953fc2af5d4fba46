package ofd

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/internal/base/longlock"
	"github.com/strakefs/strake/store"
)

// MaxObjectBytes is the largest size of an object: what an ext4 with blocks of 4 KiB holds.
const MaxObjectBytes = 1<<44 - 4096

// Object is an object's state in memory. Its file is open while somebody uses it, and after that while there is room for
// open files. Its record stays while there is memory, and while the object is active.
//
// One mutex guards its record, its changed checksums and its mark, because a transaction must store all three as of one
// moment.
type Object struct {
	id fid.ObjectID
	// io orders what is done to the file. Reads and writes share it. Truncate, punch, fallocate, destroy and the removal of
	// the mark hold it exclusively.
	io longlock.RWMutex
	// loaded says that file is open and the state is known. It is set with mu held, and cleared by whoever closes file.
	loaded atomic.Bool
	// writable says that the object's mark or its fresh range is on disk. It is cleared with io held exclusively.
	writable atomic.Bool
	// size is that of the record and the changes since. It is changed with mu held.
	size atomic.Int64
	// tooLong says that the file has bytes behind size.
	tooLong atomic.Bool
	// changing counts the changes that may have touched the file and are not counted in blocks yet.
	changing atomic.Int32
	// reader is one more than the only client that has read a stream of it; 0 for none, or severalReaders.
	reader atomic.Uint32
	// noDigest says that the file is known to have no digest.
	noDigest atomic.Bool
	// digestMu is held while the digest is made, checked or removed.
	digestMu longlock.Mutex

	mu         sync.Mutex
	known      bool         // size, rec and writable are set; guarded by mu, and constant while there is no reference
	recorded   bool         // the tables have a record; guarded by mu
	unreadable bool         // its record is damaged or lost; guarded by mu
	destroyed  bool         // guarded by mu, and constant while there is no reference
	marked     bool         // the tables have a mark of its own; guarded by mu
	active     bool         // it is in the active list, which pins it; guarded by mu
	idle       int8         // commits since the last change; guarded by mu
	saved      charge       // what the tables charge for it, if recorded; guarded by mu
	rec        record       // what the next record will say; guarded by mu
	blocks     uint64       // as of the newest change: what clients see and owners are charged; guarded by mu
	file       store.Object // set with mu held; used by whoever has a reference and has found it loaded
	pending    *pending     // guarded by mu
	transno    uint64       // of the newest change; guarded by mu
	version    uint64       // the transno by which clients know that change: a replay keeps its old one; guarded by mu
	covered    uint64       // changes up to this transno are in the published record; guarded by mu
	measured   uint64       // rec has the blocks of a commit that covers this transno; guarded by mu

	refs   int32              // guarded by the shard's mu
	pinned bool               // it stays cached without references; guarded by the shard's mu
	on     [listKinds]bool    // the lists that it is in; guarded by the shard's mu
	links  [listKinds]linkage // guarded by the shard's mu
	chain  *Object            // the next one of its bucket; guarded by the shard's mu
}

// ID names the object.
func (ob *Object) ID() fid.ObjectID { return ob.id }

// Size is the object's size in bytes.
func (ob *Object) Size() uint64 { return uint64(ob.size.Load()) }

// hasFile reports whether a loaded object has a file. One that has only a record has lost it.
func (ob *Object) hasFile() bool { return ob.file != (noFile{}) }

// readRecordLocked reads the object's record. An object without a readable one is like a new one.
func (ob *Object) readRecordLocked(kv store.KV, e *env.Env) error {
	v, err := kv.Get(e, TableObjects, objectKey(e, ob.id))
	if err == nil && ob.rec.parse(v) == nil && ob.rec.size <= MaxObjectBytes {
		ob.recorded = true
		ob.saved = ob.rec.charge
		ob.blocks = ob.rec.blocks
		return nil
	}
	absent := errors.Is(err, store.ErrNotFound)
	if err != nil && !absent && !errors.Is(err, store.ErrDamaged) {
		return err
	}
	ob.rec = record{checksummed: true}
	ob.unreadable = !absent
	return nil
}

// putRecordLocked adds the object's record to tx, and the change of usage that follows from it.
// Precondition: tables.mu is held until tx is published.
func (ob *Object) putRecordLocked(tx *store.Tx, e *env.Env) {
	now, was := &ob.rec.charge, &ob.saved
	switch {
	case !ob.recorded:
		addUsage(tx, e, now, int64(now.blocks), 1)
	case was.owned && now.owned && was.ids() == now.ids():
		addUsage(tx, e, now, int64(now.blocks)-int64(was.blocks), 0)
	default:
		addUsage(tx, e, was, -int64(was.blocks), -1)
		addUsage(tx, e, now, int64(now.blocks), 1)
	}
	v := e.Alloc(ob.rec.encodedSize())
	ob.rec.put(v)
	if ob.rec.healed {
		tx.Put(TableObjects, objectKey(e, ob.id), v)
	} else {
		tx.Put(TableObjects, objectKey(e, ob.id), v, recordStampAt)
	}
	ob.saved = ob.rec.charge
	ob.recorded = true
	ob.unreadable = false
}

// lostExtent is the bytes that the object's file once lacked.
func (ob *Object) lostExtent() extent.Extent {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return ob.rec.lost
}

// hasApplied reports whether the object has a replayed change, or a later one. replay is 0 for a new change.
//
// Such a replay must not run: it could undo a later change that another client has synced, and so does not replay.
func (ob *Object) hasApplied(replay uint64) bool {
	if replay == 0 {
		return false
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return replay <= max(ob.rec.upTo, ob.version)
}

// ioMode says how Object.io is held.
type ioMode bool

const (
	ioShared    ioMode = false
	ioExclusive ioMode = true
)

// Objects loads objects through the cache, and reads and sets their attributes.
type Objects struct {
	tables     *tables
	cache      *Cache
	groups     *Groups
	transnos   *Transnos
	accounting *Accounting
	damage     *reporter
	log        *slog.Logger
}

// Acquire returns an object for reading. Until Release nobody truncates, punches or destroys it. The object is nil, and
// nothing is held, if it has neither file nor record, or if there is an error. An outdated object gives an error.
func (s *Objects) Acquire(e *env.Env, id fid.ObjectID) (*Object, error) {
	return s.acquire(e, id, ioShared)
}

// AcquireAny is Acquire that takes an outdated object too.
func (s *Objects) AcquireAny(e *env.Env, id fid.ObjectID) (*Object, error) {
	return s.acquireAny(e, id, ioShared)
}

// Release ends Acquire or AcquireAny. It does nothing for nil.
func (s *Objects) Release(ob *Object) {
	if ob != nil {
		s.release(ob, ioShared)
	}
}

// acquire is Acquire in either mode. The caller gives the object to release with the same mode.
func (s *Objects) acquire(e *env.Env, id fid.ObjectID, mode ioMode) (*Object, error) {
	ob, err := s.acquireAny(e, id, mode)
	if ob == nil {
		return nil, err
	}
	ob.mu.Lock()
	err = s.damage.refuseOutdatedLocked(ob)
	ob.mu.Unlock()
	if err != nil {
		s.release(ob, mode)
		return nil, err
	}
	return ob, nil
}

func (s *Objects) acquireAny(e *env.Env, id fid.ObjectID, mode ioMode) (*Object, error) {
	ob := s.lock(id, mode)
	if exists, err := s.load(e, ob); !exists {
		s.release(ob, mode)
		return nil, err
	}
	return ob, nil
}

// lock is acquire without loading, for an object whose file or record may be missing. It never returns nil.
func (s *Objects) lock(id fid.ObjectID, mode ioMode) *Object {
	ob := s.cache.get(id)
	if mode == ioExclusive {
		ob.io.Lock()
	} else {
		ob.io.RLock()
	}
	return ob
}

func (s *Objects) release(ob *Object, mode ioMode) {
	if mode == ioExclusive {
		ob.io.Unlock()
	} else {
		ob.io.RUnlock()
	}
	s.cache.put(ob)
}

// load opens the object's file and reads its record, unless that has been done. An object exists if it has either.
// Precondition: the caller has a reference.
func (s *Objects) load(e *env.Env, ob *Object) (exists bool, err error) {
	if ob.loaded.Load() {
		return true, nil
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if ob.loaded.Load() {
		return true, nil
	}
	if ob.destroyed {
		return false, nil
	}
	file, err := s.tables.dev.Objects().Open(ob.id)
	if errors.Is(err, store.ErrNotFound) {
		file = noFile{}
	} else if err != nil {
		return false, fmt.Errorf("ost: open object %v: %w", ob.id, err)
	}
	if !ob.known {
		if err := ob.readRecordLocked(s.tables.dev, e); err != nil {
			file.Close() //nolint:errcheck // Nothing was written.
			return false, fmt.Errorf("ost: object %v: %w", ob.id, err)
		}
	}
	if file == (noFile{}) && !ob.recorded && ob.Size() == 0 {
		return false, nil
	}
	ob.file = file
	if !ob.known {
		if err := s.initLocked(ob); err != nil {
			ob.file = nil
			file.Close() //nolint:errcheck // Nothing was written.
			return false, fmt.Errorf("ost: object %v: %w", ob.id, err)
		}
	}
	ob.loaded.Store(true)
	return true, nil
}

// initLocked checks the file against the record that was just read, and makes the object known. The object is not active,
// so the two must agree.
func (s *Objects) initLocked(ob *Object) error {
	fileSize, hostBlocks, err := ob.file.Stat()
	if err != nil {
		return err
	}
	r := &ob.rec
	if !ob.recorded || !r.checksummed { // Format 3 takes the size from the file, so its records may be behind.
		r.size = max(r.size, cmp.Or(storedDigest(ob.file).size, uint64(fileSize)))
	}
	if !ob.recorded && r.size > 0 {
		r.checksummed = false
		r.adopted = true
		r.host = uint64(hostBlocks)
		r.blocks = ob.blocksFor(hostBlocks, fileSize, r.size)
		ob.blocks = r.blocks
		if ob.unreadable {
			_ = s.damage.reportLocked(ob, DamageRecord, 0, "the object's record is lost: its size is taken from its file")
		} else {
			s.log.Warn("an object has bytes and no record: its size is taken from its file",
				"object", ob.id.String(), "size", fileSize)
		}
	}
	ob.size.Store(int64(r.size))
	switch {
	case !ob.hasFile() && r.unsure:
	case !ob.hasFile() || uint64(fileSize) < r.size:
		_ = s.damage.reportShortLocked(ob, uint64(fileSize))
	case uint64(fileSize) > r.size:
		ob.tooLong.Store(true)
		s.log.Warn("an object's file is longer than its record: the bytes behind the recorded size are ignored",
			"object", ob.id.String(), "fid", r.owner.String(), "size", r.size, "file", fileSize)
	}
	ob.writable.Store(s.groups.isFresh(ob.id))
	ob.known = true
	return nil
}

// reopen opens the file of an object that had none, if somebody has put it back.
// Precondition: ob is loaded, and ob.io is held exclusively.
func (s *Objects) reopen(ob *Object) error {
	if ob.hasFile() {
		return nil
	}
	file, err := s.tables.dev.Objects().Open(ob.id)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	ob.file = file
	ob.rec.unsure = false
	ob.noDigest.Store(false)
	return nil
}
