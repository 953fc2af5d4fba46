package wire_test

import (
	"testing"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

func readBody(t testing.TB, offset uint64, length uint32) []byte {
	body, err := (&wirepb.ReadRequest{Object: &wirepb.Object{Id: 7}, Offset: offset, Length: length, Lock: 9}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func TestReadBufferSize(t *testing.T) {
	for _, tc := range []struct {
		name string
		body []byte
		want int
	}{
		{"a page", readBody(t, 8192, 4096), 4096},
		{"across two pages", readBody(t, 4095, 2), 8192},
		{"the largest", readBody(t, 1, wire.BulkMax), wire.BulkMax},
		{"too long", readBody(t, 0, wire.BulkMax+1), wire.BulkMax},
		{"no length", nil, wire.BulkMax},
		{"the last length counts", append(readBody(t, 0, 1), readBody(t, 0, 1<<20)...), 1 << 20},
		{"cut short", readBody(t, 0, 1)[:3], wire.BulkMax},
	} {
		if got := wire.ReadBufferSize(tc.body); got != tc.want {
			t.Errorf("%s: %d, want %d", tc.name, got, tc.want)
		}
	}
}

// No body gets a larger reply than it is charged for.
func FuzzReadBufferSize(f *testing.F) {
	f.Add(readBody(f, 4095, 1<<20))
	f.Fuzz(func(t *testing.T, body []byte) {
		size := wire.ReadBufferSize(body)
		var r wirepb.ReadRequest
		if size > wire.BulkMax || r.UnmarshalVT(body) == nil && size < int(min(r.Length, wire.BulkMax)) {
			t.Errorf("%d bytes for a read of %d", size, r.Length)
		}
	})
}
