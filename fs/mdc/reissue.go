package mdc

import (
	"context"
	"fmt"
	"syscall"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"google.golang.org/protobuf/proto"
)

// right is what a ticket proves: a file in a mode, or with OID 0 a delegated sequence.
type right struct {
	fid  fid.FID
	mode permit.Mode
}

// reissued has a ticket for all that the client held after the MDT had begun to sign with a new key. It does not change.
//
// The older tickets stay where they are, and are replaced as they are handed back. That also covers one whose reply was still on its way.
type reissued map[right]uint64

func (o *opens) lastReissue() reissued {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reissued
}

func (r reissued) ticket(of right, older uint64) uint64 {
	if ticket, ok := r[of]; ok {
		return ticket
	}
	return older
}

// applyTo returns copies of opens with their newest tickets.
func (r reissued) applyTo(opens []*wirepb.Reopen) []*wirepb.Reopen {
	list := make([]*wirepb.Reopen, len(opens))
	for i, p := range opens {
		var mode permit.Mode
		if p.Handle != 0 && p.Flags&syscall.O_ACCMODE != syscall.O_WRONLY {
			mode = permit.Read
		}
		if p.Handle == 0 || writable(p.Flags) {
			mode |= permit.Write
		}
		list[i] = proto.CloneOf(p)
		list[i].Ticket = r.ticket(right{fid.FID{Seq: fid.Seq(p.Seq), OID: p.Oid}, mode}, p.Ticket)
	}
	return list
}

// SeqTicket returns the newest ticket of a delegated sequence, which was granted with the ticket older.
func (m *MDC) SeqTicket(seq fid.Seq, older uint64) uint64 {
	return m.opens.lastReissue().ticket(right{fid.FID{Seq: seq}, permit.Write}, older)
}

// Reissue fetches new tickets for all that this client holds. It returns the generation of their key, and the files that the client writes.
// It fails with status.Stale if the MDT restarts or evicts the client meanwhile.
func (m *MDC) Reissue(ctx context.Context) (generation uint32, written []fid.FID, err error) {
	o := &m.opens
	o.mu.Lock()
	evictions := o.evictions
	o.mu.Unlock()
	tickets := reissued{}
	q := new(wirepb.ReissueRequest)
	for more := true; more; {
		p := new(wirepb.ReissueReply)
		if _, err := m.call(ctx, wire.OpReissue, q, p, nil); err != nil {
			return 0, nil, fmt.Errorf("mdc: new tickets: %w", err)
		}
		for _, t := range p.Tickets {
			held := right{fid.FID{Seq: fid.Seq(t.Seq), OID: t.Oid}, permit.Mode(t.Mode)}
			tickets[held] = t.Ticket
			if held.mode == permit.Write && t.Oid != 0 {
				written = append(written, held.fid)
			}
		}
		q.From += uint32(len(p.Tickets))
		generation = p.Generation
		more = p.More && len(p.Tickets) > 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.evictions != evictions {
		return 0, nil, status.Errorf(status.Stale, "mdc: the new tickets are from before an eviction")
	}
	o.reissued = tickets
	return generation, written, nil
}

// Capabilities returns new ones for all objects of a file, and none if this client does not hold the file.
func (m *MDC) Capabilities(ctx context.Context, f fid.FID) (all []byte, err error) {
	for q := (&wirepb.PermitRequest{Seq: uint64(f.Seq), Oid: f.OID}); ; q.Skip++ {
		p := new(wirepb.PermitReply)
		if _, err := m.call(ctx, wire.OpPermit, q, p, nil); err != nil {
			return nil, fmt.Errorf("mdc: new capabilities for %v: %w", f, err)
		}
		all = append(all, p.Capabilities...)
		if len(p.Capabilities) < permit.BatchMax*permit.Size {
			return all, nil
		}
	}
}

// ConfirmReissue tells the MDT that this client needs no key which is older than a generation. An MDT forgets that when it restarts.
func (m *MDC) ConfirmReissue(ctx context.Context, generation uint32) error {
	_, err := m.call(ctx, wire.OpReissue, &wirepb.ReissueRequest{Done: generation}, new(wirepb.ReissueReply), nil)
	return err
}
