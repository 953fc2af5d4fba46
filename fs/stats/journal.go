package stats

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// EventKind says what an event is about.
type EventKind string

// Kinds of events.
const (
	EventEviction EventKind = "eviction" // a client lost what it had at a target
	EventRecovery EventKind = "recovery" // a target got its clients back, or waits for them
	EventTarget   EventKind = "target"   // a target came, went or changed its state
	EventNode     EventKind = "node"     // a process came or went
	EventImport   EventKind = "import"   // a connection to a target broke, or works again
	EventChange   EventKind = "change"   // somebody changed something
	EventLimit    EventKind = "limit"    // something is used up
	EventDamage   EventKind = "damage"   // stored data fails its checksum or is missing
)

// Event is something that happened in a process and that people want to know of. Names in it are as others chose them.
type Event struct {
	ID   uint64 // grows by one from event to event of a registry
	At   time.Time
	Kind EventKind
	// Trouble is 0 for what is as it should be, 1 for what somebody should look at, 2 for what keeps work from being done.
	Trouble int
	Subject string // a target, a client, a parameter
	Title   string // what happened to it, as the rest of a sentence
	Cause   string // why; may be empty
	By      string // who changed something; may be empty
}

// eventsMax is how many events a registry remembers: those of some hours, 50 KiB.
const eventsMax = 256

// journal is the newest events, oldest first.
type journal struct {
	mu      sync.Mutex
	events  []Event         // guarded by mu
	last    uint64          // ID of the newest; guarded by mu
	changed chan<- struct{} // see NotifyChanges; guarded by mu
}

// Note remembers an event; its ID and, if zero, its time are filled in. The oldest one goes when there are too many. On a nil registry it
// does nothing.
func (r *Registry) Note(e Event) {
	if r == nil {
		return
	}
	j := &r.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last++
	e.ID = j.last
	if e.At.IsZero() {
		e.At = time.Now()
	}
	if len(j.events) >= eventsMax {
		j.events = slices.Delete(j.events, 0, 1)
	}
	j.events = append(j.events, e)
	if e.Kind == EventChange {
		select {
		case j.changed <- struct{}{}:
		default:
		}
	}
}

// NotifyChanges has Note send to c after each event of kind EventChange, unless c is full. It replaces an earlier channel.
func (r *Registry) NotifyChanges(c chan<- struct{}) {
	r.journal.mu.Lock()
	defer r.journal.mu.Unlock()
	r.journal.changed = c
}

// Events returns what is remembered and newer than the event whose ID is after, oldest first.
func (r *Registry) Events(after uint64) []Event {
	j := &r.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	i := len(j.events)
	for i > 0 && j.events[i-1].ID > after {
		i--
	}
	return slices.Clone(j.events[i:])
}

// EventsText is what `lctl get_param events` prints: a line for each event, oldest first.
func (r *Registry) EventsText() string {
	var lines []string
	for _, e := range r.Events(0) {
		line := fmt.Sprintf("%s %s: %s %s", e.At.UTC().Format(time.RFC3339), e.Kind, e.Subject, e.Title)
		if e.Cause != "" {
			line += ": " + e.Cause
		}
		if e.By != "" {
			line += " (" + e.By + ")"
		}
		lines = append(lines, strings.ReplaceAll(line, "\n", " "))
	}
	return strings.Join(lines, "\n")
}
