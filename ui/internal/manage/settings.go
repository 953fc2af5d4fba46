package manage

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/internal/account"
	"github.com/strakefs/strake/internal/admin/alert"
)

const (
	settingsDocument = "settings"
	alertingDocument = "alerting"
	// mirrorEvery is how long a follower may go on showing pages to an account that was removed.
	mirrorEvery = 5 * time.Second
	refreshTime = 2 * time.Second
)

// settings is the JSON that followers get.
type settings struct {
	basics
	alerting
}

// basics is the JSON of settingsDocument.
type basics struct {
	Accounts     account.Book       `json:"accounts,omitempty"`
	Destinations alert.Destinations `json:"destinations,omitempty"`
}

// alerting is the JSON of alertingDocument. It is apart, because a leader of release 0.3.0 drops the keys that it does not know from
// settingsDocument, and would send mail without a destination's TLS policy.
type alerting struct {
	Extended alert.Destinations `json:"extendedDestinations,omitempty"`
	Silences alert.Silences     `json:"silences,omitempty"`
}

// destinations returns those of both documents. If an older leader has given a name out again, its destination counts.
func (s *settings) destinations() alert.Destinations {
	all := slices.Clone(s.Destinations)
	for _, d := range s.Extended {
		if _, err := all.Find(d.Name); err != nil {
			all = append(all, d)
		}
	}
	return all
}

func (s *settings) setDestinations(all alert.Destinations) {
	s.Destinations = slices.DeleteFunc(slices.Clone(all), alert.Destination.IsExtended)
	s.Extended = slices.DeleteFunc(all, func(d alert.Destination) bool { return !d.IsExtended() })
}

// documents has the part of the settings that each document holds.
func (s *settings) documents() map[string]any {
	return map[string]any{settingsDocument: &s.basics, alertingDocument: &s.alerting}
}

func readSettings(d Documents) (*settings, error) {
	s := new(settings)
	for name, part := range s.documents() {
		text, err := d.Read(name)
		if text != nil {
			err = json.Unmarshal(text, part)
		}
		if err != nil {
			return nil, fmt.Errorf("reading the accounts and alert destinations: %w", err)
		}
	}
	return s, nil
}

// writeSettings needs no transaction, since a request changes one of the documents.
func writeSettings(ctx context.Context, d Documents, s *settings) error {
	for name, part := range s.documents() {
		text, err := json.Marshal(part)
		if err != nil {
			return err
		}
		if stored, err := d.Read(name); err == nil && cmp.Or(string(stored), "{}") == string(text) {
			continue
		}
		if err := d.Write(ctx, name, text); err != nil {
			return err
		}
	}
	return nil
}

// mirror keeps the settings in memory.
type mirror struct {
	node      Node
	documents Documents
	// wanted takes a channel of capacity 1, which gets the result of the next fetch.
	wanted chan chan bool
	last   atomic.Pointer[settings] // nil until a fetch has succeeded
}

// current returns the settings, which must not be changed. They are empty while they are not known.
func (m *mirror) current() *settings {
	if s := m.last.Load(); s != nil {
		return s
	}
	return new(settings)
}

// run fetches the settings every mirrorEvery and on demand, until ctx ends.
func (m *mirror) run(ctx context.Context) {
	for m.fetch(ctx); ctx.Err() == nil; {
		select {
		case done := <-m.wanted:
			done <- m.fetch(ctx)
		case <-time.After(mirrorEvery):
			m.fetch(ctx)
		case <-ctx.Done():
		}
	}
}

// fetch reports whether the leader has replied. Without that, a process that knows nothing yet reads its own tables.
func (m *mirror) fetch(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	if m.node.Replicas().Serving {
		if s, err := verbSettings.Call(ctx, m.node, struct{}{}); err == nil {
			m.last.Store(s)
			return true
		}
	}
	if m.last.Load() != nil {
		return false
	}
	if s, err := readSettings(m.documents); err == nil {
		m.last.Store(s)
	}
	return false
}

// refresh waits for a fetch that begins after the call, for refreshTime at most, and reports whether the leader has replied.
func (m *mirror) refresh(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	done := make(chan bool, 1)
	select {
	case m.wanted <- done:
	case <-ctx.Done():
	}
	select {
	case replied := <-done:
		return replied
	case <-ctx.Done():
		return false
	}
}
