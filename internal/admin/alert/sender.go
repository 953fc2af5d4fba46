package alert

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/strakefs/strake/internal/base/phrase"
)

const (
	// The pause after a failed delivery doubles from firstPause to pauseMax.
	firstPause = 5 * time.Second
	pauseMax   = 5 * time.Minute
	// repeatEvery is how often a heartbeat is called, and how often Alertmanager gets the open alerts, which it forgets at a restart.
	repeatEvery = time.Minute
	// overdueAfter is when a delivery that still runs is a problem.
	overdueAfter = time.Minute
	// cutOffAfter is how long alerts may reach no destination before the heartbeats stop.
	cutOffAfter = 10 * time.Minute
)

// sender delivers to one destination, one message at a time. Each delivery has a goroutine, which touches only its attempt.
type sender struct {
	to      Destination
	log     *slog.Logger
	running *attempt // nil without one
	// hasResult says that a delivery has ended, well or not.
	hasResult bool

	// failed is the ID of the message that has failed last, and problem says why. Both are empty after a success.
	failed, problem string
	pause           time.Duration
	retryAt         time.Time
	repeatAt        time.Time
}

// attempt is one try of a delivery.
type attempt struct {
	// message has no ID if it is not from the outbox.
	message *Message
	began   time.Time
	cancel  context.CancelFunc
	result  chan error // capacity 1
}

// start begins the next delivery, if one is due.
func (s *sender) start(ctx context.Context, l *Ledger, o *Observation) {
	if s.running != nil || o.Now.Before(s.retryAt) {
		return
	}
	m := s.next(l, o)
	if m == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	a := &attempt{message: m, began: o.Now, cancel: cancel, result: make(chan error, 1)}
	s.running = a
	go func() {
		defer cancel()
		a.result <- s.to.Send(ctx, m)
	}()
}

// next returns what is to be sent, or nil.
func (s *sender) next(l *Ledger, o *Observation) *Message {
	waiting, open := l.Waiting(s.to.Name), addressedTo(s.to.Name, l.Open)
	switch {
	case len(waiting) > 0:
		return nextAfter(s.failed, waiting)
	case o.Now.Before(s.repeatAt):
	case s.to.Heartbeat != "" && o.Serving:
		return new(Message)
	case s.to.Format == formatAlertmanager && len(open) > 0:
		for i := range open {
			open[i].ID = ""
			open[i].Was = ""
		}
		open[0].Others = open[1:]
		return &open[0]
	}
	return nil
}

// finish enters the result of the running delivery, if that has one before patience is closed. It reports whether it had.
func (s *sender) finish(patience <-chan struct{}, l *Ledger, now time.Time) bool {
	if s.running == nil {
		return false
	}
	select {
	case err := <-s.running.result:
		s.enter(err, l, now)
		return true
	case <-patience:
	}
	if len(s.running.result) > 0 { // select chooses at random if both are ready.
		s.enter(<-s.running.result, l, now)
		return true
	}
	if waited := now.Sub(s.running.began); waited >= overdueAfter {
		s.problem = "no reply for " + phrase.Age(waited.Milliseconds())
	}
	return false
}

func (s *sender) enter(err error, l *Ledger, now time.Time) {
	m := s.running.message
	s.running = nil
	s.hasResult = true
	switch {
	case err == nil && m.ID == "":
		s.repeatAt = now.Add(repeatEvery)
	case err == nil:
		l.Delivered(s.to.Name, m.ID)
		s.log.Info("alert sent", "message", m.Headline())
	case errors.Is(err, errRefused) && m.ID != "":
		l.setAside(m.ID, Refusal{Destination: s.to.Name, At: now.UTC(), Headline: clip(m.Headline()), Reason: clip(err.Error())})
		s.log.Error("an alert is set aside", "message", m.Headline(), "err", err)
	default:
		s.backOff(m, err, now)
		return
	}
	s.failed = ""
	s.problem = ""
	s.pause = 0
}

func (s *sender) backOff(m *Message, err error, now time.Time) {
	s.failed = m.ID
	s.problem = clip(err.Error())
	s.pause = min(max(2*s.pause, firstPause), pauseMax)
	if m.ID == "" {
		s.pause = min(s.pause, repeatEvery)
	}
	if asked, ok := errors.AsType[*postponedError](err); ok {
		s.pause = max(s.pause, asked.pause)
	}
	s.retryAt = now.Add(s.pause)
	s.log.Warn("an alert was not delivered: it is tried again", "in", s.pause.String(), "err", s.problem)
}

// stop gives up the running delivery.
func (s *sender) stop() {
	if s.running != nil {
		s.running.cancel()
	}
}

func (s *sender) listed(l *Ledger) Listed {
	listed := s.to.Listed()
	listed.Waiting = len(l.Waiting(s.to.Name))
	listed.Problem = s.problem
	for _, r := range l.Refusals {
		if r.Destination == s.to.Name {
			listed.Refusals = append(listed.Refusals, r)
		}
	}
	return listed
}
