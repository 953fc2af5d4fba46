package record

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// Suspect is a file that had both bytes on the MDT and objects when the MDT was set back to an earlier state. It is spliced if one of
// the objects has changed since that state. Its record in the table suspects has the FID as its key; big-endian:
//
//	 0  1  version (1)
//	 1  1  1 if it is known to be spliced, 0 if its OSTs have yet to be asked
//	 2 12  mtime
//	14 12  unverified after
//	26     for each object: OST index (4), group (4), id (8), mark (8)
type Suspect struct {
	Spliced bool
	// Mtime is the file's. An object without a mark counts as changed if it has another one, which is later than UnverifiedAfter.
	Mtime, UnverifiedAfter attr.Time
	Objects                []MarkedObject
}

// SplicedText tells people what is wrong with a spliced file.
const SplicedText = "its first bytes are from before the MDT was set back, and its objects were changed since"

// MarkedObject is an object, and the mark of its OST: see Marks. 0 is none.
type MarkedObject struct {
	layout.Stripe
	Mark uint64
}

const (
	suspectVersion = 1
	suspectFixed   = 26
	markedSize     = 24
	// clockSkew is how far a writer's clock may be behind without hiding a change from a suspect that has no marks.
	clockSkew = 5 * time.Minute
)

// NewSuspect returns the suspect that n is in a state of the time made, which may be zero; false if n cannot be spliced.
func NewSuspect(n *Inode, marks Marks, made time.Time) (s Suspect, ok bool) {
	var l layout.Layout
	if !n.IsFile() || n.IsOrphan() || n.IsKeeper() || n.OnMDT() == 0 || l.Decode(n.Layout) != nil {
		return s, false
	}
	s = Suspect{Mtime: n.Mtime, UnverifiedAfter: n.Ctime}
	if t := attr.TimeOf(made.Add(-clockSkew)); !made.IsZero() && t.Compare(n.Ctime) < 0 {
		s.UnverifiedAfter = t
	}
	for c := range l.Objects {
		if c.State == layout.InSync { // Any of them may have missed a write since. The mover has changed the others.
			s.Objects = append(s.Objects, MarkedObject{c.Stripe, marks[c.OST]})
		}
	}
	return s, len(s.Objects) > 0
}

// Changed reports whether the contents of object o may have changed since the MDT's state. On its OST it now has a data version, the
// version of the last change by a client, and an mtime.
func (s *Suspect) Changed(o MarkedObject, version, written uint64, mtime attr.Time) bool {
	switch {
	case o.Mark == 0:
		return mtime != s.Mtime && mtime.Compare(s.UnverifiedAfter) > 0
	case written > o.Mark:
		return true
	case version > o.Mark: // Only the healer has changed it. If that has brought a later write from another copy, the mtime came along.
		return mtime.Compare(s.Mtime.Later(s.UnverifiedAfter)) > 0
	}
	return false
}

// Encode returns the value of the suspect's record.
func (s *Suspect) Encode() []byte {
	be := binary.BigEndian
	b := make([]byte, suspectFixed, suspectFixed+markedSize*len(s.Objects))
	b[0] = suspectVersion
	if s.Spliced {
		b[1] = 1
	}
	PutTime(b[2:], s.Mtime)
	PutTime(b[14:], s.UnverifiedAfter)
	for _, o := range s.Objects {
		b = be.AppendUint32(be.AppendUint32(b, uint32(o.OST)), o.Object.Group)
		b = be.AppendUint64(be.AppendUint64(b, o.Object.ID), o.Mark)
	}
	return b
}

// DecodeSuspect reads what Encode wrote. The error wraps ErrFormat.
func DecodeSuspect(v []byte) (s Suspect, err error) {
	if len(v) < suspectFixed || v[0] != suspectVersion || v[1] > 1 || (len(v)-suspectFixed)%markedSize != 0 {
		return s, fmt.Errorf("%w: a suspect of %d bytes", ErrFormat, len(v))
	}
	be := binary.BigEndian
	s = Suspect{Spliced: v[1] == 1, Mtime: GetTime(v[2:]), UnverifiedAfter: GetTime(v[14:])}
	for v = v[suspectFixed:]; len(v) > 0; v = v[markedSize:] {
		st := layout.Stripe{OST: layout.OSTIndex(be.Uint32(v)), Object: fid.ObjectID{Group: be.Uint32(v[4:]), ID: be.Uint64(v[8:])}}
		s.Objects = append(s.Objects, MarkedObject{st, be.Uint64(v[16:])})
	}
	return s, nil
}

// MarksKey is the key of the Marks in the table suspects. Only a backup has the record, and the database restored from it until its first start.
const MarksKey = "marks"

// Marks has, for each OST that was up when a backup began, the number of its newest change then. The record is a row of OST
// index (4) and number (8), big-endian.
type Marks map[layout.OSTIndex]uint64

// Encode returns the value of the record.
func (m Marks) Encode() (b []byte) {
	for ost, n := range m {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(b, uint32(ost)), n)
	}
	return b
}

// DecodeMarks reads what Encode wrote. A record that does not decode has no marks.
func DecodeMarks(v []byte) Marks {
	m := Marks{}
	for ; len(v) > 0 && len(v)%12 == 0; v = v[12:] {
		m[layout.OSTIndex(binary.BigEndian.Uint32(v))] = binary.BigEndian.Uint64(v[4:])
	}
	return m
}
