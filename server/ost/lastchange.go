package ost

import "github.com/strakefs/strake/fs/attr"

// DecodeLastChange reads the data version and the mtime from the value of an object's record.
func DecodeLastChange(v []byte) (version uint64, mtime attr.Time, err error) {
	var r record
	err = r.parse(v)
	return r.upTo, r.mtime, err
}
