package rebuild

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file serves READ, which returns one mirror's bytes whether or not it is in sync.

// salvageBytes is the most of one reply: in base64 it has to fit into an extended attribute.
const salvageBytes = 44 << 10

// salvageCursor is where a READ stands in the file. As a cursor it is its fields, big-endian.
type salvageCursor struct{ Offset, Size uint64 }

// salvage is one READ.
type salvage struct {
	files  *heal.Files
	copier *copier
	view   *view
	file   *heal.File
	mirror uint16
	reply  wirepb.MirrorReply
}

func (mh *mirrorHandler) readMirror(
	ctx context.Context, f fid.FID, request *wirepb.MirrorRequest,
) (*wirepb.MirrorReply, error) {
	var at salvageCursor
	_, err := binary.Decode(request.Cursor, binary.BigEndian, &at)
	malformed := err != nil && len(request.Cursor) > 0
	outOfRange := at.Offset > at.Size || at.Size > attr.SizeMax
	if malformed || outOfRange || len(request.Mirrors) != 1 {
		return nil, status.Errorf(status.Invalid, "%s: READ needs one mirror, and the cursor of its last reply", mh.name)
	}
	s := &salvage{files: mh.files, copier: mh.copier, mirror: uint16(request.Mirrors[0])}
	if s.file, err = mh.files.File(f); err != nil {
		return nil, err
	}
	if s.view, err = mh.osts.awaitOSTs(ctx, s.file.Layout.Needs); err != nil {
		return nil, err
	}
	if len(request.Cursor) == 0 {
		at.Size, err = s.size()
	} else {
		at.Offset, err = s.read(ctx, extent.Extent{Start: at.Offset, End: at.Size})
	}
	if err == nil && at.Offset < at.Size {
		s.reply.Cursor, err = binary.Append(nil, binary.BigEndian, at)
	}
	s.reply.BytesDone = at.Offset
	s.reply.BytesLeft = at.Size - at.Offset
	return &s.reply, err
}

// copyOf returns the mirror's copy of a stripe, and whether it can be read. A component without mirrors, or a coded
// one, belongs to all.
func (s *salvage) copyOf(c *layout.Component, index layout.StripeIndex) (best layout.Copy, readable bool) {
	if c.Coded() {
		best, readable = c.ShardAt(index)
		return best, readable && s.view.osts[best.OST].ready
	}
	for o := range c.Objects {
		if o.Index != index || (o.Mirror != s.mirror && len(c.Mirrors) > 1) {
			continue
		}
		if ready := s.view.osts[o.OST].ready; !readable || (ready && o.State < best.State) {
			best = o
			readable = ready
		}
	}
	return best, readable
}

// size is where the mirror ends. If a stripe cannot tell, that is not before the file's last known end.
func (s *salvage) size() (uint64, error) {
	_, size, err := s.files.ReadDoM(s.file.FID, nil, 0)
	if err != nil {
		return 0, err
	}
	for st := range shardsOf(&s.file.Layout) {
		if c := st.component; !c.IsParity(st.index) {
			size = max(size, c.FileSize(st.index, c.LengthAt(st.index)))
		}
	}
	for st := range stripesOf(&s.file.Layout) {
		state := objectState{missing: true}
		if c, ok := s.copyOf(st.component, st.index); ok {
			if state, err = s.copier.stat(s.file, c); err != nil {
				return 0, err
			}
		}
		size = max(size, st.component.FileSize(st.index, state.size))
		if state.missing {
			size = max(size, s.file.Size)
		}
		if state.missing && !s.file.SizeValid { // Its first byte at least must be reported as unreadable.
			first := st.component.ObjectExtent(st.index, extent.Extent{End: extent.EOF}).Start
			size = max(size, st.component.FileSize(st.index, first+1))
		}
	}
	return size, nil
}

// read puts the beginning of rest into the reply, and returns where that ends.
func (s *salvage) read(ctx context.Context, rest extent.Extent) (end uint64, err error) {
	l := &s.file.Layout
	component := l.At(rest.Start)
	if component == nil || rest.Empty() {
		return rest.End, nil
	}
	rest = rest.Intersect(component.Extent)
	if component.Pattern == layout.OnMDT {
		s.reply.Data = make([]byte, min(rest.Len(), salvageBytes))
		_, _, err := s.files.ReadDoM(s.file.FID, s.reply.Data, rest.Start)
		return rest.Start + uint64(len(s.reply.Data)), err
	}
	length := rest.Len() // A component without objects is a hole.
	l.Chunks(rest.Start, rest.Len(), func(chunk layout.Chunk) bool {
		length, err = s.readChunk(ctx, chunk)
		return false
	})
	return rest.Start + length, err
}

// readChunk reads, skips or reports the beginning of a chunk, and returns its length.
func (s *salvage) readChunk(ctx context.Context, chunk layout.Chunk) (uint64, error) {
	c, readable := s.copyOf(chunk.Component, chunk.Stripe)
	unreadable := func(n uint64) (uint64, error) {
		s.reply.Differences = []*wirepb.MirrorDifference{{
			Mirror: uint32(s.mirror), Ost: uint32(c.OST), Start: chunk.FileOffset, End: chunk.FileOffset + n, Damaged: true,
		}}
		return n, nil
	}
	if !readable {
		return unreadable(chunk.Len)
	}
	p := s.copier.newPass(passVerify, s.file, []layout.Copy{c})
	data, err := p.members[0].read(chunk.ObjectOffset, min(chunk.Len, salvageBytes))
	if errors.Is(err, status.IO) {
		data, err = p.members[0].read(chunk.ObjectOffset, min(chunk.Len, blockBytes))
	}
	n := uint64(len(data))
	switch {
	case errors.Is(err, status.NotExist):
		return unreadable(chunk.Len)
	case errors.Is(err, status.IO):
		return unreadable(n)
	case err != nil:
		return 0, err
	case slices.ContainsFunc(data, func(b byte) bool { return b != 0 }):
		s.reply.Data = data
		return n, nil
	}
	err = p.withRange(ctx, &heldRange{start: chunk.ObjectOffset}, func(r *heldRange) error {
		if next := r.holds[0].state.Next; next > chunk.ObjectOffset+n {
			n = min(next-chunk.ObjectOffset, chunk.Len)
		}
		return nil
	})
	return n, err
}
