package boltdev

import (
	"encoding/binary"
	"hash/fnv"
	"testing"

	"github.com/strakefs/strake/store/internal/boltfile"
)

// FuzzMeta gives any meta page a good checksum: to judge it does not panic.
func FuzzMeta(f *testing.F) {
	f.Add([]byte("\xed\xda\x0c\xed\x02\x00\x00\x00\x00\x10\x00\x00"), uint64(1<<20))
	f.Fuzz(func(_ *testing.T, fields []byte, size uint64) {
		page, sum := make([]byte, pageBytes), fnv.New64a()
		copy(page[16:72], fields)
		sum.Write(page[16:72])
		binary.NativeEndian.PutUint64(page[72:], sum.Sum64())
		if m, ok := boltfile.ParseMeta(page); ok {
			_ = checkMeta(m, "db", size)
		}
	})
}
