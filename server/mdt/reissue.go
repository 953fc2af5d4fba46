package mdt

import (
	"maps"
	"slices"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// This file serves REISSUE. The new tickets follow from what the export holds, never from old tickets: a forged one cannot be exchanged.

// reissuePage is how many tickets one reply has at most: 112 KiB.
const reissuePage = 4096

// right is what a ticket proves.
type right struct {
	fid  fid.FID
	mode permit.Mode
}

// reissueList is all that an export held when keys signed. It does not change.
type reissueList struct {
	keys   *permit.Keys
	rights []right
}

// rights lists the export's opens, the files that it writes, and its delegated sequences.
func (s *export) rights(delegated map[fid.Seq]*inodeHolder) []right {
	all := map[right]bool{}
	for seq, holder := range delegated {
		if holder.xs == s {
			all[right{fid.FID{Seq: seq}, permit.Write}] = true
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.handles {
		all[right{h.fid, modeOf(h.flags)}] = true
	}
	for f := range s.writing {
		all[right{f, permit.Write}] = true
	}
	return slices.Collect(maps.Keys(all))
}

// reissue serves REISSUE.
func (g *guard) reissue(c *rpc.Call) error {
	var m wirepb.ReissueRequest
	if err := c.Decode(&m); err != nil {
		return err
	}
	if g.member == nil || g.h.o.Guard.Keys() == nil {
		return status.Errorf(status.NotSupport, "mdt: nothing is signed for this peer")
	}
	keys := g.h.o.Guard.Keys() // Before the rights are listed: what is granted after that has this key or a later one.
	r := new(wirepb.ReissueReply)
	if m.Done != 0 {
		g.xs.keyGeneration.Store(min(m.Done, keys.Generation))
		g.xs.reissue.Store(nil)
		c.Reply = r
		return nil
	}
	if m.From == 0 {
		g.xs.reissue.Store(&reissueList{keys, g.xs.rights(g.h.delegations.all())})
	}
	list := g.xs.reissue.Load()
	if list == nil || int(m.From) > len(list.rights) {
		return status.Errorf(status.Stale, "mdt: this start has made no list of %d tickets", m.From)
	}
	rest := list.rights[m.From:]
	r.Generation = list.keys.Generation
	r.More = len(rest) > reissuePage
	for _, held := range rest[:min(len(rest), reissuePage)] {
		ticket := list.keys.Signing.Ticket(&g.member.Holder, g.x.Life(), held.fid, held.mode)
		r.Tickets = append(r.Tickets, &wirepb.Ticket{Seq: uint64(held.fid.Seq), Oid: held.fid.OID, Mode: uint32(held.mode), Ticket: ticket})
	}
	c.Reply = r
	return nil
}

// MountsBefore names, in order, the mounts that may need a key which is older than a generation. One of release 0.2.0 always may.
func (h *Handler) MountsBefore(generation uint32) (peers []string) {
	for _, x := range h.target.Exports() {
		if s, ok := x.State.(*export); ok && x.Kind == rpc.KindClient && s.keyGeneration.Load() < generation {
			peers = append(peers, x.Peer)
		}
	}
	slices.Sort(peers)
	return peers
}
