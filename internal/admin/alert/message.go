package alert

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

// Event is what a message announces.
type Event string

// The events. An alert that turns from a warning to critical begins a second time.
const (
	Begins Event = "begins"
	Ends   Event = "ends"
	Test   Event = "test"
)

// Message is the JSON that a webhook gets, but for "text".
type Message struct {
	// ID stays the same when a message is sent again.
	ID     string `json:"id"`
	Event  Event  `json:"event"`
	FSName string `json:"fsname"`
	// Node is the replica that has made the message.
	Node string `json:"node"`
	// At is the time of the event, and Since when the finding was first seen.
	At    time.Time `json:"at"`
	Since time.Time `json:"since"`
	// Severity is "warning" or "critical".
	Severity string            `json:"severity"`
	Kind     admin.FindingKind `json:"kind"`
	// Subject and Title make a sentence, which describes the beginning also in the message of the end.
	Subject string `json:"subject"`
	Title   string `json:"title"`
	Remedy  string `json:"remedy,omitempty"`
	// Was is "warning" for an alert that has turned critical.
	Was string `json:"was,omitempty"`
	// Others are further alerts of the same kind and event. They have no Others.
	Others []Message `json:"others,omitempty"`
}

// alerts returns the message's own alert, and the others.
func (m *Message) alerts() []Message { return append([]Message{*m}, m.Others...) }

func (m *Message) sharesAlertWith(other Message) bool {
	return slices.ContainsFunc(m.alerts(), func(a Message) bool {
		return slices.ContainsFunc(other.alerts(), func(b Message) bool { return a.key() == b.key() })
	})
}

// Origin says whose messages they are.
type Origin struct{ FSName, Node string }

const (
	warning  = "warning"
	critical = "critical"
	// textMax bounds each text of a message, and so the size of a ledger.
	textMax = 500
)

func severityOf(f *admin.Finding) string {
	if f.Severity == admin.Critical {
		return critical
	}
	return warning
}

// clip makes a text one printable line of textMax bytes at most.
func clip(text string) string { return cut(phrase.Printable(text), textMax) }

// cut shortens a text to so many bytes.
func cut(text string, size int) string {
	if len(text) > size {
		return strings.ToValidUTF8(text[:size-len("...")], "") + "..."
	}
	return text
}

func (o Origin) beginning(f *admin.Finding, since, now time.Time) Message {
	return Message{
		ID: rand.Text(), Event: Begins, FSName: o.FSName, Node: o.Node, At: now.UTC(), Since: since.UTC(),
		Severity: severityOf(f), Kind: f.Kind, Subject: clip(f.Subject), Title: clip(f.Title), Remedy: clip(f.Remedy),
	}
}

// TestMessage is what strake alert test sends. by names who has asked for it.
func (o Origin) TestMessage(by string, now time.Time) *Message {
	m := o.beginning(&admin.Finding{Kind: "test", Subject: "This message", Title: "is a test by " + by}, now, now)
	m.Event = Test
	return &m
}

// Headline is the message in one line.
func (m *Message) Headline() string {
	word := strings.ToUpper(m.Severity)
	switch m.Event {
	case Ends:
		word = "ENDED"
	case Test:
		word = "TEST"
	}
	line := fmt.Sprintf("[%s] %s: %s %s", m.FSName, word, m.Subject, m.Title)
	var others []string
	for _, other := range m.Others {
		others = append(others, other.Subject)
	}
	if len(others) > 0 {
		line += "; also " + phrase.Some(2, others)
	}
	return line
}

// text is the message for people.
func (m *Message) text() string {
	lines := []string{m.Headline() + "."}
	if m.Event == Ends {
		lasted := phrase.Age(max(m.At.Sub(m.Since).Milliseconds(), 0))
		lines = append(lines, fmt.Sprintf("That is how it began. It lasted %s, and was last seen at %s.", lasted, m.At.Format(time.RFC3339)))
	}
	if m.Remedy != "" {
		lines = append(lines, m.Remedy)
	}
	lines = append(lines, fmt.Sprintf("Seen by %s since %s, as a finding of the kind %s.", m.Node, m.Since.Format(time.RFC3339), m.Kind))
	for _, other := range m.Others { // They come last, since chat servers get only the beginning of a long text.
		lines = append(lines, "- "+other.Subject+" "+other.Title+".")
	}
	return strings.Join(lines, "\n")
}
