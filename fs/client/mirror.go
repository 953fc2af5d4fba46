package client

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// stagedMax bounds the changes of mirrors that wait for their second call. Beyond it the oldest is dropped, whose
// process has probably died.
const stagedMax = 256

// stagedKey joins the two calls of a change: see virtual.Mirror.
type stagedKey struct {
	file  fid.FID
	uid   uint32
	token string
}

type stagedChange struct {
	key    stagedKey
	layout []byte
	into   fid.FID
	// trash is set, in place of the two, for a change of the trash.
	trash *virtual.TrashRequest
}

// stagedChanges holds changes of mirrors between their two calls. The zero value is ready.
type stagedChanges struct {
	mu   sync.Mutex
	list []stagedChange // guarded by mu; oldest first
}

// put keeps a virtual.MirrorChange. Errors are of kind Invalid.
func (s *stagedChanges) put(key stagedKey, value []byte) error {
	var change virtual.MirrorChange
	var into fid.FID
	err := json.Unmarshal(value, &change)
	if err == nil && change.Into != "" {
		into, err = fid.Parse(change.Into)
	}
	if err != nil {
		return status.Errorf(status.Invalid, "client: change of the mirrors of %v: %v", key.file, err)
	}
	s.add(stagedChange{key: key, layout: change.Layout, into: into})
	return nil
}

func (s *stagedChanges) add(change stagedChange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) == stagedMax {
		s.list = slices.Delete(s.list, 0, 1)
	}
	s.list = append(s.list, change)
}

func (s *stagedChanges) take(key stagedKey) (change stagedChange, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.list, func(c stagedChange) bool { return c.key == key })
	if i >= 0 {
		change = s.list[i]
		s.list = slices.Delete(s.list, i, i+1)
	}
	return change, i >= 0
}

// mirrorStep appends a virtual.MirrorResult. A refusal is part of the result, because an errno would lose the MDT's
// reason.
func (c *Client) mirrorStep(
	ctx context.Context, who *mdc.Caller, f fid.FID, q virtual.MirrorQuery, dst []byte,
) ([]byte, error) {
	if c.opts.readOnly(f) && q.Verb != virtual.MirrorVerify && q.Verb != virtual.MirrorRead {
		return dst, status.ReadOnly
	}
	request := &wirepb.MirrorRequest{Seq: uint64(f.Seq), Oid: f.OID}
	for _, id := range q.Mirrors {
		request.Mirrors = append(request.Mirrors, uint32(id))
	}
	switch q.Verb {
	case virtual.MirrorRepair:
		request.Verb = wirepb.MirrorRequest_REPAIR
		request.Cursor = q.Cursor
	case virtual.MirrorRead:
		request.Verb = wirepb.MirrorRequest_READ
		request.Cursor = q.Cursor
	case virtual.MirrorResync:
		request.Verb = wirepb.MirrorRequest_RESYNC
		request.Cursor = q.Cursor
	case virtual.MirrorVerify:
		request.Verb = wirepb.MirrorRequest_VERIFY
		request.Cursor = q.Cursor
	default:
		change, ok := c.staged.take(stagedKey{f, who.UID, string(q.Cursor)})
		if !ok || change.trash != nil {
			return dst, status.Again
		}
		request.Verb = wirepb.MirrorRequest_SET
		request.Layout = change.layout
		if into := change.into; !into.IsZero() {
			request.Verb = wirepb.MirrorRequest_SPLIT
			request.OtherSeq = uint64(into.Seq)
			request.OtherOid = into.OID
			defer c.relaid(into) // It gets a size.
		}
	}
	var reply wirepb.MirrorReply
	err := c.mdts.Of(f).MDC.ManageMirrors(ctx, who, request, &reply)
	switch kind := status.Of(err); {
	case err == nil:
		return appendJSON(dst, mirrorResult(&reply))
	case kind == status.NotSystem: // From an older MDT. After ENOSYS the kernel would never ask for an attribute again.
		return dst, status.NotSupport
	case kind == status.Invalid && request.Verb > wirepb.MirrorRequest_SPLIT: // An older MDT does not know the verb.
		return dst, status.NotSupport
	case ctx.Err() != nil, kind == status.NotExist, kind == status.Stale:
		return dst, err
	}
	return appendJSON(dst, virtual.MirrorResult{Problem: err.Error()})
}

func mirrorResult(reply *wirepb.MirrorReply) virtual.MirrorResult {
	r := virtual.MirrorResult{
		Cursor: reply.Cursor, BytesDone: reply.BytesDone, BytesLeft: reply.BytesLeft, Problem: string(reply.Problem),
	}
	r.Data = reply.Data
	for _, d := range reply.Differences[:min(len(reply.Differences), virtual.MirrorDifferencesMax)] {
		r.Differences = append(r.Differences, virtual.MirrorDifference{
			Mirror: d.Mirror, Primary: d.PrimaryMirror, OST: d.Ost, Start: d.Start, End: d.End, Damaged: d.Damaged,
			Coded: d.Coded, Parity: d.Parity,
		})
	}
	return r
}

// keepMirrors gives a template the mirrors that an inode has now, so that cp -a does not take away those that the copy
// has inherited.
func (c *Client) keepMirrors(ctx context.Context, who *mdc.Caller, f fid.FID, template *layout.Layout) error {
	var now layout.Layout
	if err := c.decodeLayout(ctx, who, f, &now); err != nil || !now.Mirrored() {
		return err
	}
	for i := range template.Components {
		if t := &template.Components[i]; t.Pattern != layout.OnMDT {
			t.Mirrors = now.Components[len(now.Components)-1].Mirrors
		}
	}
	return nil
}
