package ofd

import (
	"cmp"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/quota"
)

// Owner says which file an object belongs to, and who is charged for it.
type Owner struct {
	File   fid.FID
	Stripe uint32
	IDs    quota.Owner
}

// Attr is an object's attributes at one moment.
type Attr struct {
	Size, Blocks uint64
	// BlocksAt orders reports of Blocks. It does not follow changes of other objects, because the MDT compares sums over a
	// file's objects, where a late look at one object must not outweigh a missed change of another.
	BlocksAt uint64
	// DataVersion is the transno of the newest change of the data, or 0. A replay or a restart does not change it.
	DataVersion uint64
	// WrittenVersion is DataVersion without the healer's changes, which only make an object what it should have been.
	WrittenVersion      uint64
	Mtime, Atime, Ctime attr.Time
	Owner               Owner
	// Placement is what RaiseFence has stored, or empty.
	Placement string
	Fence     uint32
	// Owned says that Owner.IDs are known.
	Owned bool
	// FileMissing says that the object has a record and no file.
	FileMissing bool
	// Remade says that a repair has made the object in the place of a lost one, and nobody has written it since.
	Remade bool
	// Outdated says that the object may have missed writes (outdated.go).
	Outdated bool
}

// Attr returns the attributes of an object that the caller has acquired.
func (s *Objects) Attr(ob *Object) Attr {
	ob.mu.Lock()
	defer ob.mu.Unlock()
	return s.attrLocked(ob)
}

func (s *Objects) attrLocked(ob *Object) Attr {
	r := &ob.rec
	return Attr{
		Size:        ob.Size(),
		Blocks:      ob.blocks,
		BlocksAt:    cmp.Or(ob.transno, max(r.upTo, s.transnos.start)),
		DataVersion: ob.dataVersionLocked(),
		Mtime:       r.mtime,
		Atime:       r.atime,
		Ctime:       r.ctime,
		Owner:       Owner{File: r.owner, Stripe: r.stripe, IDs: r.ids()},
		Placement:   r.placement,
		Fence:       r.fence,
		Owned:       r.owned,
		FileMissing: !ob.hasFile(),
		Remade:      r.isRemade(),
		Outdated:    r.outdated,

		WrittenVersion: r.writtenVersion(ob.dataVersionLocked()),
	}
}

func (ob *Object) dataVersionLocked() uint64 { return max(ob.rec.upTo, ob.version) }

// lockKnown takes ob.mu once the object's state is in memory. It opens no file for an object that is known already. If
// the object does not exist, or there is an error, it returns false and holds nothing.
// Precondition: the caller has a reference.
func (s *Objects) lockKnown(e *env.Env, ob *Object) (exists bool, err error) {
	ob.mu.Lock()
	if ob.known {
		return true, nil
	}
	ob.mu.Unlock()
	if exists, err := s.load(e, ob); !exists {
		return false, err
	}
	ob.mu.Lock()
	return true, nil
}

// Stat returns an object's attributes without waiting for its I/O. The error is status.NotExist itself for an object
// that does not exist.
func (s *Objects) Stat(e *env.Env, id fid.ObjectID) (Attr, error) {
	ob := s.cache.get(id)
	defer s.cache.put(ob)
	exists, err := s.lockKnown(e, ob)
	if err != nil {
		return Attr{}, err
	}
	if !exists {
		return Attr{}, status.NotExist
	}
	defer ob.mu.Unlock()
	return s.statLocked(ob)
}

// StatKnown is Stat without a call to the disk. It reports whether the object's state is in memory.
func (s *Objects) StatKnown(id fid.ObjectID) (a Attr, known bool, err error) {
	ob := s.cache.get(id)
	defer s.cache.put(ob)
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !ob.known {
		return Attr{}, false, nil
	}
	a, err = s.statLocked(ob)
	return a, true, err
}

func (s *Objects) statLocked(ob *Object) (Attr, error) {
	if ob.destroyed {
		return Attr{}, status.NotExist
	}
	return s.attrLocked(ob), s.damage.refuseOutdatedLocked(ob)
}

// CachedOwner returns the file and stripe of an object, if it is in memory and belongs to a file. It never waits for the
// disk.
func (s *Objects) CachedOwner(id fid.ObjectID) (file fid.FID, stripe uint32, ok bool) {
	ob := s.cache.peek(id)
	if ob == nil {
		return fid.FID{}, 0, false
	}
	ob.mu.Lock()
	defer ob.mu.Unlock()
	if !ob.known || ob.destroyed || ob.rec.owner.IsZero() {
		return fid.FID{}, 0, false
	}
	return ob.rec.owner, ob.rec.stripe, true
}

// OwnerChange is the MDT's change of an object's owner.
type OwnerChange struct {
	// Version orders the changes. One that is not above the object's is ignored.
	Version uint64
	// Owner.File and Owner.Stripe count unless the FID's sequence is 0. Valid says which of Owner.IDs count.
	Owner Owner
	Valid attr.Valid
}

// SetOwner gives an object another owner, and returns a transno whose commit covers that.
func (s *Objects) SetOwner(e *env.Env, id fid.ObjectID, change OwnerChange) (transno uint64, err error) {
	ob, err := s.AcquireAny(e, id)
	if err != nil {
		return 0, err
	}
	if ob == nil { // The transno makes the MDT wait for the commit of the destroy.
		return s.transnos.Next(), s.groups.CheckCreated(id)
	}
	defer s.Release(ob)
	s.tables.mu.Lock()
	defer s.tables.mu.Unlock()
	ob.mu.Lock()
	defer ob.mu.Unlock()
	r := &ob.rec
	if change.Version <= r.version {
		return s.transnos.Next(), nil
	}
	r.version = change.Version
	if change.Owner.File.Seq != 0 {
		r.owner = change.Owner.File
		r.stripe = change.Owner.Stripe
	}
	ids := r.ids()
	if change.Valid.Has(attr.ValidUID) {
		ids.UID = change.Owner.IDs.UID
	}
	if change.Valid.Has(attr.ValidGID) {
		ids.GID = change.Owner.IDs.GID
	}
	if change.Valid.Has(attr.ValidProjID) {
		ids.Project = change.Owner.IDs.Project
	}
	if r.owned || change.Valid.Has(attr.ValidUID|attr.ValidGID|attr.ValidProjID) {
		s.accounting.transferLocked(ob, ids)
	} else {
		r.setIDs(ids)
	}
	if _, err := s.tables.saveLocked(e, ob); err != nil {
		return 0, err
	}
	return s.transnos.Next(), nil // After the publish, so that the commit which covers it has the record.
}

// NoteFile gives an object that exists its file and stripe, unless it has them.
func (s *Objects) NoteFile(e *env.Env, id fid.ObjectID, owner Owner) error {
	ob, err := s.AcquireAny(e, id)
	if ob == nil {
		return err
	}
	defer s.Release(ob)
	if !s.Attr(ob).Owner.File.IsZero() {
		return nil
	}
	_, err = s.tables.editRecord(e, ob, func(r *record) { r.adoptFile(owner) })
	return err
}

// Fence returns an object's layout fence, the lowest layout generation under which a client may begin to write it, and
// the object's file. It is 0 for an object that does not exist.
func (s *Objects) Fence(e *env.Env, id fid.ObjectID) (fence uint32, file fid.FID, err error) {
	ob := s.cache.get(id)
	defer s.cache.put(ob)
	if exists, err := s.lockKnown(e, ob); !exists {
		return 0, fid.FID{}, err
	}
	defer ob.mu.Unlock()
	return ob.rec.fence, ob.rec.owner, nil
}

// RemoveFence removes an object's layout fence. That is stored with the object's next change.
func (s *Objects) RemoveFence(e *env.Env, id fid.ObjectID) error {
	ob := s.cache.get(id)
	defer s.cache.put(ob)
	if exists, err := s.lockKnown(e, ob); !exists {
		return err
	}
	defer ob.mu.Unlock()
	ob.rec.fence = 0
	return nil
}

// FenceChange raises a layout fence.
type FenceChange struct {
	Fence uint32
	// Placement replaces the object's, unless it is nil. The OFD does not interpret it.
	Placement *string
	// Owner counts if the object has none yet.
	Owner Owner
}

// RaiseFence publishes a fence, if the object exists. The next commit covers it.
func (s *Objects) RaiseFence(e *env.Env, id fid.ObjectID, change FenceChange) error {
	ob, err := s.AcquireAny(e, id)
	if ob == nil {
		return err
	}
	defer s.Release(ob)
	_, err = s.tables.editRecord(e, ob, func(r *record) {
		r.fence = max(r.fence, change.Fence)
		if change.Placement != nil {
			r.placement = *change.Placement
		}
		s.accounting.adoptLocked(ob, change.Owner)
	})
	s.transnos.Next() // After the publish, so that the commit which covers it has the record.
	return err
}
