package mgs

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// Bounds of what processes say of themselves.
const (
	// toldMax is how many processes are known, toldBytes what all of their words may take, toldBodyMax those of one.
	toldMax     = 4096
	toldBytes   = 48 << 20
	toldBodyMax = 128 << 10
	// goneMax is how many of those that went without a good-bye are remembered, and goneTime for how long.
	goneMax  = 256
	goneTime = time.Hour
	// leftTime is how long a good-bye is passed on.
	leftTime = time.Minute
	// gatherMax is what one answer holds of bodies: it must fit a frame.
	gatherMax = 160 << 10
	// asksMax is how many questions are on their way at once, askTime how long one may take.
	asksMax = 32
	askTime = 60 * time.Second
)

// How often processes are asked to speak: while somebody has looked within watchedTime, every toldSoon, but no more than toldRate of
// all of them each second; else every toldLate.
const (
	watchedTime = 15 * time.Second
	toldSoon    = 2 * time.Second
	toldLate    = 10 * time.Second
	toldRate    = 100
)

// board is what processes say of themselves. It is guarded by MGS.mu.
type board struct {
	told    map[string]*word
	serial  uint64 // of the newest change; starts at the clock, so that it is above all of an earlier life
	bytes   int
	watched time.Time // when somebody last looked
	asks    int
}

// word is what one process has said.
type word struct {
	name  string
	asked string // the name that it asked for
	id    [16]byte
	owner *session // nil once its connection is gone
	// dueBack is, unless it is zero, until when the process is not reported as gone: see ExpectReconnects.
	dueBack time.Time
	serial  uint64
	at      time.Time
	left    bool
	client  bool   // it did not connect as a server
	body    []byte // replaced, never changed
}

// tell keeps a process's word.
func (m *MGS) tell(s *session, q *wirepb.TellRequest) (*wirepb.TellReply, error) {
	if err := m.checkName(q.Fsname); err != nil {
		return nil, err
	}
	if len(q.Name) == 0 || len(q.Name) > serverMax || len(q.Id) != 16 || len(q.Body) > toldBodyMax {
		return nil, status.Errorf(status.Protocol, "mgs: a report of %d bytes under a name of %d and an id of %d", len(q.Body), len(q.Name), len(q.Id))
	}
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	b := &m.board
	client := s.kind != rpc.KindOST && s.kind != rpc.KindMDT
	if client && b.ownsAnother(s, q) {
		return nil, status.Errorf(status.Protocol, "mgs: a client reports under a second name, %q", q.Name)
	}
	b.sweep(now)
	w := b.place(strings.ToValidUTF8(string(q.Name), "?"), [16]byte(q.Id), now)
	if w == nil || b.bytes-len(w.body)+len(q.Body) > toldBytes {
		return nil, status.Errorf(status.NoSpace, "mgs: %d processes have said more of themselves than there is room for", len(b.told))
	}
	b.serial++
	w.client, w.asked = client, string(q.Name)
	w.dueBack = time.Time{}
	b.bytes += len(q.Body) - len(w.body)
	w.owner, w.serial, w.at, w.left, w.body = s, b.serial, now, len(q.Body) == 0, bytes.Clone(q.Body)
	return &wirepb.TellReply{Name: []byte(w.name), NextMsec: uint32(b.next(now).Milliseconds())}, nil
}

// ownsAnother reports whether a connection has spoken as another process before: one client must not fill the board.
func (b *board) ownsAnother(s *session, q *wirepb.TellRequest) bool {
	for _, w := range b.told {
		if w.owner == s && (w.id != [16]byte(q.Id) || w.asked != string(q.Name)) {
			return true
		}
	}
	return false
}

// place finds the word that a process may replace, or makes one; nil when there are too many. A name belongs to its process until that is
// silent: then the next one of that name is taken to be the same, started again.
func (b *board) place(name string, id [16]byte, now time.Time) *word {
	for i := 1; ; i++ {
		full := name
		if i > 1 {
			full = fmt.Sprintf("%s#%d", name, i)
		}
		w := b.told[full]
		if w == nil {
			if len(b.told) >= toldMax {
				return nil
			}
			w = &word{name: full, id: id}
			b.told[full] = w
			return w
		}
		if w.id == id || w.owner == nil || w.left || now.Sub(w.at) > 3*toldLate+time.Duration(len(b.told))*time.Second/toldRate {
			w.id = id
			return w
		}
	}
}

// next is how long a process waits until it speaks again.
func (b *board) next(now time.Time) time.Duration {
	if now.Sub(b.watched) > watchedTime {
		return toldLate
	}
	return min(max(toldSoon, time.Duration(len(b.told))*time.Second/toldRate), toldLate+time.Duration(len(b.told))*time.Second/toldRate)
}

// sweep forgets who left, and who has been gone for long; of many that are gone the newest are kept.
func (b *board) sweep(now time.Time) {
	var gone []*word
	for _, w := range b.told {
		if !w.dueBack.IsZero() && !now.Before(w.dueBack) {
			b.serial++
			w.serial = b.serial
			w.dueBack = time.Time{}
		}
		age := now.Sub(w.at)
		switch {
		case w.left && age > leftTime, w.owner == nil && age > goneTime:
			b.forget(w)
		case w.owner == nil && !w.left:
			gone = append(gone, w)
		}
	}
	if len(gone) <= goneMax {
		return
	}
	slices.SortFunc(gone, func(a, b *word) int { return b.at.Compare(a.at) })
	for _, w := range gone[goneMax:] {
		b.forget(w)
	}
}

func (b *board) forget(w *word) {
	b.bytes -= len(w.body)
	delete(b.told, w.name)
}

// disconnected notes that a process cannot be reached. dueBack is that of word.
func (b *board) disconnected(s *session, dueBack time.Time) {
	for _, w := range b.told {
		if w.owner == s {
			b.serial++
			w.owner, w.serial = nil, b.serial
			w.dueBack = dueBack
		}
	}
}

// gather answers with what was said since q.Seen, oldest first.
func (m *MGS) gather(q *wirepb.GatherRequest) (*wirepb.GatherReply, error) {
	if err := m.checkName(q.Fsname); err != nil {
		return nil, err
	}
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	b := &m.board
	if q.Watched {
		b.watched = now
	}
	b.sweep(now)
	if q.Seen > b.serial { // It comes from an earlier leader, whose clock is ahead.
		q.Seen = 0
	}
	var news []*word
	for _, w := range b.told {
		if w.serial > q.Seen {
			news = append(news, w)
		}
	}
	slices.SortFunc(news, func(a, b *word) int {
		if a.serial < b.serial {
			return -1
		}
		return 1
	})
	r := &wirepb.GatherReply{Seen: q.Seen}
	room := gatherMax
	for _, w := range news {
		if room -= len(w.body) + len(w.name) + 64; room < 0 && len(r.Told) > 0 {
			r.More = true
			break
		}
		r.Seen = w.serial
		r.Told = append(r.Told, &wirepb.Told{Name: []byte(w.name), AgeMsec: uint64(now.Sub(w.at).Milliseconds()),
			Gone: w.owner == nil && w.dueBack.IsZero(), Left: w.left, Client: w.client, Body: w.body})
	}
	return r, nil
}

// ask passes a question on to the process that it is for, and answers c when that does.
func (m *MGS) ask(s *session, c *rpc.Call) error {
	q := new(wirepb.AskRequest)
	if err := c.Decode(q); err != nil {
		return err
	}
	if err := m.checkName(q.Fsname); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.board.told[string(q.Name)]
	switch {
	case m.closed:
		return status.Stopping
	case w == nil:
		return status.Errorf(status.NotExist, "mgs: no process is known as %q", q.Name)
	case w.owner == nil || w.left:
		return status.Errorf(status.TimedOut, "mgs: %s has no connection to the MGS", w.name)
	case m.board.asks >= asksMax:
		return status.Errorf(status.Busy, "mgs: %d questions are on their way, ask again later", asksMax)
	}
	m.board.asks++
	// q's bytes are the call's, which stays until Finish.
	q.Trusted = s.isLocalOrReplica()
	go func(conn *rpc.Conn) {
		ctx, cancel := context.WithTimeout(c.Context(), askTime)
		defer cancel()
		r := new(wirepb.AskReply)
		err := conn.Callback(ctx, &rpc.Request{Op: wire.OpAsked, Body: q, Reply: r})
		if err == nil {
			c.Reply = r
		} else if ctx.Err() != nil {
			err = status.Errorf(status.TimedOut, "mgs: %s did not answer", q.Name)
		}
		m.mu.Lock()
		m.board.asks--
		m.mu.Unlock()
		c.Finish(err)
	}(w.owner.conn)
	return rpc.ErrHeld
}
