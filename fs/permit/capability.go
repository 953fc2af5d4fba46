package permit

import (
	"crypto/subtle"
	"encoding/binary"
	"time"

	"github.com/strakefs/strake/fs/fid"
)

// Mode is what a capability allows.
type Mode uint8

// The modes; a capability may have both.
const (
	Read Mode = 1 << iota
	Write
)

// Object names an object in the whole file system.
type Object struct {
	OST uint32
	ID  fid.ObjectID
}

// Capability is a permit for one object. Encoded it has Size bytes, big-endian:
//
//	 0  1  key number: 1 + the key's generation, modulo 256
//	 1  1  mode
//	 2 16  object: index of the OST (4), group (4), id (8)
//	18 12  file: sequence (8), object id (4)
//	30 12  uid, gid and project of the file, as the file system has them
//	42  8  when it was made, in nanoseconds of the MGS's clock
//	50  4  lifetime in milliseconds
//	54  4  serial of the nodemaps
//	58 16  signature of all that and of the holder
type Capability struct {
	Mode              Mode
	Object            Object
	File              fid.FID
	UID, GID, Project uint32
	MadeNsec          int64
	Lifetime          time.Duration
	Serial            uint32
	// Generation is the low byte of that of the key.
	Generation uint8
}

const (
	// Size is the length of an encoded capability.
	Size = signedSize + SealSize
	// BatchMax is how many capabilities one answer has at most: 37 KiB, which fit a frame beside the layout.
	BatchMax = 512

	signedSize = 58
)

// Append adds c to b, signed for h.
func (k *Key) Append(b []byte, h *Holder, c *Capability) []byte {
	be, at := binary.BigEndian, len(b)
	b = append(b, c.Generation+1, byte(c.Mode))
	b = be.AppendUint64(be.AppendUint32(be.AppendUint32(b, c.Object.OST), c.Object.ID.Group), c.Object.ID.ID)
	b = be.AppendUint32(be.AppendUint64(b, uint64(c.File.Seq)), c.File.OID)
	b = be.AppendUint32(be.AppendUint32(be.AppendUint32(b, c.UID), c.GID), c.Project)
	b = be.AppendUint32(be.AppendUint64(b, uint64(c.MadeNsec)), uint32(c.Lifetime.Milliseconds()))
	b = be.AppendUint32(b, c.Serial)
	sum := k.sign(forCapability, h, b[at:])
	return append(b, sum[:]...)
}

// Open decodes b, which may be anything, and reports whether it is a capability that was signed with k for h. It may be old.
func (k *Key) Open(b []byte, h *Holder) (Capability, bool) {
	if len(b) != Size {
		return Capability{}, false
	}
	if sum := k.sign(forCapability, h, b[:signedSize]); subtle.ConstantTimeCompare(sum[:], b[signedSize:]) != 1 {
		return Capability{}, false
	}
	be := binary.BigEndian
	return Capability{
		Mode: Mode(b[1]), Object: objectOf(b), File: fid.FID{Seq: fid.Seq(be.Uint64(b[18:])), OID: be.Uint32(b[26:])},
		UID: be.Uint32(b[30:]), GID: be.Uint32(b[34:]), Project: be.Uint32(b[38:]),
		MadeNsec: int64(be.Uint64(b[42:])), Lifetime: lifetimeOf(b), Serial: be.Uint32(b[54:]), Generation: b[0] - 1,
	}, true
}

// Open is Key.Open with each of the keys, which may be nil. retired says that b is genuine, and counts for nothing.
func (k *Keys) Open(b []byte, h *Holder) (c Capability, retired, genuine bool) {
	if k == nil {
		return c, false, false
	}
	c, genuine = k.Signing.Open(b, h)
	for i := len(k.Others) - 1; i >= 0 && !genuine; i-- {
		c, genuine = k.Others[i].Key.Open(b, h)
		retired = genuine && k.Others[i].RetiredNsec != 0
	}
	return c, retired, genuine
}

// OfLaterKey returns the capability b if a is empty or of an earlier key, and else a.
func OfLaterKey(a, b []byte) []byte {
	if len(a) == 0 || isOfEarlierKey(a, b) {
		return b
	}
	return a
}

func isOfEarlierKey(a, b []byte) bool { return len(a) > 0 && len(b) > 0 && int8(a[0]-b[0]) < 0 }

// Allows reports whether there are capabilities, and the first one allows one of the modes m.
func Allows(capabilities []byte, m Mode) bool {
	return len(capabilities) >= Size && Mode(capabilities[1])&m != 0
}

// Find returns the first of some capabilities that is for o, and nil if none is.
func Find(capabilities []byte, o Object) []byte {
	for c := capabilities; len(c) >= Size; c = c[Size:] {
		if objectOf(c) == o {
			return c[:Size:Size]
		}
	}
	return nil
}

// aheadMax is how far in the future a capability may have been made: an OST's word of the clock was some time on its way.
const aheadMax = time.Minute

// Old reports whether c has to be renewed, at a time of the MGS's clock and under the nodemaps of a serial.
func (c *Capability) Old(nowNsec int64, serial uint32) bool {
	age := time.Duration(nowNsec - c.MadeNsec)
	return age >= c.Lifetime || age < -aheadMax || c.Serial < serial
}

// Lapsed reports whether c has been old for another lifetime and a minute. When the MDS goes down, a client that renews in time keeps capabilities that have
// not lapsed for as long as any other client has one that is not old.
func (c *Capability) Lapsed(nowNsec int64) bool {
	return time.Duration(nowNsec-c.MadeNsec) >= 2*c.Lifetime+time.Minute
}

func objectOf(b []byte) Object {
	be := binary.BigEndian
	return Object{be.Uint32(b[2:]), fid.ObjectID{Group: be.Uint32(b[6:]), ID: be.Uint64(b[10:])}}
}

func lifetimeOf(b []byte) time.Duration {
	return time.Duration(binary.BigEndian.Uint32(b[50:])) * time.Millisecond
}
