package wire

import "google.golang.org/protobuf/encoding/protowire"

// Field numbers of wirepb.ReadRequest.
const (
	readOffsetField = 2
	readLengthField = 3
)

// ReadBufferSize is the memory that a server needs for the reply to the READ with this body: its length, widened to whole pages of SumPage
// bytes. It is BulkMax at most, and for a body that is malformed or states no length. It does not allocate.
func ReadBufferSize(body []byte) int {
	var offset, length uint64
	for len(body) > 0 {
		field, kind, n := protowire.ConsumeTag(body)
		if n < 0 {
			return BulkMax
		}
		body = body[n:]
		switch {
		case kind == protowire.VarintType && field == readOffsetField:
			offset, n = protowire.ConsumeVarint(body)
		case kind == protowire.VarintType && field == readLengthField:
			length, n = protowire.ConsumeVarint(body)
		default:
			n = protowire.ConsumeFieldValue(field, kind, body)
		}
		if n < 0 {
			return BulkMax
		}
		body = body[n:]
	}
	if length == 0 || length > BulkMax {
		return BulkMax
	}
	if offset == Scattered { // Its last run may have a part of a page at each end.
		return int(min(length+2*SumPage, BulkMax))
	}
	pages := (offset%SumPage + length + SumPage - 1) / SumPage
	return int(min(pages*SumPage, BulkMax))
}
