package ost_test

import (
	"testing"

	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/ost"
)

func TestPollCountsOnlyForThePresentExport(t *testing.T) {
	other := newFaulty(t, ost.Options{})
	carrier := newFaulty(t, ost.Options{Neighbour: func(index uint32) *ost.OST {
		if index == 1 {
			return other.ost
		}
		return nil
	}})
	instance := other.ost.Target().Instance()
	var generation uint64
	for _, x := range other.ost.Target().Exports() {
		if x.UUID == [16]byte{15: 1} {
			generation = x.Generation()
		}
	}
	must(other.c.write(1, 0, []byte("uncommitted")))
	polled := func(from *peer, p *wirepb.OstPoll) []*wirepb.OstPolled {
		var reply wirepb.StatfsReply
		must(from.do(wire.OpStatfs, &wirepb.StatfsRequest{Polls: []*wirepb.OstPoll{p}}, &reply, nil))
		return reply.Polled
	}
	present := &wirepb.OstPoll{Index: 1, Instance: instance, Generation: generation, Prove: &wirepb.ProveRequest{}}
	got := polled(carrier.mdt(), present)
	if len(got) != 1 || got[0].Space.GetTotalBytes() == 0 || got[0].Prove.GetOst().GetIncarnation() != instance {
		t.Fatalf("the poll has brought %v", got)
	}
	if got[0].Transno != other.ost.Newest() || got[0].Transno <= got[0].LastCommitted {
		t.Errorf("the poll hides an uncommitted write: %v", got)
	}
	for name, p := range map[string]*wirepb.OstPoll{
		"an OST of another server": {Index: 2, Instance: instance, Generation: generation},
		"another instance":         {Index: 1, Instance: instance + 1, Generation: generation},
		"another generation":       {Index: 1, Instance: instance, Generation: generation + 1},
		"a rollback":               {Index: 1, Instance: instance, Generation: generation, Prove: &wirepb.ProveRequest{Rollback: 1}},
	} {
		if got := polled(carrier.mdt(), p); len(got) > 0 {
			t.Errorf("%s: %v", name, got)
		}
	}
	if got := polled(carrier.c, present); len(got) > 0 {
		t.Errorf("a client's poll has brought %v", got)
	}
	other.ok(other.mdt().i.Close(t.Context()))
	if got := polled(carrier.mdt(), present); len(got) > 0 {
		t.Errorf("the poll of an MDT without an export there has brought %v", got)
	}
}
