package record

import (
	"encoding/binary"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
)

// MtimeMarkFormat is the first on-disk format in which an inode record may have an MtimeMark.
const MtimeMarkFormat = 6

// MtimeMark is a file's ctime before the first change that left its mtime alone, in one setattr generation. A record keeps it only while
// its size is not valid. The section, big-endian:
//
//	0  4  setattr generation
//	4 12  ctime: seconds, nanoseconds
type MtimeMark struct {
	Gen   uint32
	Ctime attr.Time
}

const mtimeMarkSize = 16

// MtimeMark returns n's mark, which may be of an earlier generation.
func (n *Inode) MtimeMark() (mark MtimeMark, found bool) {
	if len(n.mtimeMark) == 0 {
		return MtimeMark{}, false
	}
	return MtimeMark{Gen: binary.BigEndian.Uint32(n.mtimeMark), Ctime: GetTime(n.mtimeMark[4:])}, true
}

// SetMtimeMark replaces n's mark, in the memory of e.
func (n *Inode) SetMtimeMark(e *env.Env, mark MtimeMark) {
	n.mtimeMark = e.Alloc(mtimeMarkSize)
	binary.BigEndian.PutUint32(n.mtimeMark, mark.Gen)
	PutTime(n.mtimeMark[4:], mark.Ctime)
}

// DropMtimeMark removes n's mark.
func (n *Inode) DropMtimeMark() { n.mtimeMark = nil }
