package mdc

import (
	"testing"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// FuzzDecodeAhead: the entries of an accepted reply are of the files that were asked for, and their bytes are exactly the bulk.
func FuzzDecodeAhead(f *testing.F) {
	q := &wirepb.OpenAheadRequest{Files: []*wirepb.AheadFile{{Seq: 5, Oid: 1, Handle: wire.ClientHandle | 1, DataRoom: 10}, {Seq: 5, Oid: 2, DataRoom: 10}}}
	entry, _ := (&wirepb.EntryReply{Attr: &wirepb.Attr{Seq: 5, Oid: 1}, Handle: wire.ClientHandle | 1}).MarshalVT()
	noHandle, _ := (&wirepb.EntryReply{Attr: &wirepb.Attr{Seq: 5, Oid: 1}}).MarshalVT()
	for _, entries := range [][][]byte{{entry, nil}, {entry, entry}, {noHandle, nil}, {nil, nil}, {entry}, {{0xff}, nil}} {
		for _, sizes := range [][]uint32{{3, 0}, {4, 0}, {3}} {
			b, _ := (&wirepb.OpenAheadReply{Entries: entries, DataSizes: sizes}).MarshalVT()
			f.Add(b, uint16(3))
		}
	}
	f.Fuzz(func(t *testing.T, body []byte, bulkSize uint16) {
		var reply wirepb.OpenAheadReply
		if reply.UnmarshalVT(body) != nil {
			return
		}
		entries, err := decodeAhead(q, &reply, int(bulkSize))
		if err != nil {
			return
		}
		size := 0
		for i, file := range q.Files {
			if p := entries[i]; p != nil {
				if p.Attr.Seq != file.Seq || p.Attr.Oid != file.Oid || p.Handle != file.Handle {
					t.Fatalf("entry %d is %v", i, p)
				}
				size += int(reply.DataSizes[i])
			}
		}
		if size != int(bulkSize) {
			t.Fatalf("the files have %d bytes, and the bulk has %d", size, bulkSize)
		}
	})
}
