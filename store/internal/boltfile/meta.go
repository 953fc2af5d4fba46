package boltfile

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
)

// A meta page of bbolt, little-endian: page header of 16 bytes, magic 4, version 4, page size 4, flags 4, root page 8,
// root sequence 8, freelist page 8, page count 8, transaction 8, FNV-1a checksum of what stands before it, 8.
const (
	metaOffset = 16
	metaSize   = 64
	metaMagic  = 0xED0CDAED
	// NoFreelist is Meta.Freelist of a commit that has stored no such list.
	NoFreelist = ^uint64(0)
	// metaStart is the same in all: magic, version, page size and flags.
	metaStart = "\xed\xda\x0c\xed\x02\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00"
)

// Meta is what a valid meta page says.
type Meta struct {
	PageSize, Root, Freelist, Pages, TxID uint64
}

// ParseMeta reads a meta page; ok is false if it is not valid.
func ParseMeta(page []byte) (m Meta, ok bool) {
	b := page[metaOffset : metaOffset+metaSize]
	le := binary.LittleEndian
	sum := fnv.New64a()
	_, _ = sum.Write(b[:56]) // a hash does not fail
	m = Meta{
		PageSize: uint64(le.Uint32(b[8:])), Root: le.Uint64(b[16:]), Freelist: le.Uint64(b[32:]),
		Pages: le.Uint64(b[40:]), TxID: le.Uint64(b[48:]),
	}
	return m, le.Uint32(b) == metaMagic && le.Uint32(b[4:]) == 2 && le.Uint64(b[56:]) == sum.Sum64()
}

// MetaPages is what a file's two meta pages say.
type MetaPages struct {
	Valid []Meta // newest first
	// Of one that is not valid: the transaction that it names, and whether it could be a mix of two valid ones.
	TxID                  uint64
	MayBeTorn, Unreadable bool
}

// ReadMetas fails only if the host does.
func ReadMetas(pages *Pager) (all MetaPages, err error) {
	for id := range uint64(2) {
		p, err := pages.Read(id, 1)
		if IsFlaw(err) {
			all.Unreadable = true
			continue
		} else if err != nil {
			return all, err
		}
		if m, ok := ParseMeta(p); ok {
			all.Valid = append(all.Valid, m)
		} else {
			all.TxID = m.TxID
			all.MayBeTorn = string(p[metaOffset:metaOffset+len(metaStart)]) == metaStart
		}
	}
	if len(all.Valid) == 2 && all.Valid[1].TxID > all.Valid[0].TxID {
		slices.Reverse(all.Valid)
	}
	return all, nil
}
