package qsd

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/quota"
)

// Options of a Slave.
type Options struct {
	// Name is the OST's.
	Name string
	// Book is the OST's usage. Its function for new accounts is Slave.Opened.
	Book *quota.Book
	// Ask calls the quota master and waits for its answer until ctx ends.
	Ask func(ctx context.Context, m *wirepb.QuotaAsk, r *wirepb.QuotaAskReply) error
	// Save notes on the OST's disk whether an id has a limit; number 0 stands for all ids of a kind that are not named. It does not
	// wait for the disk.
	Save func(id quota.ID, limited bool) error
	// AskLimit and RecallLimit bound how long the master and a client have to answer; 0 is 30 s and 10 s.
	AskLimit, RecallLimit time.Duration
	Log                   *slog.Logger
	// Stats may be nil.
	Stats *stats.Registry
}

// Slave is an OST's part of quota. Make it with New.
type Slave struct {
	o        Options
	ctx      context.Context // ends with Close; for questions
	cancel   context.CancelFunc
	done     sync.WaitGroup
	epoch    atomic.Uint64
	enabled  quota.Enabled
	askLimit atomic.Int64 // a time.Duration
	some     atomic.Bool  // an id has had a limit since the start
	figs     figures
	// turn is taken by whoever calls clients: one after the other, so that no client has to serve two of them.
	turn chan struct{}

	mu      sync.RWMutex
	holds   map[quota.ID]*hold   // guarded by mu
	clients map[*Client]struct{} // guarded by mu
	// named are the ids that have a limit of their own, and false for those that the master has not named in its present list. guarded by mu
	named map[quota.ID]bool
	// defaults are the kinds whose other ids have a limit too. guarded by mu
	defaults [quota.Kinds + 1]bool
	closed   bool // guarded by mu
}

// New makes a slave without limits. Start tells it those of before.
func New(o Options) *Slave {
	o.AskLimit = cmp.Or(o.AskLimit, 30*time.Second)
	o.RecallLimit = cmp.Or(o.RecallLimit, 10*time.Second)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	s := &Slave{o: o, turn: make(chan struct{}, 1), holds: map[quota.ID]*hold{}, named: map[quota.ID]bool{}, clients: map[*Client]struct{}{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.epoch.Store(1)
	s.SetAskLimit(o.AskLimit)
	s.figs.register(o.Stats, o.Name)
	return s
}

// Start enters the ids that had a limit when the OST was stopped, as Options.Save has told them. What they use is all that they may use
// until the master has spoken. Precondition: the book is full, nobody writes yet.
func (s *Slave) Start(limited []quota.ID) {
	for _, id := range limited {
		if id.Limited() {
			s.hold(id, false)
		}
	}
	for _, id := range limited {
		if !id.Limited() && id.Kind.Valid() {
			s.setDefault(id.Kind)
		}
	}
}

// Close ends the questions that are open, and waits for them.
func (s *Slave) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancel()
	s.done.Wait()
}

// Join enters a client.
func (s *Slave) Join() *Client {
	c := &Client{s: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients[c] = struct{}{}
	return c
}

func (s *Slave) leave(c *Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.clients, c)
}

// Free reports whether no id has a limit, and the epoch under which that holds, for the answer to a client's connect.
func (s *Slave) Free() (free bool, epoch uint64) {
	epoch = s.epoch.Load()
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.holds) == 0 && !slices.Contains(s.defaults[:], true), epoch
}

// Enabled says for which kinds limits hold here.
func (s *Slave) Enabled() *quota.Enabled { return &s.enabled }

// AskLimit is how long the master has to answer; SetAskLimit changes it.
func (s *Slave) AskLimit() time.Duration { return time.Duration(s.askLimit.Load()) }

// SetAskLimit changes AskLimit.
func (s *Slave) SetAskLimit(d time.Duration) { s.askLimit.Store(int64(d)) }

// Share is what an id may use here; false without a limit.
func (s *Slave) Share(a *quota.Account) (int64, bool) {
	h := s.look(a)
	if h == nil {
		return 0, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.share, h.share != quota.Unlimited
}

// Unlimited reports whether no id has a limit, as a writer may see it without a lock.
func (s *Slave) Unlimited() bool { return !s.some.Load() }

func (s *Slave) look(a *quota.Account) *hold {
	if !a.Held.Load() || !s.enabled.Has(a.ID.Kind) {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.holds[a.ID]
}

// Asked says whether the master has been asked for a write already.
type Asked uint8

// What may have become of a write before.
const (
	// NotAsked: it has just come.
	NotAsked Asked = iota
	// AskedBefore: it was told to come again.
	AskedBefore
	// AskedInVain: more of it has been refused. What the OST has is all there is.
	AskedInVain
)

// Admission is a write that may run.
type Admission struct {
	// Asked is what has become of it before.
	Asked Asked
	n     int64
	holds [quota.Kinds]*hold
}

// Try is Admit of a write for which there is room at once: it asks nobody, and refuses nothing for good.
func (s *Slave) Try(a *quota.Accounts, n int64, to *Admission) bool {
	_, v := s.take(a, n, to, false)
	if v != admitted {
		to.Done()
	}
	return v == admitted
}

// Admit lets a write run that needs up to n new bytes for an owner, or not: status.Again where the master has to be asked first, who is
// being asked then; status.Quota where there is no more. It never waits. Admission.Done ends what it has admitted.
func (s *Slave) Admit(a *quota.Accounts, n int64, to *Admission) error {
	at, v := s.take(a, n, to, true)
	switch v {
	case admitted:
		return nil
	case refused:
		to.Done()
		s.figs.denied.Inc()
		return status.Errorf(status.Quota, "%v is at its limit of space", a.Of[at].ID)
	}
	now := time.Now()
	for i, before := range to.holds {
		if before != nil {
			before.wait(n, now)
			to.holds[i] = nil
		}
	}
	if h := s.look(a.Of[at]); h != nil {
		s.ask(h, n, false)
	}
	return status.Again
}

// take takes n from the shares of an owner's ids, up to the first that has not enough. final is whether a refusal counts.
func (s *Slave) take(a *quota.Accounts, n int64, to *Admission, final bool) (at int, v verdict) {
	*to = Admission{n: n, Asked: to.Asked}
	if !a.Held() {
		return 0, admitted
	}
	for i, acc := range a.Of {
		h := s.look(acc)
		if h == nil {
			continue
		}
		if v := h.take(n, to.Asked, final); v != admitted {
			return i, v
		}
		to.holds[i] = h
	}
	return 0, admitted
}

// Done ends the write. What it has used is in the book by then.
func (a *Admission) Done() {
	for i, h := range a.holds {
		if h != nil {
			h.done(a.n)
			a.holds[i] = nil
		}
	}
}

// Allowance is what a client is told with the answer to a write.
type Allowance struct {
	Free  bool
	Bytes int64
	Epoch uint64
}

// askAhead is the spare share below which more is asked for before it is needed.
const askAhead = 4 << 20

// Settle takes back the part of a write that its client had gathered against allowance, and gives new: as much as it wants, where there is
// enough. The write has been charged.
func (s *Slave) Settle(c *Client, a *quota.Accounts, used, want int64) Allowance {
	out := Allowance{Epoch: s.epoch.Load()}
	if used > 0 {
		c.use(a, used)
	}
	if !a.Held() {
		out.Free = true
		return out
	}
	var from [quota.Kinds]*hold
	n, now := want, time.Now()
	for i, acc := range a.Of {
		h := s.look(acc)
		if h == nil {
			continue
		}
		if got := h.offer(n); got < n {
			for _, before := range from[:i] {
				if before != nil {
					before.takeBack(n - got)
				}
			}
			n = got
		}
		from[i] = h
		if h.low(now) {
			s.ask(h, max(want, askAhead), true)
		}
	}
	if n > 0 {
		c.note(a, n)
		out.Bytes = n
	}
	return out
}

// takeBack ends an allowance in all of an owner's holds.
func (s *Slave) takeBack(a *quota.Accounts, n int64) {
	for _, acc := range a.Of {
		if h := s.look(acc); h != nil {
			h.takeBack(n)
		}
	}
}

// ask asks the master in a goroutine of its own, unless somebody does already.
func (s *Slave) ask(h *hold, n int64, pre bool) {
	q, ok := h.ask(n, pre)
	if !ok {
		return
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		h.unanswered()
		return
	}
	s.done.Go(func() { s.question(h, n, q) })
}

func (s *Slave) question(h *hold, n int64, q question) {
	ctx, cancel := context.WithTimeout(s.ctx, s.AskLimit())
	defer cancel()
	start := time.Now()
	s.figs.asking.Add(1)
	defer s.figs.asking.Add(-1)
	m := wirepb.QuotaAsk{Kind: uint32(h.acc.ID.Kind), Id: h.acc.ID.Num, Need: uint64(q.need), Share: uint64(max(0, q.share)),
		Used: uint64(max(0, q.used)), Pre: q.pre, Serial: q.serial}
	var r wirepb.QuotaAskReply
	err := s.o.Ask(ctx, &m, &r)
	s.figs.asked.Observe(time.Since(start))
	if err != nil {
		if s.ctx.Err() == nil {
			s.o.Log.Debug("asking the quota master", "target", s.o.Name, "id", h.acc.ID, "err", err)
		}
		h.unanswered()
		return
	}
	if r.Free {
		h.unanswered()
		s.free(h.acc.ID, r.Serial)
		return
	}
	h.answered(n, q, answer{int64(min(r.Share, quota.Unlimited)), r.Denied, r.Serial}, time.Now())
}
