package dash

import (
	"context"
	"time"
)

// Times of the reports to the MGS.
const (
	// tellTimeout bounds one, farewellTimeout the last one.
	tellTimeout     = 5 * time.Second
	farewellTimeout = 500 * time.Millisecond
	// tellAgain is the pause after one that failed, or until this process is ready.
	tellAgain = time.Second
)

// tellLoop reports to the MGS until ctx ends.
func (s *Server) tellLoop(ctx context.Context) {
	next := tellAgain
	for {
		self, connects := s.feed.self(), s.connects()
		if s.opts.Registry.Collecting() {
			next = s.tell(ctx)
		}
		if s.awaitReport(ctx, &self, connects, next) != nil {
			return
		}
	}
}

// tell reports once and returns the time until the next report.
func (s *Server) tell(ctx context.Context) time.Duration {
	self, ok := s.opts.Self()
	if !ok {
		return tellAgain
	}
	word := s.feed.reporter.read(time.Now())
	if word == nil {
		return tellAgain
	}
	sent := *word
	sent.AtMs = time.Now().UnixMilli() // others compare their clocks with it
	body, err := pack(&sent)
	if err != nil {
		panic(err) // our own types
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	name, next, err := s.opts.Link.Tell(ctx, self.Name, body)
	if err != nil {
		s.opts.Log.Debug("report to the MGS", "err", err)
		return tellAgain
	}
	s.feed.mu.Lock()
	s.feed.name = name
	s.feed.mu.Unlock()
	return min(max(next, tellAgain), time.Minute)
}

// Leave says good-bye to the MGS, so that nobody takes this process for lost. Nothing is reported after it. It blocks for half a second at
// most; call it while the MGS can still be reached.
func (s *Server) Leave() {
	if s.stopTelling == nil {
		return
	}
	s.stopTelling()
	s.telling.Wait()
	if s.feed.ownName() == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), farewellTimeout)
	defer cancel()
	if self, ok := s.opts.Self(); ok {
		// If nobody hears it, this process is shown as lost for a while.
		_, _, _ = s.opts.Link.Tell(ctx, self.Name, nil)
	}
}
