package ost

import (
	"errors"
	"slices"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/undo"
)

// historyCall is one HEAL with the verb HISTORY being served.
type historyCall struct {
	call    *rpc.Call
	start   uint64
	request *wirepb.HistoryRequest
	reply   *wirepb.HealReply
}

func (h historyCall) serve(e *env.Env, history *undo.Store, id fid.ObjectID) error {
	if h.request == nil || len(h.request.Epochs) == 0 || len(h.request.Epochs) > int(fid.SlotList) {
		return status.Errorf(status.Invalid, "HISTORY of object %v without snapshots, or with too many", id)
	}
	e.WillWait()
	err := history.Repair(e, id, h.repair)
	if errors.Is(err, status.NotExist) { // The reply says that it is missing.
		return nil
	}
	return err
}

func (h historyCall) repair(m undo.Repairer) (err error) {
	q, r := h.request, h.reply
	oldest := fid.Epoch(slices.Min(q.Epochs))
	switch q.Verb {
	case wirepb.HistoryRequest_DESCRIBE:
		for _, epoch := range q.Epochs {
			d, err := m.Describe(fid.Epoch(epoch))
			if err != nil {
				return err
			}
			r.Versions = append(r.Versions, &wirepb.ObjectVersion{
				Epoch: epoch, Size: d.Size, Blocks: d.Blocks, MtimeSec: d.Mtime.Sec, MtimeNsec: d.Mtime.Nsec, Sound: d.Sound,
			})
		}
		r.Next, err = m.NextImage(h.start, oldest)
		return err
	case wirepb.HistoryRequest_SET:
		var wanted []undo.Description
		for _, v := range q.Versions {
			wanted = append(wanted, undo.Description{
				Epoch: fid.Epoch(v.Epoch), Size: v.Size, Blocks: v.Blocks, Mtime: attr.Time{Sec: v.MtimeSec, Nsec: v.MtimeNsec}, Sound: v.Sound,
			})
		}
		return m.Set(wanted)
	}
	blocks, err := m.Range(h.start)
	if err != nil {
		return err
	}
	if q.Verb != wirepb.HistoryRequest_OWN {
		return h.repairBlocks(blocks, oldest)
	}
	compared := epochsOf(q)
	for _, epoch := range compared {
		own := blocks.Own(epoch, compared)
		r.Own = append(r.Own, own[:])
	}
	r.Next, err = m.NextImage(h.start+wire.HistoryBytes, oldest)
	return err
}

// epochsOf returns those of a request, which may be nil.
func epochsOf(q *wirepb.HistoryRequest) (epochs []fid.Epoch) {
	for _, epoch := range q.GetEpochs() {
		epochs = append(epochs, fid.Epoch(epoch))
	}
	return epochs
}

func (h historyCall) repairBlocks(in *undo.Range, epoch fid.Epoch) (err error) {
	q := h.request
	var blocks undo.Blocks
	copy(blocks[:], q.Blocks)
	switch q.Verb {
	case wirepb.HistoryRequest_DIGEST:
		m, err := in.Digest(epoch, &blocks)
		h.reply.Kinds = m.Kinds
		h.reply.Digests = m.Digests
		return err
	case wirepb.HistoryRequest_READ:
		h.call.ReplyBulk, err = in.Read(h.call.BulkBuffer(wire.HistoryBytes)[:0], epoch, &blocks)
		return err
	case wirepb.HistoryRequest_WRITE:
		return in.Write(&undo.Patch{Epoch: epoch, Blocks: blocks, Kinds: q.Kinds, Data: h.call.Bulk, KeepOlder: q.KeepOlder})
	case wirepb.HistoryRequest_DROP:
		return in.Drop(epoch, &blocks)
	}
	return status.Errorf(status.NotSupport, "HISTORY with verb %d", q.Verb)
}
