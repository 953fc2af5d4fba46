package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/rules/posix"
)

// These bound the bytes of the layout and of the capabilities of a file that is opened ahead, and keep the reply within wire.BodyMax.
const (
	aheadLayoutMax       = 2 << 10
	aheadCapabilitiesMax = 1 << 10 / permit.Size * permit.Size
)

// openAhead does OPEN_AHEAD. A file that cannot be opened at once is left out, and its own OPEN later waits or tells why.
func openAhead(q *request) error {
	m, reply := &q.req.ahead, &q.rep.ahead
	if err := q.decodeAs(m); err != nil {
		return err
	}
	room, err := checkAhead(m)
	if err != nil {
		return err
	}
	bulk := q.c.BulkBuffer(room)[:0]
	reply.Entries = reply.Entries[:0]
	reply.DataSizes = reply.DataSizes[:0]
	for _, file := range m.Files {
		var encoded, data []byte
		if r := openOneAhead(q, file); r != nil {
			encoded = q.op.Env.Alloc(r.SizeVT())
			if _, err := r.MarshalToSizedBufferVT(encoded); err != nil {
				return err
			}
			if size := r.Data.GetSize(); size > 0 && size <= uint64(file.DataRoom) {
				d := q.child.Data()
				if data = bulk[len(bulk):][:size]; q.op.Txn.ReadAt(q.child.FID, &d, data, 0) != nil {
					data = nil // The application's read meets the damage.
				}
			}
		}
		q.op.Locks.Release()
		bulk = bulk[:len(bulk)+len(data)]
		reply.Entries = append(reply.Entries, encoded)
		reply.DataSizes = append(reply.DataSizes, uint32(len(data)))
		q.h.countBytes(m.Caller.GetJob(), jobReadBytes, len(data), q.op.By.Now)
	}
	q.h.stats.readBytes.Add(int64(len(bulk)))
	q.c.Reply = reply
	q.c.ReplyBulk = bulk
	return nil
}

// checkAhead refuses what no client asks for, and returns the room for the bytes of all files.
func checkAhead(m *wirepb.OpenAheadRequest) (room int, err error) {
	for _, file := range m.Files {
		room += int(file.DataRoom)
		if file.Handle != 0 && file.Handle&wire.ClientHandle == 0 {
			return 0, status.Errorf(status.Protocol, "mdt: OPEN_AHEAD with handle %#x, which only the MDT may choose", file.Handle)
		}
	}
	if len(m.Files) > wire.AheadFilesMax || room > wire.AheadBytesMax || m.Flags&^posix.ONoatime != posix.ORdonly {
		return 0, status.Errorf(status.Protocol, "mdt: OPEN_AHEAD of %d files and %d bytes with flags %#x", len(m.Files), room, m.Flags)
	}
	return room, nil
}

// openOneAhead opens one file into q.child and returns its reply, or nil if the file is left out. The caller releases the operation's locks.
func openOneAhead(q *request, file *wirepb.AheadFile) *wirepb.EntryReply {
	f, err := q.fid(file.Seq, file.Oid)
	if err != nil || q.guard.policy.Fenced() { // A fenced client gets no handles to cache.
		return nil
	}
	n, g, flags := &q.child, &q.grants, q.req.ahead.Flags
	want, before := wirepb.LockWant{Mode: uint32(ldlm.PR), TryBits: file.WantBits}, len(g.granted)
	q.op.Locks.Reset()
	q.op.Locks.Child(f, ldlm.CW, ldlm.Open, false)
	if !q.op.Locks.Try(q.ctx()) || q.read(f, n, g.wants(&want, false)) != nil {
		return nil
	}
	locks := g.msg.locks[:0]
	if len(g.granted) > before {
		locks = append(locks, &g.msg.grant)
	}
	if !n.IsFile() || n.Nlink == 0 || !n.SizeValid || len(n.Layout) > aheadLayoutMax ||
		(layout.IsMirrored(n.Layout) && !q.x.Features().Has(wire.FeatureMirror)) ||
		posix.MayOpen(&q.cred, n.Posix(), flags) != nil || !addAheadHandle(q, file.Handle) {
		if len(locks) > 0 {
			g.ungrant()
		}
		return nil
	}
	g.grantData(n, &want, flags)
	if g.dataGranted {
		g.granted = append(g.granted, g.msg.dataGrant.Lock)
		g.dataGranted = false
		locks = append(locks, &g.msg.dataGrant)
	}
	r := q.entryReply(n)
	r.Handle = file.Handle
	r.Locks = locks
	r.Capabilities = r.Capabilities[:min(len(r.Capabilities), aheadCapabilitiesMax)] // The client asks for the others when it needs them.
	q.guard.ticket(r, f, permit.Read)
	return r
}

// addAheadHandle opens q.child with the client's handle, unless that is 0. It reports false if the client has half of max_client_opens already.
func addAheadHandle(q *request, id uint64) bool {
	if id == 0 {
		return true
	}
	f := q.child.FID
	had, err := q.xs.restoreHandle(id, handle{f, q.req.ahead.Flags, q.cred.UID, q.cred.GID}, false, q.h.maxOpens.most.Load()/2)
	if err != nil || had {
		return had
	}
	q.h.opens.open(f)
	q.h.stats.opens.Add(1)
	if job := q.caller.GetJob(); len(job) > 0 {
		q.h.jobs.Add(job, jobOpen, 0, time.Unix(q.op.By.Now.Sec, int64(q.op.By.Now.Nsec)))
	}
	return true
}
