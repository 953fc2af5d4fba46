package dash

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/labstack/echo/v4"
)

// writeTimeout is how long one write of the live feed may take before the page is dropped.
const writeTimeout = 5 * time.Second

// getEvents is the live feed: one "past" event, one tick at once, then a tick each second,
// until the page leaves, is too slow, or the server closes.
func (s *Server) getEvents(c echo.Context) error {
	ctx := c.Request().Context()
	about := topic(c.QueryParam("about"))
	if !slices.Contains(topics, about) {
		return echo.NewHTTPError(http.StatusBadRequest, "about is health, locks, hashtables, recovery, quota, targets, clients or jobs")
	}
	sub, err := s.feed.subscribe(about)
	if err != nil {
		c.Response().Header().Set("Retry-After", "10")
		return echo.NewHTTPError(http.StatusServiceUnavailable, err.Error())
	}
	defer s.feed.unsubscribe(sub)
	w := c.Response()
	// The server's read timeout is for requests; past it this stream would be cut.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // or nginx would hold the ticks back
	w.WriteHeader(http.StatusOK)
	if c.Request().Method == http.MethodHead {
		return nil
	}
	past, err := json.Marshal(s.feed.past())
	if err != nil {
		return fmt.Errorf("dash: past points: %w", err)
	}
	s.feed.poller.refresh(ctx)
	s.feed.cluster.gather(ctx, s.opts.Interval/2, true)
	if about == topicQuota {
		s.feed.quotas.refresh(ctx)
	}
	now := time.Now()
	first, err := s.firstTick(about, now)
	if err != nil {
		return err
	}
	if writeEvent(w, "past", past) != nil || writeEvent(w, "tick", first) != nil {
		return nil // the page left
	}
	s.stream(c.Request(), w, sub)
	return nil
}

// firstTick is a tick without a point: the last one is among the past ones.
func (s *Server) firstTick(t topic, now time.Time) ([]byte, error) {
	b, err := json.Marshal(tick{Overview: s.feed.overview(now), Host: readHost(s.opts.Registry, now), about: s.feed.about(t, now)})
	if err != nil {
		return nil, fmt.Errorf("dash: first tick: %w", err)
	}
	return b, nil
}

// stream forwards ticks until the page leaves, was dropped, may not read any more, or the server closes.
func (s *Server) stream(r *http.Request, w *echo.Response, sub *subscriber) {
	for {
		select {
		case <-r.Context().Done():
			return
		case message, ok := <-sub.ticks:
			if _, refused := s.gate.admit(r, forReaders, s.now()); !ok || refused != nil || writeEvent(w, "tick", message) != nil {
				return
			}
		}
	}
}

// writeEvent writes one event and flushes it. data is JSON of one line.
func writeEvent(w *echo.Response, event string, data []byte) error {
	control := http.NewResponseController(w)
	// A writer without deadlines (a test's recorder) is never slow.
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := fmt.Fprintf(w, "event: %s\ndata: %s\n\n", event, data); err != nil {
		return err
	}
	return control.Flush()
}
