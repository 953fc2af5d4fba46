package dash

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// eventsView is the JSON of /api/v1/events, newest first.
type eventsView struct {
	AtMs   int64       `json:"atMs"`
	Events []eventView `json:"events"`
	Next   int64       `json:"next,omitempty"` // before=Next gives older ones
}

// eventView is something that happened. IDs are those of its process.
type eventView struct {
	health.Origin
	ID       uint64         `json:"id"`
	AtMs     int64          `json:"atMs"`
	Kind     string         `json:"kind"`
	Severity admin.Severity `json:"tone"`
	Subject  string         `json:"subject"`
	Title    string         `json:"title"`
	Cause    string         `json:"cause,omitempty"`
	By       string         `json:"by,omitempty"` // who changed something
	// OfClient: a client says so, not a server.
	OfClient bool `json:"ofClient,omitempty"`
}

// eventsShown is how many events one answer has, eventsKept how many are remembered where the MGS is: so many changes, so many
// other events of servers, and so many of clients. A flood of one sort does not put out the others.
const (
	eventsShown = 100
	eventsKept  = 1000
)

// record puts the events of all processes into a list that is newest first, each once.
func record(known []eventView, all []*neighbour) []eventView {
	type key struct {
		node string
		id   uint64
		at   int64
	}
	have := make(map[key]bool, len(known))
	for i := range known {
		have[key{known[i].Node, known[i].ID, known[i].AtMs}] = true
	}
	grown := slices.Clip(known) // others read it, so the first append must copy
	for _, n := range all {
		for _, e := range n.Events {
			e.Origin = health.Origin{Node: n.node}
			if k := (key{e.Node, e.ID, e.AtMs}); !have[k] {
				have[k] = true
				grown = append(grown, e)
			}
		}
	}
	if len(grown) == len(known) {
		return known
	}
	slices.SortStableFunc(grown, func(a, b eventView) int { return cmp.Or(cmp.Compare(b.AtMs, a.AtMs), cmp.Compare(b.ID, a.ID)) })
	var clients, changes, others int
	return slices.DeleteFunc(grown, func(e eventView) bool {
		n := &others
		if e.OfClient {
			n = &clients
		} else if e.Kind == string(stats.EventChange) {
			n = &changes
		}
		*n++
		return *n > eventsKept
	})
}

// newest are the last events of all processes.
func (f *feed) newest(all []*neighbour, limit int) []eventView {
	f.mu.Lock()
	known := f.events
	f.mu.Unlock()
	events := record(known, all)
	return events[:min(len(events), limit)]
}

// logChanges logs this process's changes that follow the event with the ID after, and returns the newest event's ID.
func (s *Server) logChanges(after uint64) uint64 {
	for _, e := range s.opts.Registry.Events(after) {
		if e.Kind == stats.EventChange {
			s.opts.Log.Info("audit", "subject", e.Subject, "change", e.Title, "detail", e.Cause, "by", e.By)
		}
		after = e.ID
	}
	return after
}

// remember keeps the events of all processes, and writes them to their file if there is a new one. It does nothing but in a process with an MDT.
// Only the goroutine of keepHistory calls it.
func (s *Server) remember() {
	f := s.feed
	own := &neighbour{node: f.ownName()}
	if self, ok := s.opts.Self(); !ok || !self.Home && !self.follows() || own.node == "" {
		return
	}
	for _, e := range f.registry.Events(0) { // more than its report has, and newer
		own.Events = append(own.Events, eventOf(&e))
	}
	f.mu.Lock()
	known, loaded := f.events, f.eventsLoaded
	f.mu.Unlock()
	if !loaded {
		return
	}
	grown := record(known, append(f.others(time.Now()), own))
	f.mu.Lock()
	f.events = grown
	f.mu.Unlock()
	if s.opts.EventsPath == "" || s.offline(s.opts.EventsPath) || slices.Equal(grown, s.eventsSaved) {
		return
	}
	text, err := json.Marshal(grown)
	if err == nil {
		err = s.files.Write(s.opts.EventsPath, func() error { return writeForServer(s.opts.EventsPath, text) })
	}
	if err != nil {
		s.opts.Log.Warn("the dashboard's events are not kept over a restart", "err", err)
		return
	}
	s.eventsSaved = grown
}

// loadEvents reads what remember wrote: a JSON list of events as the API has them, newest first.
func (s *Server) loadEvents() {
	var events []eventView
	text, err := os.ReadFile(s.opts.EventsPath)
	if err == nil {
		err = json.Unmarshal(text, &events)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		s.opts.Log.Warn("the dashboard's earlier events are lost", "file", s.opts.EventsPath, "err", err)
		events = nil
	}
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	s.feed.events, s.feed.eventsLoaded = events, true
}

// getJournal answers with events; the live feed has the same address.
func (s *Server) getJournal(c echo.Context) error {
	_, passedOn := askedOf(c.Request().Context()) // another dashboard cannot read a feed
	if !passedOn && (strings.Contains(c.Request().Header.Get("Accept"), "text/event-stream") || c.QueryParams().Has("about")) {
		return s.getEvents(c)
	}
	if !s.leaderless() {
		if done, err := s.atHome(c); done {
			return err
		}
	}
	before := int64(1<<63 - 1)
	if text := c.QueryParam("before"); text != "" {
		var err error
		if before, err = strconv.ParseInt(text, 10, 64); err != nil {
			return echo.NewHTTPError(http.StatusBadRequest, "before is a time in milliseconds")
		}
	}
	s.hear(c)
	kind, now := c.QueryParam("kind"), time.Now()
	v := eventsView{AtMs: now.UnixMilli(), Events: []eventView{}}
	for _, e := range s.feed.newest(s.feed.everybody(now), math.MaxInt) {
		if e.AtMs >= before || kind != "" && e.Kind != kind {
			continue
		}
		if n := len(v.Events); n >= eventsShown && e.AtMs != v.Events[n-1].AtMs { // those of one moment stay together
			v.Next = v.Events[n-1].AtMs
			break
		}
		v.Events = append(v.Events, e)
	}
	return fresh(c, v)
}
