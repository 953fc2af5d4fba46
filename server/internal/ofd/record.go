package ofd

import (
	"encoding/binary"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/quota"
)

// record is what the tables keep of an object.
type record struct {
	charge
	owner   fid.FID
	stripe  uint32
	fence   uint32 // the layout fence
	version uint64 // of the MDT's last change of owner
	upTo    uint64 // changes up to this transno are on disk
	written uint64 // with healed, the transno of the last change by a client
	size    uint64 // as of the checksums that were published with it
	host    uint64 // the host's blocks of the file then, or hostUnknown

	ahead       bool // a client has asked for space behind the end
	checksummed bool // a segment without a record is zeros; otherwise its blocks have no checksums
	unsure      bool // the file is gone, maybe by a destroy that the tables have missed
	adopted     bool // the record was made in the place of a lost one
	outdated    bool // see outdated.go
	healed      bool // the last change was the healer's

	lost         extent.Extent // bytes that the file once lacked; a segment without a record is lost there
	lostFile     bool          // lost stems from the loss of the whole file
	unverifiable bool          // lost stems from a mismatch with the file's digest

	mtime, atime, ctime attr.Time
	placement           string // see FenceChange
}

// charge is whom an object's space is charged to.
type charge struct {
	owned             bool // uid, gid and project are known
	uid, gid, project uint32
	blocks            uint64 // see blocksOf
}

func (c *charge) ids() quota.Owner { return quota.Owner{UID: c.uid, GID: c.gid, Project: c.project} }

func (c *charge) setIDs(ids quota.Owner) {
	c.uid = ids.UID
	c.gid = ids.GID
	c.project = ids.Project
}

// touch moves mtime and ctime forward to the writing client's time.
func (r *record) touch(t attr.Time) {
	t.Nsec = min(t.Nsec, 1e9-1)
	r.mtime = r.mtime.Later(t)
	r.ctime = r.ctime.Later(t)
}

// endLossAt ends the lost extent at off at the latest.
func (r *record) endLossAt(off uint64) {
	r.lost.End = min(r.lost.End, off)
	if r.lost.Empty() {
		r.lost = extent.Extent{}
		r.lostFile = false
		r.unverifiable = false
	}
}

// isRemade is Attr.Remade.
func (r *record) isRemade() bool { return r.adopted && r.lostFile && r.upTo == 0 }

// A record is a value of TableObjects. Its key is group (4 bytes) and id (8). Both are big-endian. Version 3:
//
//	  0  1  version
//	  1  1  flags: 1 owned, 2 ahead, 4 unsure, 8 lostFile, 16 adopted, 32 unverifiable, 64 outdated, 128 healed
//	  2  2  0
//	  4  4  uid
//	  8  4  gid
//	 12  4  project
//	 16 16  FID of the file
//	 32  4  stripe index
//	 36  4  kind of block checksums: 0 some may be missing, 1 crc32c of each block in TableSums
//	 40  8  version of the owner
//	 48  8  size
//	 56  8  blocks; before version 3 the host's
//	 64  8  mtime seconds
//	 72  8  atime seconds
//	 80  8  ctime seconds
//	 88  4  mtime nanoseconds
//	 92  4  atime nanoseconds
//	 96  4  ctime nanoseconds
//	100  4  layout fence, 0 for none
//	104  8  the store's transno of the commit that wrote it, stamped by the store. With healed, that of the last change by a client
//	112  8  the transno up to which all changes of the object are on disk; not in version 1
//	120  8  the host's blocks of the file, all ones if it was being changed; not before version 3
//	128 16  start and end of the lost bytes, only if there are some or more follows
//	144     the placement, if there is one
const (
	recordVersion  = 3
	recordStampAt  = 104
	recordSize     = 128
	recordLostSize = recordSize + extentBytes
)

// The flags of a record.
const (
	recordOwned = 1 << iota
	recordAhead
	recordUnsure
	recordLostFile
	recordAdopted
	recordUnverifiable
	recordOutdated
	recordHealed
)

// recordSizes are the least lengths of the versions.
var recordSizes = [recordVersion + 1]int{1: 112, 2: 120, 3: recordSize}

// encodedSize is how many bytes put writes.
func (r *record) encodedSize() int {
	if r.lost.Empty() && r.placement == "" {
		return recordSize
	}
	return recordLostSize + len(r.placement)
}

func (r *record) flags() (flags byte) {
	set := func(flag byte, on bool) {
		if on {
			flags |= flag
		}
	}
	set(recordOwned, r.owned)
	set(recordAhead, r.ahead)
	set(recordUnsure, r.unsure)
	set(recordAdopted, r.adopted)
	set(recordOutdated, r.outdated)
	set(recordHealed, r.healed)
	if !r.lost.Empty() {
		set(recordLostFile, r.lostFile)
		set(recordUnverifiable, r.unverifiable)
	}
	return flags
}

func (r *record) put(b []byte) {
	be := binary.BigEndian
	clear(b[:r.encodedSize()])
	b[0] = recordVersion
	b[1] = r.flags()
	be.PutUint32(b[4:], r.uid)
	be.PutUint32(b[8:], r.gid)
	be.PutUint32(b[12:], r.project)
	r.owner.AppendKey(b[16:16])
	be.PutUint32(b[32:], r.stripe)
	if r.checksummed {
		be.PutUint32(b[36:], 1)
	}
	be.PutUint64(b[40:], r.version)
	be.PutUint64(b[48:], r.size)
	be.PutUint64(b[56:], r.blocks)
	be.PutUint64(b[64:], uint64(r.mtime.Sec))
	be.PutUint64(b[72:], uint64(r.atime.Sec))
	be.PutUint64(b[80:], uint64(r.ctime.Sec))
	be.PutUint32(b[88:], r.mtime.Nsec)
	be.PutUint32(b[92:], r.atime.Nsec)
	be.PutUint32(b[96:], r.ctime.Nsec)
	be.PutUint32(b[100:], r.fence)
	be.PutUint64(b[recordStampAt:], r.written)
	be.PutUint64(b[112:], r.upTo)
	be.PutUint64(b[120:], r.host)
	if !r.lost.Empty() {
		be.PutUint64(b[recordSize:], r.lost.Start)
		be.PutUint64(b[recordSize+8:], r.lost.End)
	}
	if r.placement != "" {
		copy(b[recordLostSize:], r.placement)
	}
}

func (r *record) parse(b []byte) error {
	if len(b) == 0 || b[0] == 0 || b[0] > recordVersion || len(b) < recordSizes[b[0]] {
		return fmt.Errorf("an object record of %d bytes, or of a version that is not known", len(b))
	}
	be := binary.BigEndian
	version, flags := b[0], b[1]
	owner, err := fid.FromKey(b[16:])
	if err != nil {
		return err
	}
	*r = record{
		charge: charge{
			owned:   flags&recordOwned != 0,
			uid:     be.Uint32(b[4:]),
			gid:     be.Uint32(b[8:]),
			project: be.Uint32(b[12:]),
			blocks:  be.Uint64(b[56:]),
		},
		owner:   owner,
		stripe:  be.Uint32(b[32:]),
		version: be.Uint64(b[40:]),
		size:    be.Uint64(b[48:]),
		mtime:   attr.Time{Sec: int64(be.Uint64(b[64:])), Nsec: be.Uint32(b[88:])},
		atime:   attr.Time{Sec: int64(be.Uint64(b[72:])), Nsec: be.Uint32(b[92:])},
		ctime:   attr.Time{Sec: int64(be.Uint64(b[80:])), Nsec: be.Uint32(b[96:])},
		fence:   be.Uint32(b[100:]),
	}
	if version >= 2 {
		r.upTo = be.Uint64(b[112:])
	}
	if version < 3 {
		r.host = r.blocks
		return nil
	}
	r.host = be.Uint64(b[120:])
	r.checksummed = be.Uint32(b[36:]) == 1
	r.ahead = flags&recordAhead != 0
	r.unsure = flags&recordUnsure != 0
	r.adopted = flags&recordAdopted != 0
	r.outdated = flags&recordOutdated != 0
	r.healed = flags&recordHealed != 0
	if r.healed {
		r.written = be.Uint64(b[recordStampAt:])
	}
	if gap := extentAt(b, recordSize); !gap.Empty() {
		r.lost = gap
		r.lostFile = flags&recordLostFile != 0
		r.unverifiable = flags&recordUnverifiable != 0
	}
	r.placement = string(b[min(len(b), recordLostSize):])
	return nil
}

// Summary is an object's record as a checker sees it.
type Summary struct {
	ID     fid.ObjectID
	Owner  fid.FID
	Stripe uint32
	// Owned says that UID, GID and Project are known.
	Owned             bool
	UID, GID, Project uint32
	Size, Blocks      uint64
	// Adopted says that the record was made in the place of a lost one.
	Adopted  bool
	Outdated bool
}

// DecodeObject reads a record of TableObjects.
func DecodeObject(k, v []byte) (Summary, error) {
	id, ok := ParseObjectKey(k)
	if !ok {
		return Summary{}, fmt.Errorf("an object record with a key of %d bytes", len(k))
	}
	var r record
	if err := r.parse(v); err != nil {
		return Summary{ID: id}, err
	}
	return Summary{
		ID: id, Owner: r.owner, Stripe: r.stripe, Owned: r.owned, UID: r.uid, GID: r.gid, Project: r.project,
		Size: r.size, Blocks: r.blocks, Adopted: r.adopted, Outdated: r.outdated,
	}, nil
}

// LastChange is the fields of an Attr that tell of an object's last change.
type LastChange struct {
	DataVersion, WrittenVersion uint64
	Mtime                       attr.Time
}

// DecodeLastChange reads a value of TableObjects.
func DecodeLastChange(v []byte) (LastChange, error) {
	var r record
	err := r.parse(v)
	return LastChange{DataVersion: r.upTo, WrittenVersion: r.writtenVersion(r.upTo), Mtime: r.mtime}, err
}

// writtenVersion is Attr.WrittenVersion of an object with a data version.
func (r *record) writtenVersion(dataVersion uint64) uint64 {
	if r.healed {
		return r.written
	}
	return dataVersion
}

// noteAuthor comes before a change gets its transno. dataVersion is the object's until then.
func (r *record) noteAuthor(isHealer bool, dataVersion uint64) {
	r.written = r.writtenVersion(dataVersion)
	r.healed = isHealer
}

// adoptFile notes the object's file and stripe, unless they are known.
func (r *record) adoptFile(owner Owner) {
	if r.owner.IsZero() {
		r.owner = owner.File
		r.stripe = owner.Stripe
	}
}
