package client

import (
	"context"
	"encoding/json"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// stageTrash keeps a virtual.TrashRequest for its second call.
func (a *adminQueries) stageTrash(key stagedKey, value []byte) error {
	q := &virtual.TrashRequest{}
	if err := json.Unmarshal(value, q); err != nil {
		return status.Errorf(status.Invalid, "client: request for the trash: %v", err)
	}
	a.staged.add(stagedChange{key: key, trash: q})
	return nil
}

// trash appends a virtual.TrashResult. A refusal is part of the result, because an errno would lose the MDT's reason.
func (a *adminQueries) trash(ctx context.Context, who *mdc.Caller, top fid.FID, name string, dst []byte) ([]byte, error) {
	q, ok := virtual.ParseTrashList(name)
	if !ok {
		change, _ := a.staged.take(stagedKey{top, who.UID, name})
		if change.trash == nil {
			return dst, status.Again
		}
		q = *change.trash
	}
	var reply wirepb.TrashReply
	err := a.mdts.Of(top).MDC.Trash(ctx, who, &wirepb.TrashRequest{Seq: uint64(top.Seq), Oid: top.OID, Verb: uint32(q.Verb), Path: q.Path, To: q.To,
		RemovedNs: q.RemovedNs, SinceNs: q.SinceNs, UntilNs: q.UntilNs, Cursor: q.Cursor, Tops: q.Tops, Removal: q.Removal}, &reply)
	switch kind := status.Of(err); {
	case err == nil:
		return append(dst, reply.Result...), nil
	// From an older MDT. After ENOSYS the kernel would never ask for an attribute again.
	case kind == status.NotSystem, kind == status.NotSupport:
		return dst, status.NotSupport
	case ctx.Err() != nil:
		return dst, err
	}
	return appendJSON(dst, virtual.TrashResult{Problem: err.Error()})
}

// hastenClose has the close of a file reported at once. The MDT cannot purge an open file from the trash when its room
// is needed.
func (c *Client) hastenClose(f fid.FID) {
	if in := c.find(f.Ino()); in != nil {
		in.mu.Lock()
		in.unnamed = true
		in.mu.Unlock()
		c.put(in)
	}
}
