package permit

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/strakefs/strake/fs/fid"
)

// Key is the secret that the servers of a file system share. No method allocates.
type Key [32]byte

// Keys are all that a server knows. Others is empty until the keys are replaced for the first time.
type Keys struct {
	Signing Key
	// Generation counts the keys before Signing.
	Generation uint32
	Others     []OtherKey
}

// Valid yields the keys whose signatures count, the one that signs first. k may be nil.
func (k *Keys) Valid(yield func(*Key) bool) {
	if k == nil || !yield(&k.Signing) {
		return
	}
	for i := range k.Others {
		if k.Others[i].RetiredNsec == 0 && !yield(&k.Others[i].Key) {
			return
		}
	}
}

// OtherKey is one that does not sign. RetiredNsec is the time of the MGS's clock at which it was retired, and 0 while it is valid.
// A retired key only tells a capability that must be renewed from a forged one.
type OtherKey struct {
	Key         Key   `json:"key"`
	RetiredNsec int64 `json:"retired_nsec,omitempty"`
}

// Holder is who a signature is for: the mount's uuid (16 bytes) and the node's number (8, big-endian).
type Holder [24]byte

// HolderOf is a mount of a node; a node without a certificate has the number 0.
func HolderOf(uuid [16]byte, node uint64) (h Holder) {
	copy(h[:], uuid[:])
	binary.BigEndian.PutUint64(h[16:], node)
	return h
}

// SealSize is the length of a signature.
const SealSize = 16

// What a signature is for. One kind never passes for another.
const (
	forCapability = 1 + iota
	forTicket
	forSeal
)

// sign is the first half of HMAC-SHA-256 (RFC 2104) over purpose, holder and text. Package crypto/hmac allocates for each key that it is given.
func (k *Key) sign(purpose byte, h *Holder, text []byte) [SealSize]byte {
	var inner [sha256.BlockSize + 1 + len(h)]byte
	var outer [sha256.BlockSize + sha256.Size]byte
	copy(inner[:], k[:])
	for i := range sha256.BlockSize {
		inner[i], outer[i] = inner[i]^0x36, inner[i]^0x5c
	}
	inner[sha256.BlockSize] = purpose
	copy(inner[sha256.BlockSize+1:], h[:])
	d := sha256.New()
	d.Write(inner[:])
	d.Write(text)
	sum := sha256.Sum256(d.Sum(outer[:sha256.BlockSize]))
	return [SealSize]byte(sum[:])
}

// Ticket proves that h was allowed to open f in a mode, in one life of its export. Its 64 bits can be guessed at only while an MDT waits for its clients.
func (k *Key) Ticket(h *Holder, life uint64, f fid.FID, m Mode) uint64 {
	var b [fid.KeySize + 1 + 8]byte
	sum := k.sign(forTicket, h, binary.BigEndian.AppendUint64(append(f.AppendKey(b[:0]), byte(m)), life))
	return binary.BigEndian.Uint64(sum[:])
}

// Seal proves that h has made the change that text describes.
func (k *Key) Seal(h *Holder, text []byte) [SealSize]byte { return k.sign(forSeal, h, text) }
