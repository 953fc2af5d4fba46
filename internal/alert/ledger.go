package alert

import (
	"crypto/rand"
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

const (
	// beginAfter is how long a finding must last to be an alert. A failover or a restart is over by then.
	beginAfter = 15 * time.Second
	// endAfter is how long it must be gone. A new leader has heard all processes by then.
	endAfter = 30 * time.Second
	// warningsMax bounds the open alerts for a warning to begin, and openMax for any. Further findings wait for room.
	warningsMax = 24
	openMax     = 32
	// outboxMax bounds the messages that wait. One more drops the oldest.
	outboxMax = 2 * openMax
)

// Ledger is what has been announced. Its JSON is stored.
type Ledger struct {
	// Open has the last beginning of each alert, with the destinations that it was made for.
	Open []Addressed `json:"open,omitempty"`
	// Outbox has the messages, oldest first, with the destinations that lack them.
	Outbox []Addressed `json:"outbox,omitempty"`

	// These times are not stored. A new leader begins them anew, which only delays a message.
	firstSeen map[stage]time.Time
	lastSeen  map[key]time.Time
}

// Addressed is a message with names of destinations.
type Addressed struct {
	Message
	To []string `json:"to"`
}

// key is what findings of one alert have in common.
type key struct {
	kind    admin.FindingKind
	subject string
}

// stage is a key that has at least a severity.
type stage struct {
	key
	severity string
}

func keyOf(f *admin.Finding) key { return key{f.Kind, clip(f.Subject)} }

func (m *Message) key() key { return key{m.Kind, m.Subject} }

func isTrouble(f *admin.Finding) bool { return f.Severity.Compare(admin.Warning) >= 0 }

// Observation is one look at the file system's health.
type Observation struct {
	Origin
	Now time.Time
	// Findings have the worst first.
	Findings []admin.Finding
	// Partial says that further findings may exist, so that nothing ends. An OST that is down may then look critical only because
	// its copies are not counted yet.
	Partial bool
}

// Observe begins and ends alerts, and puts their messages for the destinations of some names into the outbox.
func (l *Ledger) Observe(o *Observation, destinations []string) {
	l.forgetOthers(destinations)
	l.noteTimes(o)
	for i := range o.Findings {
		if f := &o.Findings[i]; isTrouble(f) && !f.Held {
			l.begin(o, f, destinations)
		}
	}
	l.Open = slices.DeleteFunc(l.Open, func(a Addressed) bool {
		last := l.lastSeen[a.key()]
		if o.Now.Sub(last) < endAfter {
			return false
		}
		a.ID, a.Event, a.Node = rand.Text(), Ends, o.Node
		a.At, a.Remedy = last.UTC(), ""
		l.enqueue(a.Message, a.To)
		return true
	})
}

func (l *Ledger) forgetOthers(destinations []string) {
	for _, list := range []*[]Addressed{&l.Open, &l.Outbox} {
		for i := range *list {
			a := &(*list)[i]
			a.To = slices.DeleteFunc(a.To, func(name string) bool { return !slices.Contains(destinations, name) })
		}
		*list = slices.DeleteFunc(*list, unaddressed)
	}
}

func unaddressed(a Addressed) bool { return len(a.To) == 0 }

// noteTimes renews firstSeen and lastSeen. A finding that is held, or is the effect of another, begins no alert and keeps its own open.
func (l *Ledger) noteTimes(o *Observation) {
	present, firstSeen := map[key]bool{}, map[stage]time.Time{}
	for i := range o.Findings {
		f := &o.Findings[i]
		for k := range f.Effects {
			present[keyOf(&f.Effects[k])] = true
		}
		if !isTrouble(f) {
			continue
		}
		present[keyOf(f)] = true
		if f.Held {
			continue
		}
		for _, s := range []stage{{keyOf(f), warning}, {keyOf(f), severityOf(f)}} {
			firstSeen[s] = orElse(l.firstSeen[s], o.Now)
		}
	}
	lastSeen := map[key]time.Time{}
	for i := range l.Open {
		if k := l.Open[i].key(); present[k] || o.Partial {
			lastSeen[k] = o.Now
		} else {
			lastSeen[k] = orElse(l.lastSeen[k], o.Now)
		}
	}
	l.firstSeen, l.lastSeen = firstSeen, lastSeen
}

func orElse(t, ifZero time.Time) time.Time {
	if t.IsZero() {
		return ifZero
	}
	return t
}

// begin announces a finding that has lasted, to those who do not know of it or know it as milder.
func (l *Ledger) begin(o *Observation, f *admin.Finding, destinations []string) {
	k := keyOf(f)
	if o.Now.Sub(l.firstSeen[stage{k, severityOf(f)}]) < beginAfter {
		return
	}
	m := o.beginning(f, l.firstSeen[stage{k, warning}], o.Now)
	i := slices.IndexFunc(l.Open, func(a Addressed) bool { return a.key() == k })
	if i < 0 {
		if len(l.Open) >= openMax || (len(l.Open) >= warningsMax && m.Severity == warning) {
			return
		}
		i = len(l.Open)
		l.Open = append(l.Open, Addressed{Message: m})
		l.lastSeen[k] = o.Now
	}
	open := &l.Open[i]
	m.Since = open.Since
	if uncounted := o.Partial && f.Kind == admin.KindTargetDown; open.Severity == warning && m.Severity == critical && !uncounted {
		*open = Addressed{Message: m}
	}
	untold := slices.DeleteFunc(slices.Clone(destinations), func(name string) bool { return slices.Contains(open.To, name) })
	open.To = append(open.To, untold...)
	l.enqueue(m, untold)
}

func (l *Ledger) enqueue(m Message, to []string) {
	if len(to) > 0 {
		l.Outbox = append(l.Outbox, Addressed{m, slices.Clone(to)})
		l.Outbox = l.Outbox[max(len(l.Outbox)-outboxMax, 0):]
	}
}

// merge adds what was announced before the ledger began.
func (l *Ledger) merge(older *Ledger) {
	for _, a := range older.Open {
		if !slices.ContainsFunc(l.Open, func(b Addressed) bool { return a.key() == b.key() }) {
			l.Open = append(l.Open, a)
		}
	}
	l.Outbox = slices.Concat(older.Outbox, l.Outbox)
}

// Waiting returns the messages that a destination lacks, oldest first.
func (l *Ledger) Waiting(destination string) (list []Message) {
	for _, a := range l.Outbox {
		if slices.Contains(a.To, destination) {
			list = append(list, a.Message)
		}
	}
	return list
}

// Delivered notes that a destination has the message of an ID.
func (l *Ledger) Delivered(destination, id string) {
	for i := range l.Outbox {
		if a := &l.Outbox[i]; a.ID == id {
			a.To = slices.DeleteFunc(a.To, func(name string) bool { return name == destination })
		}
	}
	l.Outbox = slices.DeleteFunc(l.Outbox, unaddressed)
}
