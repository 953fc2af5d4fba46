package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/nodemap"
)

// Whoever holds a delegated sequence may change its inodes, so a client gets none that it cannot prove to be its own.
func TestDelegationNeedsAnUnusedSequenceOrItsTicket(t *testing.T) {
	c := newCluster(t, guarded, windowed)
	c.policy(nodemap.Policy{Admin: true, Trusted: true})
	owner, other := c.certified(1).keeper(), c.certified(2).keeper()
	seq, used := uint64(owner.next().Seq), uint64(other.must(rootFID, "f", reg|0o600).Seq)
	var granted wirepb.DelegateReply
	ask := func(cl *client, seq uint64) error {
		return cl.do(wire.OpDelegate, &wirepb.DelegateRequest{Seqs: []uint64{seq}}, &granted)
	}
	restore := func(cl *client, seq uint64, tickets ...uint64) error {
		return cl.do(wire.OpDelegate, &wirepb.DelegateRequest{Restore: true, Seqs: []uint64{seq}, Tickets: tickets}, &wirepb.DelegateReply{})
	}
	wantKind(t, "another client's sequence", ask(other, seq), status.Stale)
	wantKind(t, "a sequence with inodes", ask(other, used), status.Stale)
	if err := ask(owner, seq); err != nil || granted.Ticket == 0 {
		t.Fatalf("an unused sequence: ticket %#x, %v", granted.Ticket, err)
	}
	wantKind(t, "outside of a recovery", restore(owner, seq, granted.Ticket), status.Again)

	c.restart(true)
	other.keeps.connect()
	c.certified(1)
	owner.keeps.connect()
	wantKind(t, "no ticket", restore(owner, seq), status.Again)
	wantKind(t, "another sequence's ticket", restore(owner, used, granted.Ticket), status.Again)
	wantKind(t, "another client's ticket", restore(other, seq, granted.Ticket), status.Again)
	if err := restore(owner, seq, granted.Ticket); err != nil {
		t.Errorf("the right ticket: %v", err)
	}
}
