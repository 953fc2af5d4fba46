package record

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/virtual"
)

// Trashed is an entry of the trash: a name that was removed. An inode that has lost its last name carries its entry as a section, and the table
// trash has a copy of that, as an index by time. Other names of a file are in the table alone.
//
// The value, big-endian:
//
//	 0  1  version: 1, or 2 if Extended
//	 1  1  flags: 1 Link, 2 OwnProject; in version 2 also 4 temporary
//	 2  8  time of the removal, in nanoseconds since the epoch
//	10 12  uid, gid, project
//	22  8  bytes
//	30  …  one parent link (links.go)
//
// Version 2, since format 5, goes on behind the link:
//
//	 0  8  bytes of the objects, with all copies
//	 8  8  bytes on the MDT
//	16  8  removal
//	24  4  pid
//	28  …  program, ProgramMax bytes at most
//
// The key:
//
//	 0  8  time of the removal
//	 8  8  inode number
//	16  4  CRC-32 of the parent link, for names of one file that are removed at the same time
type Trashed struct {
	FID       fid.FID
	RemovedNs int64
	At        Link
	// Link says that the inode had other names. OwnProject says that its project was not that of its directory.
	Link, OwnProject bool
	// UID, GID, Project and Bytes follow the inode. With Link the owner is that at the time of the removal, and Bytes is 0.
	UID, GID, Project uint32
	Bytes             uint64
	// Extended says that the remaining fields are stored. OSTBytes and MDTBytes follow the inode as Bytes does.
	Extended           bool
	OSTBytes, MDTBytes uint64
	By                 virtual.Remover
}

const (
	trashVersion   = 1
	trashFixed     = 30
	trashExtended  = 2
	trashExtension = 28
	// ProgramMax bounds the name of a remover's program.
	ProgramMax = 15
	// TrashKeySize is the length of a key of the table trash.
	TrashKeySize = 20
)

// Encode returns the entry's key and value, in e's memory.
func (t *Trashed) Encode(e *env.Env) (key, value []byte) {
	be := binary.BigEndian
	size := trashFixed + LinkSizeMax - attr.NameMax + len(t.At.Name) + trashExtension + len(t.By.Program)
	value = append(e.Alloc(size)[:0], trashVersion, 0)
	if t.Link {
		value[1] |= 1
	}
	if t.OwnProject {
		value[1] |= 2
	}
	value = be.AppendUint64(value, uint64(t.RemovedNs))
	value = be.AppendUint32(be.AppendUint32(be.AppendUint32(value, t.UID), t.GID), t.Project)
	value = AppendLink(be.AppendUint64(value, t.Bytes), t.At)
	key = be.AppendUint64(AppendTrashTime(e.Alloc(TrashKeySize)[:0], t.RemovedNs), t.FID.Ino())
	key = be.AppendUint32(key, crc32.ChecksumIEEE(value[trashFixed:]))
	if !t.Extended {
		return key, value
	}
	value[0] = trashExtended
	if t.By.Temporary {
		value[1] |= 4
	}
	value = be.AppendUint64(value, t.OSTBytes)
	value = be.AppendUint64(value, t.MDTBytes)
	value = be.AppendUint64(value, t.By.Removal)
	value = be.AppendUint32(value, t.By.PID)
	return key, append(value, t.By.Program...)
}

// AppendTrashTime appends what the keys of the entries of one time begin with.
func AppendTrashTime(b []byte, ns int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(ns)) }

// DecodeTrashed reads a record of the table. The name shares the value's memory. The error wraps ErrFormat.
func DecodeTrashed(key, value []byte) (Trashed, error) {
	if len(key) == TrashKeySize {
		be := binary.BigEndian
		t, ok := decodeTrashed(fid.FromIno(be.Uint64(key[8:])), value)
		if t.Extended {
			value = value[:len(value)-trashExtension-len(t.By.Program)]
		}
		if ok && t.FID.IsFile() && t.RemovedNs == int64(be.Uint64(key)) && be.Uint32(key[16:]) == crc32.ChecksumIEEE(value[trashFixed:]) {
			return t, nil
		}
	}
	return Trashed{}, fmt.Errorf("%w: entry %x of the trash, of %d bytes", ErrFormat, key, len(value))
}

func decodeTrashed(f fid.FID, v []byte) (Trashed, bool) {
	if len(v) <= trashFixed {
		return Trashed{}, false
	}
	be := binary.BigEndian
	at, rest, err := Links(v[trashFixed:]).next()
	t := Trashed{FID: f, RemovedNs: int64(be.Uint64(v[2:])), At: at, Link: v[1]&1 != 0, OwnProject: v[1]&2 != 0,
		UID: be.Uint32(v[10:]), GID: be.Uint32(v[14:]), Project: be.Uint32(v[18:]), Bytes: be.Uint64(v[22:])}
	if err != nil || v[0] != trashExtended {
		return t, err == nil && v[0] == trashVersion && v[1] <= 3 && len(rest) == 0
	}
	if v[1] > 7 || len(rest) < trashExtension || len(rest) > trashExtension+ProgramMax {
		return Trashed{}, false
	}
	t.Extended = true
	t.OSTBytes = be.Uint64(rest)
	t.MDTBytes = be.Uint64(rest[8:])
	t.By = virtual.Remover{
		Removal: be.Uint64(rest[16:]), PID: be.Uint32(rest[24:]), Program: string(rest[trashExtension:]), Temporary: v[1]&4 != 0,
	}
	return t, true
}

// InTrash reports whether the trash keeps n, which has no name then.
func (n *Inode) InTrash() bool { return len(n.Trash) > 0 }

// IsOrphan reports whether n ends with its last close.
func (n *Inode) IsOrphan() bool { return n.Nlink == 0 && !n.InTrash() && !n.IsKeeper() }

// Trashed returns the entry of an inode that is InTrash.
func (n *Inode) Trashed() Trashed {
	t, _ := decodeTrashed(n.FID, n.Trash) // Decode has checked it.
	return t
}

// PurgeMark records that the trash has purged, unasked, something that a user had in a directory. Marks follow the entries in the table trash.
//
//	key    0  1  PurgeMarkPrefix
//	       1  8  inode number of the directory
//	       9  4  uid
//	value  0  8  the latest time of removal among the purged entries
//	       8  8  their removal, since format 5; left out if it is unknown, or if there were several within a minute
type PurgeMark struct {
	Dir       fid.FID
	UID       uint32
	RemovedNs int64
	Removal   uint64
}

// PurgeMarkPrefix begins the key of a PurgeMark, and that of no entry.
const PurgeMarkPrefix = "\xff"

const purgeMarkKeySize = 13

// Mark returns the mark that the purge of t leaves.
func (t *Trashed) Mark() PurgeMark { return PurgeMark{t.At.Dir, t.UID, t.RemovedNs, t.By.Removal} }

// Encode returns the mark's key and value, in e's memory.
func (m PurgeMark) Encode(e *env.Env) (key, value []byte) {
	be := binary.BigEndian
	key = append(e.Alloc(purgeMarkKeySize)[:0], PurgeMarkPrefix...)
	value = AppendTrashTime(e.Alloc(16)[:0], m.RemovedNs)
	if m.Removal != 0 {
		value = be.AppendUint64(value, m.Removal)
	}
	return be.AppendUint32(be.AppendUint64(key, m.Dir.Ino()), m.UID), value
}

// DecodePurgeMark returns false for a record of the table that is no mark.
func DecodePurgeMark(key, value []byte) (PurgeMark, bool) {
	validKey := len(key) == purgeMarkKeySize && key[0] == PurgeMarkPrefix[0]
	validValue := len(value) == 8 || len(value) == 16
	if !validKey || !validValue {
		return PurgeMark{}, false
	}
	be := binary.BigEndian
	m := PurgeMark{Dir: fid.FromIno(be.Uint64(key[1:])), UID: be.Uint32(key[9:]), RemovedNs: int64(be.Uint64(value))}
	if len(value) == 16 {
		m.Removal = be.Uint64(value[8:])
	}
	return m, true
}
