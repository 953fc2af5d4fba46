package mdc

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/internal/takeover"
)

// Export lists what a successor would have to hand back to an MDT that has restarted. Precondition: no report is queued or on its way.
func (m *MDC) Export() takeover.MDTHandles {
	o := &m.opens
	o.mu.Lock()
	defer o.mu.Unlock()
	state := takeover.MDTHandles{Open: map[uint64]takeover.MDTOpen{}, Chosen: m.chosen.Load(), Evictions: o.evictions}
	for id, v := range o.handles {
		state.Open[id] = takeover.MDTOpen{FID: v.fid, Flags: v.flags, UID: v.uid, GID: v.gid, Ticket: v.ticket}
	}
	for _, cut := range o.cuts {
		state.Truncates = append(state.Truncates, takeover.Truncate(cut))
	}
	for of, ticket := range o.reissued {
		state.Reissued = append(state.Reissued, takeover.Ticket{FID: of.fid, Mode: uint8(of.mode), Ticket: ticket})
	}
	return state
}

// Inherit takes a predecessor's Export, before the import connects.
func (m *MDC) Inherit(state takeover.MDTHandles) {
	m.chosen.Store(state.Chosen)
	o := &m.opens
	o.mu.Lock()
	defer o.mu.Unlock()
	o.evictions = state.Evictions
	o.reissued = reissued{}
	for _, t := range state.Reissued {
		o.reissued[right{t.FID, permit.Mode(t.Mode)}] = t.Ticket
	}
	for id, v := range state.Open {
		o.handles[id] = opened{fid: v.FID, flags: v.Flags, uid: v.UID, gid: v.GID, ticket: v.Ticket}
	}
	o.cuts = make(map[fid.FID]Mark, len(state.Truncates))
	for _, cut := range state.Truncates {
		o.cuts[cut.FID] = Mark(cut)
	}
}
