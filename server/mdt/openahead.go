package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/mdd/record"
)

// These bound the bytes of the layout and of the capabilities of a file that is opened ahead, and keep the reply within wire.BodyMax.
const (
	aheadLayoutMax       = 2 << 10
	aheadCapabilitiesMax = 1 << 10 / permit.Size * permit.Size
)

// openAhead does OPEN_AHEAD. A file that cannot be opened at once is left out, and its own OPEN later waits or tells why.
func openAhead(o *op) error {
	m, reply := &o.req.ahead, &o.rep.ahead
	if err := o.decodeAs(m); err != nil {
		return err
	}
	room, err := checkAhead(m)
	if err != nil {
		return err
	}
	bulk := o.c.BulkBuffer(room)[:0]
	reply.Entries, reply.DataSizes = reply.Entries[:0], reply.DataSizes[:0]
	for _, file := range m.Files {
		var encoded, data []byte
		if r := openOneAhead(o, file); r != nil {
			encoded = o.e.Alloc(r.SizeVT())
			if _, err := r.MarshalToSizedBufferVT(encoded); err != nil {
				return err
			}
			if size := r.Data.GetSize(); size > 0 && size <= uint64(file.DataRoom) {
				d := o.child.Data()
				if data = bulk[len(bulk):][:size]; o.txn.ReadAt(o.child.FID, &d, data, 0) != nil {
					data = nil // The application's read meets the damage.
				}
			}
		}
		o.locks.release()
		bulk = bulk[:len(bulk)+len(data)]
		reply.Entries, reply.DataSizes = append(reply.Entries, encoded), append(reply.DataSizes, uint32(len(data)))
		o.h.countBytes(m.Caller.GetJob(), jobReadBytes, len(data), o.now)
	}
	o.h.stats.readBytes.Add(int64(len(bulk)))
	o.c.Reply, o.c.ReplyBulk = reply, bulk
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
	if len(m.Files) > wire.AheadFilesMax || room > wire.AheadBytesMax || m.Flags&^record.ONoatime != record.ORdonly {
		return 0, status.Errorf(status.Protocol, "mdt: OPEN_AHEAD of %d files and %d bytes with flags %#x", len(m.Files), room, m.Flags)
	}
	return room, nil
}

// openOneAhead opens one file into o.child and returns its reply, or nil if the file is left out. The caller releases the operation's locks.
func openOneAhead(o *op, file *wirepb.AheadFile) *wirepb.EntryReply {
	f, err := o.fid(file.Seq, file.Oid)
	if err != nil || o.guard.policy.Fenced() { // A fenced client gets no handles to cache.
		return nil
	}
	n, g, flags := &o.child, &o.grants, o.req.ahead.Flags
	want, before := wirepb.LockWant{Mode: uint32(ldlm.PR), TryBits: file.WantBits}, len(g.granted)
	o.locks.reset()
	o.locks.child(f, ldlm.CW, ldlm.Open, false)
	if !o.locks.try(o.ctx()) || o.read(f, n, g.wants(&want, false)) != nil {
		return nil
	}
	locks := g.msg.locks[:0]
	if len(g.granted) > before {
		locks = append(locks, &g.msg.grant)
	}
	if !n.IsFile() || n.Nlink == 0 || !n.SizeValid || len(n.Layout) > aheadLayoutMax ||
		layout.IsMirrored(n.Layout) && !o.x.Features().Has(wire.FeatureMirror) ||
		record.MayOpen(&o.cred, n, flags) != nil || !addAheadHandle(o, file.Handle) {
		if len(locks) > 0 {
			g.ungrant()
		}
		return nil
	}
	g.grantData(n, &want, flags)
	if g.dataGranted {
		g.granted, g.dataGranted = append(g.granted, g.msg.dataGrant.Lock), false
		locks = append(locks, &g.msg.dataGrant)
	}
	r := o.entryReply(n)
	r.Handle, r.Locks = file.Handle, locks
	r.Capabilities = r.Capabilities[:min(len(r.Capabilities), aheadCapabilitiesMax)] // The client asks for the others when it needs them.
	o.guard.ticket(r, f, permit.Read)
	return r
}

// addAheadHandle opens o.child with the client's handle, unless that is 0. It reports false if the client has half of max_client_opens already.
func addAheadHandle(o *op, id uint64) bool {
	if id == 0 {
		return true
	}
	f := o.child.FID
	had, err := o.xs.restoreHandle(id, handle{f, o.req.ahead.Flags, o.cred.UID, o.cred.GID}, false, o.h.maxOpens.most.Load()/2)
	if err != nil || had {
		return had
	}
	o.h.opens.open(f)
	o.h.stats.opens.Add(1)
	if job := o.caller.GetJob(); len(job) > 0 {
		o.h.jobs.Add(job, jobOpen, 0, time.Unix(o.now.Sec, int64(o.now.Nsec)))
	}
	return true
}
