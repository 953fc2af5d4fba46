package ost

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/server/internal/scrub"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// The tables of an OST's device, in the order of Specs.
const (
	tableClients store.Table = iota
	tableSlots
	tableObjects
	tableHot
	tableGroups
	tableUsage
	tableMeta
	tableLimited
	tableSums
	tableUnsummed
	tableScrub
)

// Specs are the tables that an OST's device is opened with, these and no others.
func Specs() []store.Spec {
	return append(target.Specs(),
		store.Spec{Name: "objects"},
		store.Spec{Name: "hot"},
		store.Spec{Name: "groups"},
		store.Spec{Name: "usage", Merger: sumMerger{}},
		store.Spec{Name: "ost_meta"},
		store.Spec{Name: "limited"}, // ids with a limit of space: key quota.ID, value version
		store.Spec{Name: "sums", Ascending: true},
		store.Spec{Name: "unsummed"}, // objects that a scrub reads first: key as in objects, value version
		scrub.Spec(),
	)
}

// record is what the tables keep of an object.
type record struct {
	charge
	owner        fid.FID
	stripe       uint32
	fence        uint32        // the layout fence
	version      uint64        // of the last change of owner by the MDT
	upTo         uint64        // changes up to this number are on disk with the record, or older ones in the file
	size         uint64        // as of the sums that were published with it
	host         uint64        // the host's blocks of the file then, hostUnknown while it was being changed
	ahead        bool          // a client has asked for space behind the end
	summed       bool          // a segment without a record is zeros; else it is unsummed
	unsure       bool          // the file is gone, maybe by a destroy that the tables have missed
	adopted      bool          // it was made from the file, in the place of a lost one
	lostFile     bool          // lost stems from the loss of the whole file
	unverifiable bool          // lost stems from a mismatch with the file's digest
	outdated     bool          // see outdated.go
	lost         extent.Extent // bytes that the file once lacked; a segment without a record is lost there
	mtime, atime attr.Time
	ctime        attr.Time
	placement    string // an encoded wirepb.Placement, or empty
}

// charge is whom an object's space is charged to.
type charge struct {
	owned             bool // uid, gid and project are known
	uid, gid, project uint32
	blocks            uint64 // of 512 bytes; see blocksOf
}

// recordSize is the length of a version 3 record, big-endian, keyed by group (4) and id (8):
//
//	  0  1  version
//	  1  1  flags: 1 uid, gid and project are known; 2 there may be space behind the end that a client has asked for;
//	        4 unsure; 8 lostFile; 16 adopted; 32 unverifiable; 64 outdated
//	  2  2  0
//	  4  4  uid
//	  8  4  gid
//	 12  4  project
//	 16 16  FID of the file
//	 32  4  stripe index
//	 36  4  kind of block checksums: 0 some may be missing, 1 crc32c of each block in the table sums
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
//	104  8  transno of the commit that wrote it, stamped by the store
//	112  8  the number up to which all changes of the object are on disk; not in version 1
//	120  8  the host's blocks of the file, all ones if it was being changed; not before version 3
//	128 16  start and end of the lost bytes, only if there are some or more follows
//	144     the placement, if there is one
const (
	recordSize     = 128
	recordVersion  = 3
	recordStampAt  = 104
	recordOwned    = 1
	recordAhead    = 2
	recordUnsure   = 4
	recordLostFile = 8
	recordAdopted  = 16
	recordMismatch = 32
	recordOutdated = 64
	recordLostSize = recordSize + 16
)

// recordSizes are the least lengths of the versions.
var recordSizes = [recordVersion + 1]int{1: 112, 2: 120, 3: recordSize}

// tableVersion is that of all other values.
const tableVersion = 1

// encodedSize is how many bytes put writes.
func (r *record) encodedSize() int {
	if r.lost.Empty() && r.placement == "" {
		return recordSize
	}
	return recordLostSize + len(r.placement)
}

func (r *record) put(b []byte) {
	be := binary.BigEndian
	clear(b[:r.encodedSize()])
	if r.placement != "" {
		copy(b[recordLostSize:], r.placement)
	}
	b[0] = recordVersion
	if r.owned {
		b[1] = recordOwned
	}
	if r.ahead {
		b[1] |= recordAhead
	}
	if r.unsure {
		b[1] |= recordUnsure
	}
	if r.adopted {
		b[1] |= recordAdopted
	}
	if r.outdated {
		b[1] |= recordOutdated
	}
	if r.summed {
		be.PutUint32(b[36:], 1)
	}
	if !r.lost.Empty() {
		if r.unverifiable {
			b[1] |= recordMismatch
		}
		if r.lostFile {
			b[1] |= recordLostFile
		}
		be.PutUint64(b[recordSize:], r.lost.Start)
		be.PutUint64(b[recordSize+8:], r.lost.End)
	}
	be.PutUint32(b[4:], r.uid)
	be.PutUint32(b[8:], r.gid)
	be.PutUint32(b[12:], r.project)
	r.owner.AppendKey(b[16:16])
	be.PutUint32(b[32:], r.stripe)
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
	be.PutUint64(b[112:], r.upTo)
	be.PutUint64(b[120:], r.host)
}

func (r *record) parse(b []byte) error {
	if len(b) == 0 || b[0] == 0 || b[0] > recordVersion || len(b) < recordSizes[b[0]] {
		return fmt.Errorf("an object record of %d bytes, or of a version that is not known", len(b))
	}
	be := binary.BigEndian
	owner, err := fid.FromKey(b[16:])
	if err != nil {
		return err
	}
	*r = record{
		charge: charge{
			owned: b[1]&recordOwned != 0, uid: be.Uint32(b[4:]), gid: be.Uint32(b[8:]), project: be.Uint32(b[12:]),
			blocks: be.Uint64(b[56:]),
		},
		owner: owner, stripe: be.Uint32(b[32:]), version: be.Uint64(b[40:]), size: be.Uint64(b[48:]), fence: be.Uint32(b[100:]),
		mtime: attr.Time{Sec: int64(be.Uint64(b[64:])), Nsec: be.Uint32(b[88:])},
		atime: attr.Time{Sec: int64(be.Uint64(b[72:])), Nsec: be.Uint32(b[92:])},
		ctime: attr.Time{Sec: int64(be.Uint64(b[80:])), Nsec: be.Uint32(b[96:])},
	}
	if b[0] > 1 {
		r.upTo = be.Uint64(b[112:])
	}
	r.host = r.blocks
	if b[0] > 2 {
		r.placement = string(b[min(len(b), recordLostSize):])
		r.host, r.ahead = be.Uint64(b[120:]), b[1]&recordAhead != 0
		r.summed, r.unsure, r.adopted = be.Uint32(b[36:]) == 1, b[1]&recordUnsure != 0, b[1]&recordAdopted != 0
		r.outdated = b[1]&recordOutdated != 0
		if gap := (extent.Extent{Start: number(b, recordSize), End: number(b, recordSize+8)}); !gap.Empty() {
			r.lost, r.lostFile, r.unverifiable = gap, b[1]&recordLostFile != 0, b[1]&recordMismatch != 0
		}
	}
	return nil
}

// addRecord puts an object's record into tx.
func addRecord(tx *store.Tx, e *env.Env, id fid.ObjectID, r *record) {
	v := e.Alloc(r.encodedSize())
	r.put(v)
	tx.Put(tableObjects, objectKey(e, id), v, recordStampAt)
}

// saveLocked puts the object's record into tx and moves what is charged.
// Precondition: ob.mu and OST.pubMu are held, and tx is published before pubMu is given back.
func (ob *object) saveLocked(tx *store.Tx, e *env.Env) {
	r, s := &ob.rec.charge, &ob.saved
	switch {
	case !ob.recorded:
		addUsage(tx, e, r, int64(r.blocks), 1)
	case s.owned && r.owned && s.uid == r.uid && s.gid == r.gid && s.project == r.project:
		addUsage(tx, e, r, int64(r.blocks)-int64(s.blocks), 0)
	default:
		addUsage(tx, e, s, -int64(s.blocks), -1)
		addUsage(tx, e, r, int64(r.blocks), 1)
	}
	addRecord(tx, e, ob.id, &ob.rec)
	ob.saved, ob.recorded, ob.unreadable = ob.rec.charge, true, false
}

func objectKey(e *env.Env, id fid.ObjectID) []byte {
	return id.AppendKey(e.Alloc(fid.ObjectKeySize)[:0])
}

// Usage: key kind of id (1: 'u', 'g' or 'p'), id (4, big-endian); value blocks of 512 bytes (8) and objects (8), both
// signed, big-endian. A delta has the value's form and is added.
const usageSize = 16

// addUsage charges blocks and objects to the three ids of r.
func addUsage(tx *store.Tx, e *env.Env, r *charge, blocks, objects int64) {
	if !r.owned || blocks == 0 && objects == 0 {
		return
	}
	d := e.Alloc(usageSize)
	binary.BigEndian.PutUint64(d, uint64(blocks))
	binary.BigEndian.PutUint64(d[8:], uint64(objects))
	for _, id := range [...]struct {
		kind byte
		id   uint32
	}{{'u', r.uid}, {'g', r.gid}, {'p', r.project}} {
		tx.Delta(tableUsage, usageKey(e, id.kind, id.id), d)
	}
}

func usageKey(e *env.Env, kind byte, id uint32) []byte {
	k := e.Alloc(5)
	k[0] = kind
	binary.BigEndian.PutUint32(k[1:], id)
	return k
}

// sumMerger adds usage values. What is all zero goes.
type sumMerger struct{}

func (sumMerger) Combine(dst, a, b []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, number(a, 0)+number(b, 0))
	return binary.BigEndian.AppendUint64(dst, number(a, 8)+number(b, 8))
}

func (m sumMerger) Apply(dst, base, delta []byte) []byte {
	if number(base, 0)+number(delta, 0) == 0 && number(base, 8)+number(delta, 8) == 0 {
		return dst
	}
	return m.Combine(dst, base, delta)
}

// number reads 8 bytes at at, 0 if they are not there.
func number(b []byte, at int) uint64 {
	if len(b) < at+8 {
		return 0
	}
	return binary.BigEndian.Uint64(b[at:])
}

// Group record, keyed by group (4, big-endian): version (1), last id made (8), fresh bound (8): ids in (fresh, last] are
// hot without a mark.
const groupSize = 17

func putGroup(b []byte, last, fresh uint64) []byte {
	b[0] = tableVersion
	binary.BigEndian.PutUint64(b[1:], last)
	binary.BigEndian.PutUint64(b[9:], fresh)
	return b[:groupSize]
}

// metaKey is a key of the meta table; its value, version 1, big-endian: version (1), 1 for a clean stop (1), the
// newest number that the commit covers (8), the same commit's transno, stamped by the store (8).
var metaKey = []byte("meta")

const (
	metaSize    = 18
	metaStampAt = 10
)

// flushedKey is the other key of the meta table. Its value: version (1), and a time in nanoseconds since 1970 (8, big-endian) before which every
// change of an object is in the tables. An OST that keeps no checksums does not write it.
var flushedKey = []byte("flushed")

const flushedSize = 9

// putWhole adds both records of the meta table to tx.
func putWhole(tx *store.Tx, e *env.Env, clean bool, committed uint64, flushed time.Time) {
	tx.Put(tableMeta, metaKey, putMeta(e.Alloc(metaSize), clean, committed), metaStampAt)
	tx.Put(tableMeta, flushedKey, binary.BigEndian.AppendUint64(append(e.Alloc(flushedSize)[:0], tableVersion), uint64(flushed.UnixNano())))
}

func putMeta(b []byte, clean bool, committed uint64) []byte {
	b[0], b[1] = tableVersion, 0
	if clean {
		b[1] = 1
	}
	binary.BigEndian.PutUint64(b[2:], committed)
	binary.BigEndian.PutUint64(b[10:], 0)
	return b[:metaSize]
}
