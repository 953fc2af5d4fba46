package record

import (
	"encoding/binary"
	"fmt"

	"github.com/dchest/siphash"
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/store"
)

// Cookies below FirstCookie are kept: 0 is the start, 1 is ".", 2 is "..".
const (
	CookieDot    = 1
	CookieDotDot = 2
	FirstCookie  = 4
	// OrdinalBits is the width of the number that tells entries with equal hashes apart. A run of 128 is full: with a
	// keyed 56-bit hash nobody can make one, and chance will not.
	OrdinalBits = 7
	Ordinals    = 1 << OrdinalBits
	hashBits    = 56
	CookieLimit = uint64(1) << (hashBits + OrdinalBits)
	// CookieLost is that of an entry without a name, which marks a directory that has lost entries.
	CookieLost = CookieLimit + 1
)

// NameHash is the 56-bit keyed hash of a name, never 0, so that every cookie is above the kept ones.
type NameHash uint64

// HashKey is the key of the file system's hash of names.
type HashKey struct {
	k0, k1 uint64
	// Mask has all 56 bits of a hash set. Tests clear bits to make names collide.
	Mask NameHash
}

// HashKeyOf reads the 16 key bytes, little-endian halves.
func HashKeyOf(b []byte) HashKey {
	return HashKey{k0: binary.LittleEndian.Uint64(b), k1: binary.LittleEndian.Uint64(b[8:]), Mask: 1<<hashBits - 1}
}

// sum is SipHash-2-4 of b. Cookies on disk are made from it, so it can never change.
func (k HashKey) sum(b []byte) uint64 { return siphash.Hash(k.k0, k.k1, b) }

// Hash returns the hash of a name.
func (k HashKey) Hash(b []byte) NameHash {
	if h := NameHash(k.sum(b)>>(64-hashBits)) & k.Mask; h != 0 {
		return h
	}
	return 1
}

// Cookie returns the cookie of an ordinal in the hash's run.
func (h NameHash) Cookie(ordinal int) uint64 { return uint64(h)<<OrdinalBits | uint64(ordinal) }

// DirentKeySize is the length of an entry's key:
//
//	 0 16  FID of the directory
//	16  8  cookie: hash of the name << 7 | ordinal
const DirentKeySize = fid.KeySize + 8

// AppendDirentKey appends an entry's key to b.
func AppendDirentKey(b []byte, dir fid.FID, cookie uint64) []byte {
	return binary.BigEndian.AppendUint64(dir.AppendKey(b), cookie)
}

// CookieOf is the cookie in an entry's key.
func CookieOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[fid.KeySize:]) }

// direntVersion is the first byte of an entry's value, big-endian:
//
//	 0  1  version (1)
//	 1  1  d_type of the child; bit 128 of ordinal 0: the run of its hash has, or had, more ordinals
//	 2 16  FID of the child
//	18  8  stamp: transno of the entry's last change
//	26  8  stamp: client
//	34     name
//
// Ordinal 0 of a run that has more keeps its place when its entry goes: as a value without a name. So an absent ordinal 0
// says that no name of this hash is there, and a lookup or create is one read.
const (
	direntVersion = 1
	direntRun     = 0x80
	DirentAtStamp = 18
	DirentFixed   = 34
)

// Dirent is an entry in memory. Name shares memory with the value it was decoded from.
type Dirent struct {
	Cookie uint64
	Kind   uint8
	Run    bool
	Child  fid.FID
	Stamp  Stamp
	Name   []byte
}

// AppendTo appends the entry's value to b.
func (d *Dirent) AppendTo(b []byte) []byte {
	kind := d.Kind
	if d.Run {
		kind |= direntRun
	}
	b = append(b, direntVersion, kind)
	b = d.Child.AppendKey(b)
	b = binary.BigEndian.AppendUint64(b, uint64(d.Stamp.Transno))
	b = binary.BigEndian.AppendUint64(b, d.Stamp.Client)
	return append(b, d.Name...)
}

// Decode reads an entry's record.
func (d *Dirent) Decode(key, v []byte) error {
	if len(key) != DirentKeySize || len(v) < DirentFixed || v[0] != direntVersion {
		return fmt.Errorf("%w: entry of %d and %d bytes", ErrFormat, len(key), len(v))
	}
	be := binary.BigEndian
	child, err := fid.FromKey(v[2:])
	if err != nil {
		return err
	}
	*d = Dirent{
		Cookie: be.Uint64(key[fid.KeySize:]), Kind: v[1] &^ direntRun, Run: v[1]&direntRun != 0, Child: child,
		Stamp: Stamp{Transno: store.Transno(be.Uint64(v[DirentAtStamp:])), Client: be.Uint64(v[DirentAtStamp+8:])},
		Name:  v[DirentFixed:],
	}
	return nil
}

// IsDir reports whether the entry's type is that of a directory.
func (d *Dirent) IsDir() bool { return d.Kind == attr.TypeDir>>12 }

// Entry returns an entry that leads to n under a name. Its cookie and stamp are set when it is inserted.
func (n *Inode) Entry(name []byte) Dirent { return Dirent{Kind: n.Kind(), Child: n.FID, Name: name} }
