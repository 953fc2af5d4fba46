package mdc

import (
	"cmp"
	"context"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/lockcache"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// AheadFile is one file of an OpenAhead.
type AheadFile struct {
	FID fid.FID
	// Want and Room are as in Entry.
	Want ldlm.Bits
	Room int
	// Open asks for a handle. Without it only locks and bytes are fetched.
	Open bool
}

// OpenAhead opens files for reading in one request. It calls take for each file that the MDT has not left out, with the file's index; take owns
// the entry's handle, and must not keep the entry. flags are those of open(2).
// Precondition: the lock cache Shares, the files are within wire.AheadFilesMax and wire.AheadBytesMax, and ctx ends only with the mount.
func (m *MDC) OpenAhead(ctx context.Context, c *Caller, flags uint32, files []AheadFile, take func(i int, e *Entry)) error {
	q, room := wirepb.OpenAheadRequest{Caller: caller(c), Flags: flags}, 0
	for _, f := range files {
		file := &wirepb.AheadFile{Seq: uint64(f.FID.Seq), Oid: f.FID.OID, WantBits: uint32(f.Want), DataRoom: uint32(f.Room)}
		room += f.Room
		if f.Open {
			file.Handle = wire.ClientHandle | m.chosen.Add(1)
		}
		q.Files = append(q.Files, file)
	}
	var window lockcache.Window
	m.locks.Expect(&window)
	defer m.locks.Done(&window)
	var reply wirepb.OpenAheadReply
	var entries []*wirepb.EntryReply
	var bad error
	r := rpc.Request{Op: wire.OpOpenAhead, Body: &q, Reply: &reply, Into: make([]byte, room), Answered: func(r *rpc.Request) {
		entries, bad = decodeAhead(&q, &reply, r.N)
		m.opens.openedAhead(&q, entries)
	}}
	err := m.imp.Do(ctx, &r)
	if err = cmp.Or(err, bad); err != nil {
		entries = make([]*wirepb.EntryReply, len(files))
	}
	var e Entry
	bulk := r.Into
	for i, p := range entries {
		if p != nil {
			e.Bytes = bulk[:reply.DataSizes[i]]
			bulk = bulk[reply.DataSizes[i]:]
		}
		if p != nil && m.takeAhead(&window, p, &e) {
			take(i, &e)
			m.Settle(&e)
		} else if files[i].Open { // An attempt whose reply was lost may have opened the file.
			m.QueueReport(Report{FID: files[i].FID, Handle: q.Files[i].Handle})
		}
	}
	return err
}

// takeAhead decodes one file's reply into e, adopts its locks, and reports whether e can be used.
func (m *MDC) takeAhead(w *lockcache.Window, p *wirepb.EntryReply, e *Entry) bool {
	err := e.take(wire.OpOpenAhead, p)
	for _, g := range p.Locks {
		m.adopt(w, e, g, err)
	}
	return err == nil
}

// decodeAhead returns the reply for each file of q, nil for one that was left out. It checks the replies against q and the size of the bulk.
func decodeAhead(q *wirepb.OpenAheadRequest, reply *wirepb.OpenAheadReply, bulkSize int) ([]*wirepb.EntryReply, error) {
	if len(reply.Entries) != len(q.Files) || len(reply.DataSizes) != len(q.Files) {
		return nil, status.Errorf(status.Protocol, "mdc: %d files were opened ahead, and the reply has %d", len(q.Files), len(reply.Entries))
	}
	entries := make([]*wirepb.EntryReply, len(q.Files))
	for i, f := range q.Files {
		if len(reply.Entries[i]) == 0 {
			continue
		}
		p := new(wirepb.EntryReply)
		if p.UnmarshalVT(reply.Entries[i]) != nil || p.Attr.GetSeq() != f.Seq || p.Attr.GetOid() != f.Oid || p.Handle != f.Handle {
			return nil, status.Errorf(status.Protocol, "mdc: entry %d of the reply to OPEN_AHEAD is not of its file", i)
		}
		entries[i] = p
		bulkSize -= int(reply.DataSizes[i])
	}
	if bulkSize != 0 {
		return nil, status.Errorf(status.Protocol, "mdc: the bulk of the reply to OPEN_AHEAD differs by %d bytes from that of its files", bulkSize)
	}
	return entries, nil
}

// openedAhead notes the handles in the replies to q.
func (o *opens) openedAhead(q *wirepb.OpenAheadRequest, entries []*wirepb.EntryReply) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range entries {
		if p.GetHandle() != 0 {
			o.handles[p.Handle] = opened{fid.FID{Seq: fid.Seq(p.Attr.Seq), OID: p.Attr.Oid}, q.Flags, q.Caller.Uid, q.Caller.Gid, p.Ticket}
		}
	}
}
