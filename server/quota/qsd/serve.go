package qsd

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
)

// idsMax bounds the ids of one request of the master, and of one answer to it.
const idsMax = 4096

// batch is ids whose allowances are called back.
type batch struct {
	ids []quota.ID
	// everybody says that all clients are called: one of the ids has just got its limit, so that anybody may gather for it.
	everybody bool
	// all says that allowances for every id are meant.
	all bool
}

func (b *batch) touches(o quota.Owner) bool { return b.all || slices.ContainsFunc(b.ids, o.Has) }

// Serve does what the master asks. It waits for clients where something has to come back from them.
func (s *Slave) Serve(ctx context.Context, m *wirepb.QuotaSlaveRequest, r *wirepb.QuotaSlaveReply) error {
	if len(m.Limit)+len(m.Free)+len(m.Recall)+len(m.Usage) > idsMax {
		return status.Errorf(status.Protocol, "quota: more than %d ids in one request", idsMax)
	}
	for _, f := range m.Free {
		if id, err := idOf(f.Kind, f.Id); err != nil {
			return err
		} else if id.Limited() {
			s.free(id, m.Serial)
		}
	}
	if m.First {
		if err := s.begin(ctx, m.Defaults); err != nil {
			return err
		}
	}
	if err := s.limit(ctx, m, r); err != nil {
		return err
	}
	if m.Last {
		s.end(m.Serial)
	}
	for _, u := range m.Usage {
		id, err := idOf(u.Kind, u.Id)
		if err != nil {
			return err
		}
		r.Shares = append(r.Shares, s.shareOf(id))
	}
	if m.Count > 0 {
		return s.list(m, r)
	}
	return nil
}

func idOf(kind, num uint32) (quota.ID, error) {
	if kind > 255 || !quota.Kind(kind).Valid() {
		return quota.ID{}, status.Errorf(status.Protocol, "quota: an id of kind %d", kind)
	}
	return quota.ID{Kind: quota.Kind(kind), Num: num}, nil
}

// limit sees that the ids have a limit here, takes back what is asked for, and answers with their shares.
func (s *Slave) limit(ctx context.Context, m *wirepb.QuotaSlaveRequest, r *wirepb.QuotaSlaveReply) error {
	if len(m.Limit)+len(m.Recall) == 0 {
		return nil
	}
	list := make([]*hold, 0, len(m.Limit)+len(m.Recall))
	var b batch
	for _, l := range m.Limit {
		id, err := idOf(l.Kind, l.Id)
		if err != nil {
			return err
		}
		h, fresh := s.hold(id, true)
		if fresh {
			b.ids, b.everybody = append(b.ids, id), true
		}
		h.adopt(int64(min(l.Share, quota.Unlimited)), m.Serial)
		list = append(list, h)
	}
	for _, l := range m.Recall {
		id, err := idOf(l.Kind, l.Id)
		if err != nil {
			return err
		}
		h, fresh := s.hold(id, true)
		b.ids, b.everybody = append(b.ids, id), b.everybody || fresh
		list = append(list, h)
	}
	for _, h := range list {
		h.recall()
	}
	err := s.callBack(ctx, &b)
	for i, h := range list {
		share, used, promised := h.recalled(m.Serial, i >= len(m.Limit), time.Now())
		r.Shares = append(r.Shares, &wirepb.QuotaShare{Kind: uint32(h.acc.ID.Kind), Id: h.acc.ID.Num, Share: uint64(max(0, share)),
			Used: uint64(max(0, used)), Objects: uint64(max(0, h.acc.Count.Load())), Promised: uint64(promised)})
	}
	return err
}

// callBack asks clients for their allowances, and returns when each has answered or has had its time. What one that does not answer was
// allowed counts until it is evicted.
func (s *Slave) callBack(ctx context.Context, b *batch) error {
	if len(b.ids) == 0 && !b.all {
		return nil
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	m := wirepb.QuotaRecall{Epoch: s.epoch.Add(1), All: b.all}
	for _, id := range b.ids {
		m.Ids = append(m.Ids, &wirepb.QuotaID{Kind: uint32(id.Kind), Id: id.Num})
	}
	s.mu.RLock()
	clients := slices.Collect(maps.Keys(s.clients))
	s.mu.RUnlock()
	limited, cancel := context.WithTimeout(ctx, s.o.RecallLimit)
	defer cancel()
	var called sync.WaitGroup
	for _, c := range clients {
		call, has := c.has(b)
		if !has {
			continue
		}
		if call == nil { // It hears of the epoch when it comes back.
			continue
		}
		s.figs.voided.Inc()
		called.Go(func() {
			if err := call(limited, &m); err != nil {
				s.o.Log.Debug("calling back what may be gathered", "target", s.o.Name, "err", err)
				return
			}
			c.void(b)
		})
	}
	called.Wait()
	return nil
}
