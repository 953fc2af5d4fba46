package qmt

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

const (
	// replyPatience is how long a reply may be on its way before the master takes it for lost.
	replyPatience = time.Second
	// replyPoll is the pause between two looks at an OST that has not taken in a reply yet.
	replyPoll = time.Millisecond
)

// recall asks every OST for what it has of an id's limit and does not use. One that does not answer keeps what it has.
// Precondition: the caller has the entry's turn.
func (m *Master) recall(ctx context.Context, e *entry) {
	e.replies.Wait()
	ctx, cancel := context.WithTimeout(ctx, recallLimit)
	defer cancel()
	m.figs.recalls.Inc()
	now := m.o.Clock()
	m.each(func(s Slave) {
		if err := m.recallFrom(ctx, e, s); err != nil {
			m.o.Log.Debug("calling shares back", "ost", s.Name(), "id", e.id, "err", err)
		}
	})
	e.mu.Lock()
	e.looked = now
	e.known = true // One that was away is asked when it is back: Connected.
	e.mu.Unlock()
}

// recallFrom is recall for one OST. An OST ignores a reply that a recall has overtaken. So after a reply the master first reads the OST's
// usage, which voids nothing, until the granted share shows there. A refusal may leave no such trace, but then the share is used up and
// needs no recall.
func (m *Master) recallFrom(ctx context.Context, e *entry, s Slave) error {
	if granted := e.heldBy(s.Number()); granted.replied {
		seen, err := awaitShare(ctx, e, s, granted.share)
		if err != nil {
			return err
		}
		if seen.share == granted.share && seen.used >= seen.share {
			e.usedUp(s.Number(), seen.used)
			return nil
		}
	}
	h, err := askShare(ctx, s, &wirepb.QuotaSlaveRequest{Serial: m.nextFor(s), Recall: []*wirepb.QuotaID{e.message()}})
	if err == nil {
		e.told(s.Number(), h)
	}
	return err
}

// awaitShare returns what an OST holds once its share has reached the granted one, or after replyPatience.
func awaitShare(ctx context.Context, e *entry, s Slave, granted int64) (held, error) {
	for end := time.Now().Add(replyPatience); ; time.Sleep(replyPoll) {
		h, err := askShare(ctx, s, &wirepb.QuotaSlaveRequest{Usage: []*wirepb.QuotaID{e.message()}})
		if err != nil || h.share >= granted || time.Now().After(end) {
			return h, err
		}
	}
}

// askShare sends a request about one id, and returns what the OST holds of it.
func askShare(ctx context.Context, s Slave, q *wirepb.QuotaSlaveRequest) (held, error) {
	var r wirepb.QuotaSlaveReply
	if err := s.Quota(ctx, q, &r); err != nil {
		return held{}, err
	}
	if len(r.Shares) != 1 {
		return held{}, status.Errorf(status.Protocol, "quota: %d shares in the reply about one id", len(r.Shares))
	}
	h := r.Shares[0]
	return held{share: clamp(h.Share), used: clamp(h.Used), promised: clamp(h.Promised), serial: q.Serial}, nil
}
