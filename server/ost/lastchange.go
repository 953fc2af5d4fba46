package ost

import (
	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/server/internal/ofd"
)

// DecodeLastChange reads the data version and the mtime from the value of an object's record. It stays for programs of earlier releases.
func DecodeLastChange(v []byte) (version uint64, mtime attr.Time, err error) {
	last, err := ofd.DecodeLastChange(v)
	return last.DataVersion, last.Mtime, err
}
