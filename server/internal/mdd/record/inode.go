package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/placement"
	"github.com/strakefs/strake/internal/rules/posix"
	"github.com/strakefs/strake/store"
)

// Stamp says which transaction changed something last, and for which client (0: the target itself).
type Stamp struct {
	Transno store.Transno
	Client  uint64
}

// SeveralClients is the client of a stamp whose change followed another client's uncommitted one, so that every client has to treat it as
// foreign. The first change after the commit stamps its own client again.
const SeveralClients = ^uint64(0)

// Followed returns the client for the stamp that replaces s when client makes a change and all up to committed is on disk.
func (s Stamp) Followed(client uint64, committed store.Transno) uint64 {
	if s.Transno > committed && s.Client != client {
		return SeveralClients
	}
	return client
}

// ErrFormat is a record on disk that this version does not read.
var ErrFormat = errors.New("mdt: a record is damaged, or of a later version")

// InodeVersion is the first byte of an inode record.
const InodeVersion = 1

// Bits of an inode record's flags.
const (
	// StateSizeValid: size, blocks and mtime in the record are the file's whole truth.
	StateSizeValid = 1 << iota
	// StateNoLink: made with O_TMPFILE|O_EXCL, link(2) must not give it a name.
	StateNoLink
	// StateMtimeSet: mtime was set by utimes after the last size report, so that a report may move it back.
	StateMtimeSet
	// StateTmpfile: has never had a name.
	StateTmpfile
	// StateWritten: was opened for write or had its size set, so that its objects may hold bytes.
	StateWritten
	// StateChowned: has had another user, group or project, which a client that has it open may still name to OSTs.
	StateChowned
	// StateLost: a placeholder that a repair has made for an inode that is lost. It has a type and names, and gives EIO until it is removed.
	StateLost
	recFlagsEnd
)

// InodeFixed is the length of the part before the sections; offsets of its stamps follow.
const (
	InodeFixed     = 128
	atNlink        = 16
	atSize         = 32
	atMtime        = 60
	atCtime        = 72
	AtOwnStamp     = 96
	AtContentStamp = 112
	atContentCli   = 120
)

// Inode is an inode record in memory. Its sections share memory with the value they were decoded from, so they are replaced, never
// changed in place.
//
// An inode record, numbers big-endian, uvarint where marked v:
//
//	  0  1  version (1)
//	  1  1  flags: 1 size_valid, 2 never linkable, 4 mtime was set, 8 never had a name, 16 written, 32 had another owner, 64 lost
//	  2  2  mode
//	  4  4  uid
//	  8  4  gid
//	 12  4  project
//	 16  4  nlink
//	 20  4  rdev
//	 24  4  inode flags of chattr
//	 28  4  setattr generation
//	 32  8  size in bytes; of a directory the number of its entries
//	 40  8  blocks of 512 bytes, of the objects on OSTs
//	 48 12  atime: seconds, nanoseconds
//	 60 12  mtime
//	 72 12  ctime
//	 84 12  btime
//	 96  8  own stamp: transno of the last change of the inode itself
//	104  8  own stamp: client
//	112  8  content stamp: transno of the last change of a directory's entries; since format 5 also of a file's layout or data
//	120  8  content stamp: client
//	128     sections, each: 1 number, v length, bytes; ascending numbers:
//	        0 layout, 1 default layout of a directory, 2 symlink target, 3 access ACL, 4 default ACL (both as xattrs),
//	        5 parent links (links.go), 6 xattrs (xattr.go), 7 data on the MDT (data.go), 8 its entry of the trash (trash.go),
//	        since format 5 also 9 data ID, and 10 what a keeper knows of itself (keeper.go),
//	        since format 6 also 11 a directory's placement.Dir, and 12 a file's MtimeMark (mtimemark.go)
type Inode struct {
	attr.Attr
	// State holds the State bits, but for StateSizeValid, which is Attr.SizeValid.
	State uint8
	// Unread marks a stand-in for an inode whose record cannot be read. It is never stored.
	Unread bool
	// ObjectsChanged asks the next put of a file to stamp Content. It is never stored.
	ObjectsChanged bool
	// Entries counts a directory's entries.
	Entries uint64
	// Own stamps the last change of the inode itself, Content that of a directory's entries, or of a file's layout or data.
	Own, Content Stamp

	// The sections, of which an absent one is empty. Layouts are encoded as package layout does it.
	Layout, DefaultLayout, Symlink []byte
	ACL, DefaultACL                posix.ACL
	Links                          Links
	Xattrs                         Xattrs
	data, Trash                    []byte
	dataID, kept, placement        []byte
	mtimeMark                      []byte
}

// sections lists the sections by their numbers.
func (n *Inode) sections() [13]*[]byte {
	return [...]*[]byte{&n.Layout, &n.DefaultLayout, &n.Symlink, (*[]byte)(&n.ACL), (*[]byte)(&n.DefaultACL), (*[]byte)(&n.Links),
		(*[]byte)(&n.Xattrs), &n.data, &n.Trash, &n.dataID, &n.kept, &n.placement, &n.mtimeMark}
}

// Posix is n as the rules of permission see it.
func (n *Inode) Posix() posix.Inode { return posix.Inode{Attr: &n.Attr, ACL: n.ACL} }

// Kind is the d_type of entries that lead to n.
func (n *Inode) Kind() uint8 { return uint8(attr.DirentType(n.Mode)) }

// DirLinks is what a name of n adds to the link count of its directory: 1 for the ".." of a subdirectory, else 0.
func (n *Inode) DirLinks() int32 {
	if n.IsDir() {
		return 1
	}
	return 0
}

// DecodeLayout reads a file's layout into l. The error wraps ErrFormat.
func (n *Inode) DecodeLayout(l *layout.Layout) error {
	if err := l.Decode(n.Layout); err != nil {
		return fmt.Errorf("%w: layout of %v: %w", ErrFormat, n.FID, err)
	}
	return nil
}

// Verify reads the sections that Decode does not look into. It leaves the file's layout in l.
func (n *Inode) Verify(l *layout.Layout) error {
	for _, err := range n.Links.All {
		if err != nil {
			return err
		}
	}
	if _, err := n.Xattrs.tally(); err != nil {
		return err
	}
	if err := l.Decode(n.DefaultLayout); err != nil {
		return fmt.Errorf("%w: layout: %w", ErrFormat, err)
	}
	if err := l.Decode(n.Layout); err != nil {
		return fmt.Errorf("%w: layout: %w", ErrFormat, err)
	}
	return nil
}

// PutTime writes t to 12 bytes: seconds, nanoseconds.
func PutTime(b []byte, t attr.Time) {
	binary.BigEndian.PutUint64(b, uint64(t.Sec))
	binary.BigEndian.PutUint32(b[8:], t.Nsec)
}

// GetTime reads what PutTime wrote.
func GetTime(b []byte) attr.Time {
	return attr.Time{Sec: int64(binary.BigEndian.Uint64(b)), Nsec: binary.BigEndian.Uint32(b[8:])}
}

// EncodedSize is an upper bound for the length of n's record.
func (n *Inode) EncodedSize() int {
	size := InodeFixed
	for _, s := range n.sections() {
		if len(*s) > 0 {
			size += 1 + binary.MaxVarintLen32 + len(*s)
		}
	}
	return size
}

// AppendTo appends n's record to b.
func (n *Inode) AppendTo(b []byte) []byte {
	be := binary.BigEndian
	flags := n.State &^ StateSizeValid
	if n.SizeValid {
		flags |= StateSizeValid
	}
	size := n.Size
	if n.IsDir() {
		size = n.Entries
	}
	b = append(b, InodeVersion, flags)
	b = be.AppendUint16(b, uint16(n.Mode))
	for _, v := range [...]uint32{n.UID, n.GID, n.ProjID, n.Nlink, n.Rdev, uint32(n.Flags), n.SetattrGen} {
		b = be.AppendUint32(b, v)
	}
	b = be.AppendUint64(b, size)
	b = be.AppendUint64(b, n.Blocks)
	for _, t := range [...]attr.Time{n.Atime, n.Mtime, n.Ctime, n.Btime} {
		b = be.AppendUint64(b, uint64(t.Sec))
		b = be.AppendUint32(b, t.Nsec)
	}
	for _, v := range [...]uint64{uint64(n.Own.Transno), n.Own.Client, uint64(n.Content.Transno), n.Content.Client} {
		b = be.AppendUint64(b, v)
	}
	for i, section := range n.sections() {
		isOutdated := section == &n.mtimeMark && n.SizeValid
		if s := *section; len(s) > 0 && !isOutdated {
			b = append(b, byte(i))
			b = binary.AppendUvarint(b, uint64(len(s)))
			b = append(b, s...)
		}
	}
	return b
}

// Decode reads the record of f. The sections share v's memory.
func (n *Inode) Decode(f fid.FID, v []byte) error {
	if len(v) < InodeFixed || v[0] != InodeVersion || v[1] >= recFlagsEnd {
		return fmt.Errorf("%w: inode %v: %d bytes", ErrFormat, f, len(v))
	}
	be := binary.BigEndian
	*n = Inode{State: v[1] &^ StateSizeValid}
	n.FID = f
	n.SizeValid = v[1]&StateSizeValid != 0
	n.Mode = uint32(be.Uint16(v[2:]))
	n.UID = be.Uint32(v[4:])
	n.GID = be.Uint32(v[8:])
	n.ProjID = be.Uint32(v[12:])
	n.Nlink = be.Uint32(v[atNlink:])
	n.Rdev = be.Uint32(v[20:])
	n.Flags = attr.Flags(be.Uint32(v[24:]))
	n.SetattrGen = be.Uint32(v[28:])
	n.Size = be.Uint64(v[atSize:])
	n.Blocks = be.Uint64(v[40:])
	n.Atime = GetTime(v[48:])
	n.Mtime = GetTime(v[atMtime:])
	n.Ctime = GetTime(v[atCtime:])
	n.Btime = GetTime(v[84:])
	n.Own = Stamp{Transno: store.Transno(be.Uint64(v[AtOwnStamp:])), Client: be.Uint64(v[104:])}
	n.Content = Stamp{Transno: store.Transno(be.Uint64(v[AtContentStamp:])), Client: be.Uint64(v[atContentCli:])}
	if err := n.decodeSections(v[InodeFixed:]); err != nil {
		return fmt.Errorf("%w: inode %v: %w", ErrFormat, f, err)
	}
	if n.IsDir() {
		n.Entries = n.Size
		n.Size = DirSize(n.Entries)
		n.Blocks = 0 // Earlier versions stored some.
	}
	if !n.IsFile() {
		n.SizeValid = true
	}
	n.HasACL = len(n.ACL) > 0
	return nil
}

func (n *Inode) decodeSections(v []byte) error {
	sections, last := n.sections(), -1
	for len(v) > 0 {
		i := int(v[0])
		size, k := binary.Uvarint(v[1:])
		if i <= last || i >= len(sections) || k <= 0 || size == 0 || size > uint64(len(v)-1-k) {
			return fmt.Errorf("section %d of %d bytes", i, size)
		}
		end := 1 + k + int(size)
		if sections[i] == &n.data && !validData(v[1+k:end]) {
			return fmt.Errorf("what %d bytes say of its data cannot be", size)
		}
		if sections[i] == &n.Trash {
			if t, ok := decodeTrashed(n.FID, v[1+k:end]); !ok || t.Link {
				return fmt.Errorf("an entry of the trash of %d bytes", size)
			}
		}
		if sections[i] == &n.placement {
			if _, err := placement.DecodeDir(v[1+k : end]); err != nil {
				return errors.New(err.Error()) // Its kind would hide that the record is damaged.
			}
		}
		badDataID := sections[i] == &n.dataID && size != fid.KeySize
		badKept := sections[i] == &n.kept && size != keptSize
		badMark := sections[i] == &n.mtimeMark && size != mtimeMarkSize
		if badDataID || badKept || badMark {
			return fmt.Errorf("section %d of %d bytes", i, size)
		}
		*sections[i] = v[1+k : end : end]
		v = v[end:]
		last = i
	}
	return nil
}

// DirSize is the st_size of a directory with so many entries: whole blocks of 4 KiB, 32 bytes an entry. A directory has no st_blocks, so that
// du counts what files take, as quota does.
func DirSize(entries uint64) uint64 { return attr.DirSize(entries) }

// Parent deltas. A delta changes what parallel operations in one directory share; big-endian:
//
//	 0  4  added to nlink, signed
//	 4  8  added to the number of entries, signed
//	12 12  the new mtime: it may lie before the present one, which utimes can have set to any value
//	24 12  the least ctime
//	36  8  content stamp: transno
//	44  8  content stamp: client
//	52  8  what was on disk when the delta was made: a stamp before this one that is newer and another client's is not forgotten
//
// Deltas live in memory until their txg is committed, and are not on disk.
const (
	DeltaSize      = 60
	deltaAtMtime   = 12
	deltaAtCtime   = 24
	DeltaAtContent = 36
	deltaAtHorizon = 52
)

// PutDelta fills b, DeltaSize bytes, except for the transno, which Publish writes. s has the client that makes the change and the newest
// transno on disk.
func PutDelta(b []byte, nlink int32, entries int64, t attr.Time, s Stamp) {
	be := binary.BigEndian
	be.PutUint32(b, uint32(nlink))
	be.PutUint64(b[4:], uint64(entries))
	PutTime(b[deltaAtMtime:], t)
	PutTime(b[deltaAtCtime:], t)
	be.PutUint64(b[DeltaAtContent:], 0)
	be.PutUint64(b[DeltaAtContent+8:], s.Client)
	be.PutUint64(b[deltaAtHorizon:], uint64(s.Transno))
}

// getStamp reads a stamp: transno, client.
func getStamp(b []byte) Stamp {
	return Stamp{Transno: store.Transno(binary.BigEndian.Uint64(b)), Client: binary.BigEndian.Uint64(b[8:])}
}

// putContent writes to b the content stamp that results when delta follows the stamp before.
func putContent(b []byte, before Stamp, delta []byte) {
	now := getStamp(delta[DeltaAtContent:])
	horizon := store.Transno(binary.BigEndian.Uint64(delta[deltaAtHorizon:]))
	binary.BigEndian.PutUint64(b, uint64(now.Transno))
	binary.BigEndian.PutUint64(b[8:], before.Followed(now.Client, horizon))
}

// InodeMerger is the inode table's store.Merger: it applies parent deltas. A directory's record is put whole only under EX of its UPDATE lock,
// so a put never meets a delta in flight.
type InodeMerger struct{}

// Combine implements store.Merger. b is published after a.
func (InodeMerger) Combine(dst, a, b []byte) []byte {
	be := binary.BigEndian
	at := len(dst)
	dst = append(dst, b...)
	d := dst[at:]
	be.PutUint32(d, be.Uint32(a)+be.Uint32(b))
	be.PutUint64(d[4:], be.Uint64(a[4:])+be.Uint64(b[4:]))
	PutTime(d[deltaAtCtime:], GetTime(a[deltaAtCtime:]).Later(GetTime(b[deltaAtCtime:])))
	putContent(d[DeltaAtContent:], getStamp(a[DeltaAtContent:]), b)
	if be.Uint64(b[deltaAtHorizon:]) < be.Uint64(a[DeltaAtContent:]) {
		copy(d[deltaAtHorizon:], a[deltaAtHorizon:DeltaSize]) // a is not on disk either, so what counts is what was before it.
	}
	return dst
}

// Apply implements store.Merger. A directory that is gone stays gone.
func (InodeMerger) Apply(dst, base, delta []byte) []byte {
	if base == nil {
		return dst
	}
	be := binary.BigEndian
	at := len(dst)
	dst = append(dst, base...)
	d := dst[at:]
	be.PutUint32(d[atNlink:], be.Uint32(d[atNlink:])+be.Uint32(delta))
	be.PutUint64(d[atSize:], be.Uint64(d[atSize:])+be.Uint64(delta[4:]))
	copy(d[atMtime:atMtime+12], delta[deltaAtMtime:])
	PutTime(d[atCtime:], GetTime(delta[deltaAtCtime:]).Later(GetTime(d[atCtime:])))
	putContent(d[AtContentStamp:], getStamp(base[AtContentStamp:]), delta)
	return dst
}

// ParseInodeKey reads the key of an inode record.
func ParseInodeKey(k []byte) (fid.FID, error) {
	f, err := fid.FromKey(k)
	if err != nil {
		return f, err
	}
	if len(k) != fid.KeySize || !f.IsFile() {
		return f, fmt.Errorf("%w: the key %x names no inode", ErrFormat, k)
	}
	return f, nil
}

// Salvage reads an inode record that fails Verify, and reports whether it is usable: only if its data, layout and ACLs are whole. Without
// those a file would have zeros for bytes, or more permissions than it had. Other sections that do not decode are dropped, and lost names them,
// except for the parent links, which the next check rebuilds.
func Salvage(f fid.FID, v []byte, n *Inode) (lost []string, usable bool) {
	if n.Decode(f, bytes.Clone(v)) != nil {
		return nil, false
	}
	var l layout.Layout
	if l.Decode(n.DefaultLayout) != nil {
		n.DefaultLayout = nil
		lost = append(lost, "default layout")
	}
	if _, err := n.Xattrs.tally(); err != nil {
		n.Xattrs = nil
		lost = append(lost, "extended attributes")
	}
	unread := n.Links
	for _, next, err := unread.next(); err == nil; _, next, err = unread.next() {
		unread = next
	}
	n.Links = n.Links[:len(n.Links)-len(unread)]
	return lost, n.Verify(&l) == nil
}

// OrphanVersion is the one byte of an orphan's record, whose key is the FID. Every inode without a name that is not in the trash has one, and no other inode.
const OrphanVersion = 1

// DecodeRecord is Decode for a record with its key, as a scan gives them.
func (n *Inode) DecodeRecord(key, v []byte) error {
	f, err := fid.FromKey(key)
	if err != nil {
		return err
	}
	return n.Decode(f, v)
}

// ClearSizeValid clears size_valid in an encoded inode record, and leaves all other bytes as they are.
func ClearSizeValid(v []byte) { v[1] &^= StateSizeValid }

// IsNewer reports whether an inode or entry record was written by a later version.
func IsNewer(v []byte) bool { return len(v) > 0 && v[0] > max(InodeVersion, direntVersion) }

// NoteReport sets ObjectsChanged if a size report, which found the attributes was, has told of writes.
func (n *Inode) NoteReport(was *attr.Attr) {
	if n.SizeValid && (!was.SizeValid || was.Mtime != n.Mtime) {
		n.ObjectsChanged = true
	}
}
