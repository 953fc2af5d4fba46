package boltdev

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"slices"
)

// A meta page of bbolt, little-endian: page header of 16 bytes, magic 4, version 4, page size 4, flags 4, root page 8,
// root sequence 8, freelist page 8, page count 8, transaction 8, FNV-1a checksum of what stands before it, 8.
const (
	metaOffset = 16
	metaSize   = 64
	metaMagic  = 0xED0CDAED
	noFreelist = ^uint64(0)
	// metaStart is the same in all: magic, version, page size and flags.
	metaStart = "\xed\xda\x0c\xed\x02\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00"
)

// meta is what a valid meta page says.
type meta struct {
	pageSize, root, freelist, pages, txid uint64
}

// parseMeta reads a meta page; ok is false if it is not valid.
func parseMeta(page []byte) (m meta, ok bool) {
	b := page[metaOffset : metaOffset+metaSize]
	le := binary.LittleEndian
	sum := fnv.New64a()
	_, _ = sum.Write(b[:56]) // a hash does not fail
	m = meta{
		pageSize: uint64(le.Uint32(b[8:])), root: le.Uint64(b[16:]), freelist: le.Uint64(b[32:]),
		pages: le.Uint64(b[40:]), txid: le.Uint64(b[48:]),
	}
	return m, le.Uint32(b) == metaMagic && le.Uint32(b[4:]) == 2 && le.Uint64(b[56:]) == sum.Sum64()
}

// metaPages is what a file's two meta pages say.
type metaPages struct {
	valid []meta // newest first
	// Of one that is not valid: the transaction that it names, and whether it could be a mix of two valid ones.
	txid                  uint64
	mayBeTorn, unreadable bool
}

// readMetas fails only if the host does.
func readMetas(pages *pager) (all metaPages, err error) {
	for id := range uint64(2) {
		p, err := pages.read(id, 1)
		if isFlaw(err) {
			all.unreadable = true
			continue
		} else if err != nil {
			return all, err
		}
		if m, ok := parseMeta(p); ok {
			all.valid = append(all.valid, m)
		} else {
			all.txid, all.mayBeTorn = m.txid, string(p[metaOffset:metaOffset+len(metaStart)]) == metaStart
		}
	}
	if len(all.valid) == 2 && all.valid[1].txid > all.valid[0].txid {
		slices.Reverse(all.valid)
	}
	return all, nil
}

// check compares a meta page with the file's size.
func (m meta) check(path string, size uint64) error {
	pageSize := uint64(boltOptions().PageSize)
	switch {
	case m.pageSize != pageSize:
		return fmt.Errorf("%w: %s has pages of %d bytes, want %d", ErrCorrupt, path, m.pageSize, pageSize)
	case m.pages > size/pageSize:
		return fmt.Errorf("%w: %s is truncated to %d bytes, its pages need %d", ErrCorrupt, path, size, m.pages*pageSize)
	case m.root >= m.pages || m.freelist != noFreelist && m.freelist >= m.pages:
		return fmt.Errorf("%w: %s has a meta page that points outside", ErrCorrupt, path)
	}
	return nil
}
