package manage

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/internal/account"
	"github.com/strakefs/strake/internal/alert"
)

const (
	settingsDocument = "settings"
	// mirrorEvery is how long a follower may go on showing pages to an account that was removed.
	mirrorEvery = 5 * time.Second
	refreshTime = 2 * time.Second
)

// settings is the JSON of the document.
type settings struct {
	Accounts     account.Book       `json:"accounts,omitempty"`
	Destinations alert.Destinations `json:"destinations,omitempty"`
}

func readSettings(d Documents) (*settings, error) {
	s := new(settings)
	text, err := d.Read(settingsDocument)
	if text != nil {
		err = json.Unmarshal(text, s)
	}
	if err != nil {
		return nil, fmt.Errorf("reading the accounts and alert destinations: %w", err)
	}
	return s, nil
}

func writeSettings(ctx context.Context, d Documents, s *settings) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return d.Write(ctx, settingsDocument, text)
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
	if s := new(settings); m.node.Replicas().Serving && m.node.AskLeader(ctx, verbSettings, struct{}{}, s) == nil {
		m.last.Store(s)
		return true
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
