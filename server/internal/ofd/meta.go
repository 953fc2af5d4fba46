package ofd

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
)

// MetaKey is the key in TableMeta of the state of the last commit. Its value is big-endian:
//
//	 0  1  version
//	 1  1  1 after a clean stop
//	 2  8  the newest transno that the commit covers
//	10  8  the store's transno of that commit, stamped by the store
const MetaKey = "meta"

const (
	metaSize    = 18
	metaStampAt = 10
)

// flushedKey is the key in TableMeta of a time before which every change of an object is in the tables. An OST that keeps
// no checksums does not write it. Its value is big-endian:
//
//	0  1  version
//	1  8  nanoseconds since 1970
const flushedKey = "flushed"

const flushedSize = 9

// putMeta adds the record of MetaKey to tx.
func putMeta(tx *store.Tx, e *env.Env, clean bool, committed uint64) {
	v := e.Alloc(metaSize)
	clear(v)
	v[0] = tableVersion
	if clean {
		v[1] = 1
	}
	binary.BigEndian.PutUint64(v[2:], committed)
	tx.Put(TableMeta, []byte(MetaKey), v, metaStampAt)
}

// putFlushed adds the record of flushedKey to tx.
func putFlushed(tx *store.Tx, e *env.Env, flushed time.Time) {
	v := e.Alloc(flushedSize)
	v[0] = tableVersion
	binary.BigEndian.PutUint64(v[1:], uint64(flushed.UnixNano()))
	tx.Put(TableMeta, []byte(flushedKey), v)
}

// DecodeMeta reads the value of MetaKey.
func DecodeMeta(v []byte) (clean bool, committed uint64, err error) {
	if len(v) != metaSize || v[0] != tableVersion {
		return false, 0, fmt.Errorf("a meta record of %d bytes, or of a version that is not known", len(v))
	}
	return v[1] == 1, uint64At(v, 2), nil
}

// DecodeFlushed reads a record of TableMeta, if it is the time before which every change is in the tables.
func DecodeFlushed(k, v []byte) (flushed time.Time, ok bool) {
	if string(k) != flushedKey || len(v) != flushedSize || v[0] != tableVersion {
		return time.Time{}, false
	}
	return time.Unix(0, int64(uint64At(v, 1))), true
}
