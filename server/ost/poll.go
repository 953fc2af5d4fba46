package ost

import (
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/target"
)

// This file serves the MDT's poll of all OSTs of the server.
//
// Invariant: an OST takes a poll only as a request of that MDT's present export on it, so its fence holds.
// Invariant: the reply waits for no OST longer than pollWait, and an OST works on one poll at a time.

// pollWait is half of what the MDT waits for the reply.
const pollWait = 250 * time.Millisecond

// serveMDTStatfs serves a STATFS of the MDT.
func (h handler) serveMDTStatfs(e *env.Env, x *target.Export, c *rpc.Call) error {
	o := h.o
	var m wirepb.StatfsRequest
	if err := c.Decode(&m); err != nil {
		return err
	}
	if len(m.Polls) == 0 || o.o.Neighbour == nil {
		o.mdts[x.Group].polls.Add(1)
		return h.serveStatfs(e, c)
	}
	if len(m.Polls) > wire.StatfsOSTsMax {
		return status.Errorf(status.Protocol, "%s: a poll of %d OSTs", o.o.Name, len(m.Polls))
	}
	e.WillWait()
	results := make(chan *wirepb.OstPolled, len(m.Polls))
	started := 0
	for _, p := range m.Polls {
		other := o.o.Neighbour(p.Index)
		if other == nil || other.polling.Swap(true) {
			continue
		}
		started++
		relay := target.Relay{UUID: x.UUID, Identity: c.Conn.Identity(), Instance: p.Instance, Generation: p.Generation}
		go func() { // It may outlast this request. The other OST's Close waits for it as for a request.
			result := handler{other}.takePoll(relay, p)
			other.polling.Store(false)
			results <- result
		}()
	}
	c.Reply = &wirepb.StatfsReply{Polled: collectPolls(results, started)}
	return nil
}

// collectPolls returns those of count results that come within pollWait and are not nil.
func collectPolls(results <-chan *wirepb.OstPolled, count int) (list []*wirepb.OstPolled) {
	limit := time.NewTimer(pollWait)
	defer limit.Stop()
	for range count {
		select {
		case r := <-results:
			if r != nil {
				list = append(list, r)
			}
		case <-limit.C:
			return list
		}
	}
	return list
}

// takePoll returns nil if the OST has anything to say but metrics. The MDT then asks it directly.
func (h handler) takePoll(relay target.Relay, p *wirepb.OstPoll) (result *wirepb.OstPolled) {
	o := h.o
	o.t.ServeRelayed(relay, func(x *target.Export) {
		if x.Kind != rpc.KindMDT || p.Prove.GetRollback() != 0 {
			return
		}
		o.mdts[x.Group].polls.Add(1)
		r := &wirepb.OstPolled{Index: p.Index, Space: new(wirepb.StatfsReply)}
		err := o.fillStatfs(r.Space)
		if err == nil && p.Prove != nil {
			r.Prove, err = o.prove(x.Group, p.Prove)
			r.Transno = o.Newest()
		}
		if err == nil {
			r.LastCommitted = uint64(x.LastCommitted())
			result = r
		}
	})
	return result
}
