package scrub

import (
	"context"
	"time"
)

const (
	// recheckTime bounds one round of rechecks, but for its last entry. The next round goes on behind that entry.
	recheckTime = 250 * time.Millisecond
	// recheckShare is how many times longer the rest between two rounds is than a round: a bad sector can take seconds to read.
	recheckShare = 30
)

// recheckMark is where the rechecks stand.
type recheckMark struct {
	left []Entry   // of the current cycle through the ledger
	load int64     // when that cycle began
	last uint64    // the database's newest transno then
	next time.Time // no round starts earlier, unless somebody asks for the list
}

// recheck makes a round of rechecks, if anything may have changed since the last cycle through the ledger began.
func (s *Scrubber) recheck(ctx context.Context, asked bool) {
	ledger := s.o.Target.Ledger()
	if n, _ := ledger.Count(); n == 0 || !s.takeTurn(ctx) {
		return
	}
	defer func() { <-s.turn }()
	m, began := &s.rechecked, time.Now()
	if !asked && began.Before(m.next) {
		return
	}
	if load, last := s.o.Load(), uint64(s.o.Database.Last()); len(m.left) == 0 && (load != m.load || last != m.last) {
		m.left = ledger.Entries()
		m.load = load
		m.last = last
	}
	for ; len(m.left) > 0 && time.Since(began) < recheckTime && ctx.Err() == nil; m.left = m.left[1:] {
		if damaged, err := s.o.Target.Recheck(ctx, m.left[0]); err == nil && !damaged {
			ledger.forgetEntry(m.left[0])
		}
	}
	m.next = time.Now().Add(recheckShare * time.Since(began))
}

// refresh brings a short ledger up to date before it is shown, so that a file that was just restored is not listed.
func (s *Scrubber) refresh() {
	if s.o.Recovering() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 4*recheckTime)
	defer cancel()
	s.recheck(ctx, true)
}
