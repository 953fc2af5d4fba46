package record

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
)

// The table ost_index has a record for each inode and each OST that its layout or default layout Needs:
//
//	key    4 OST index, 16 FID
//	value  1 UserVersion
const (
	UserKeySize = 4 + fid.KeySize
	UserVersion = 1
)

// AppendUserKey appends the key that says that inode f needs an OST.
func AppendUserKey(b []byte, ost layout.OSTIndex, f fid.FID) []byte {
	return f.AppendKey(binary.BigEndian.AppendUint32(b, uint32(ost)))
}

// DecodeUser reads a record of the table ost_index.
func DecodeUser(k, v []byte) (ost layout.OSTIndex, f fid.FID, err error) {
	if len(k) != UserKeySize || len(v) != 1 || v[0] != UserVersion {
		return 0, f, fmt.Errorf("%w: a record of the index by OST", ErrFormat)
	}
	f, err = ParseInodeKey(k[4:])
	return layout.OSTIndex(binary.BigEndian.Uint32(k)), f, err
}

// The cold queue lies in the same table, behind all OSTs. It has the settled files that await coding, the oldest first: in place of an OST's
// index stands coldBit with the seconds from coldEpoch to Layout.ColdSince.
const (
	coldBit   = 1 << 31
	coldEpoch = 1_700_000_000
)

// ColdIndex stands for an OST in the keys of the files that have been cold since a time, in seconds since 1970.
func ColdIndex(since int64) layout.OSTIndex {
	return coldBit | layout.OSTIndex(min(max(since-coldEpoch, 0), coldBit-1))
}

// ColdSince is the inverse of ColdIndex. ok is false for the index of an OST.
func ColdSince(index layout.OSTIndex) (since int64, ok bool) {
	return int64(index&^coldBit) + coldEpoch, index&coldBit != 0
}

// NeededOSTs returns the OSTs that l Needs, in order and each once, in the memory of osts. A ColdIndex follows if the file is in the cold queue.
func NeededOSTs(osts []layout.OSTIndex, l *layout.Layout) []layout.OSTIndex {
	osts = osts[:0]
	for o := range l.Objects {
		osts = append(osts, o.OST)
	}
	for i := range l.Components {
		c := &l.Components[i]
		if c.Pattern == layout.OnMDT || len(c.Stripes) > 0 {
			continue
		}
		osts = append(osts, c.Wanted...)
		if c.StripeOffset >= 0 {
			osts = append(osts, layout.OSTIndex(c.StripeOffset))
		}
	}
	if !l.Unsettled && l.AwaitsCoding() {
		osts = append(osts, ColdIndex(int64(l.ColdSince)))
	}
	slices.Sort(osts)
	return slices.Compact(osts)
}

// IndexStateKey is the key, in the table shapes, of the record that says how much the index covers. Without it the index is absent, and other
// records of its tables mean nothing.
//
//	1  1 if the index is complete, 2 if it is partial
//	…  if partial: the first key of the table inode that it does not cover
const IndexStateKey = "\x00"

// SavedKey is the key, in the table shapes, of the sum of Layout.SavedBlocks over all files. Its value is a count without a shape.
const SavedKey = "\x00\x00"

// DecodeSaved reads the record of SavedKey.
func DecodeSaved(v []byte) (blocks int64, err error) {
	blocks, shape := splitShapeValue(v)
	if blocks <= 0 || len(shape) > 0 {
		return 0, fmt.Errorf("%w: the space that erasure coding saves", ErrFormat)
	}
	return blocks, nil
}

const (
	indexComplete = 1
	indexPartial  = 2
)

// EncodeIndexState returns the record of an index that covers the inodes before key next, or all if next is nil.
func EncodeIndexState(next []byte) []byte {
	if next == nil {
		return []byte{indexComplete}
	}
	return append([]byte{indexPartial}, next...)
}

// DecodeIndexState is the inverse of EncodeIndexState.
func DecodeIndexState(v []byte) (next []byte, err error) {
	switch {
	case len(v) == 1 && v[0] == indexComplete:
		return nil, nil
	case len(v) > 1 && v[0] == indexPartial:
		return bytes.Clone(v[1:]), nil
	}
	return nil, fmt.Errorf("%w: the state of the index by OST", ErrFormat)
}
