package alert

import (
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

const (
	// beginAfter is how long a finding must last to be an alert. A failover or a restart is over by then.
	beginAfter = 15 * time.Second
	// endAfter is how long it must be gone. A new leader has heard all processes by then.
	endAfter = 30 * time.Second
	// groupEvery is how long further warnings are collected after an alert of their kind has begun.
	groupEvery = time.Minute
	// openMax bounds the open alerts of one kind and severity. All further findings are one more alert.
	openMax = 32
)

// The subjects of the alerts that stand for the findings beyond openMax.
const (
	furtherWarnings = "Further warnings"
	furtherCritical = "Further critical findings"
)

// Ledger is what has been announced. Its JSON is stored.
type Ledger struct {
	// Open has the last beginning of each alert, with the destinations that it was made for.
	Open []Addressed `json:"open,omitempty"`
	// Outbox has the messages, oldest first, with the destinations that lack them.
	Outbox []Addressed `json:"outbox,omitempty"`
	// Refusals has the oldest first.
	Refusals []Refusal `json:"refusals,omitempty"`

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
	// Unknown keeps alerts open although Findings lacks them.
	Unknown []admin.Unknown
	// Partial says that further findings may exist, so that nothing ends. An OST that is down may then look critical only because
	// its copies are not counted yet.
	Partial bool
	// Serving says that this process serves the MDT and can read the state of the file system. Only then are heartbeats called.
	Serving  bool
	Silences Silences
}

func (o *Observation) isUnknown(k key) bool {
	anySubject := k.subject == furtherWarnings || k.subject == furtherCritical
	return o.Partial || slices.ContainsFunc(o.Unknown, func(u admin.Unknown) bool {
		isSubject := u.Subject == "" || anySubject || clip(u.Subject) == k.subject
		return (u.Kind == "" || u.Kind == k.kind) && isSubject && !slices.Contains(u.Except, k.subject)
	})
}

// Observe begins and ends alerts, and puts their messages for the destinations of some names into the outbox.
func (l *Ledger) Observe(o *Observation, destinations []string) {
	l.Open = onlyFor(destinations, l.Open)
	l.forget(destinations, o.Now)
	findings := l.bounded(o.Silences.hold(o.Findings, o.Now))
	l.noteTimes(o, findings)
	var news []Addressed
	for i := range findings {
		if f := &findings[i]; l.isDue(f, o.Now) {
			news = append(news, l.begin(o, f, destinations))
		}
	}
	l.enqueue(append(news, l.end(o)...))
}

// onlyFor takes all other names out of a list, and the messages that are then for nobody.
func onlyFor(destinations []string, list []Addressed) []Addressed {
	for i := range list {
		list[i].To = slices.DeleteFunc(list[i].To, func(name string) bool { return !slices.Contains(destinations, name) })
	}
	return slices.DeleteFunc(list, unaddressed)
}

func unaddressed(a Addressed) bool { return len(a.To) == 0 }

func (l *Ledger) indexOf(k key) int {
	return slices.IndexFunc(l.Open, func(a Addressed) bool { return a.key() == k })
}

// bounded replaces the findings beyond openMax by one for each kind and severity.
func (l *Ledger) bounded(all []admin.Finding) (kept []admin.Finding) {
	counts := map[stage]int{}
	for _, a := range l.Open {
		counts[stage{key{kind: a.Kind}, a.Severity}]++
	}
	summed := map[stage]bool{}
	for _, f := range all {
		class := stage{key{kind: f.Kind}, severityOf(&f)}
		switch {
		case !isTrouble(&f) || l.indexOf(keyOf(&f)) >= 0:
			kept = append(kept, f)
		case f.Held: // An open alert about further findings may stand for this one, and must not end.
			summary := further(&f)
			summary.Held = true
			kept = append(kept, f, summary)
		case counts[class] < openMax:
			counts[class]++
			kept = append(kept, f)
		case !summed[class]:
			summed[class] = true
			kept = append(kept, further(&f))
		}
	}
	return kept
}

// further is the finding that stands for f and all like it.
func further(f *admin.Finding) admin.Finding {
	subject := furtherWarnings
	if f.Severity == admin.Critical {
		subject = furtherCritical
	}
	return f.Severity.Finding(f.Kind, subject, fmt.Sprintf("are like this one: %s %s", f.Subject, f.Title), "strake status lists all.")
}

// noteTimes renews firstSeen and lastSeen. A finding that is held, or is the effect of another, begins no alert and keeps its own open.
func (l *Ledger) noteTimes(o *Observation, findings []admin.Finding) {
	present, firstSeen := map[key]bool{}, map[stage]time.Time{}
	for i := range findings {
		f := &findings[i]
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
		if k := l.Open[i].key(); present[k] || o.isUnknown(k) {
			lastSeen[k] = o.Now
		} else {
			lastSeen[k] = orElse(l.lastSeen[k], o.Now)
		}
	}
	l.firstSeen = firstSeen
	l.lastSeen = lastSeen
}

func orElse(t, ifZero time.Time) time.Time {
	if t.IsZero() {
		return ifZero
	}
	return t
}

// isDue reports whether a finding is to be an alert now.
func (l *Ledger) isDue(f *admin.Finding, now time.Time) bool {
	justBegun := func(a Addressed) bool { return a.Kind == f.Kind && a.At.Before(now) && now.Sub(a.At) < groupEvery }
	switch {
	case !isTrouble(f) || f.Held:
		return false
	case f.Kind == admin.KindCrashes: // It may be about this process, which then does not live for beginAfter.
		return true
	case now.Sub(l.firstSeen[stage{keyOf(f), severityOf(f)}]) < beginAfter:
		return false
	}
	return f.Severity == admin.Critical || l.indexOf(keyOf(f)) >= 0 || !slices.ContainsFunc(l.Open, justBegun)
}

// begin opens the alert of a finding. It returns the message for those who do not know of it, or know it as milder.
func (l *Ledger) begin(o *Observation, f *admin.Finding, destinations []string) Addressed {
	k := keyOf(f)
	m := o.beginning(f, l.firstSeen[stage{k, warning}], o.Now)
	if l.indexOf(k) < 0 {
		l.Open = append(l.Open, Addressed{Message: m})
		l.lastSeen[k] = o.Now
	}
	open := &l.Open[l.indexOf(k)]
	m.Since = open.Since
	if uncounted := o.Partial && f.Kind == admin.KindTargetDown; open.Severity == warning && m.Severity == critical && !uncounted {
		m.Was = warning
		*open = Addressed{Message: m}
	}
	m.Severity = open.Severity // Alertmanager pairs a beginning and an end only if their severities are equal.
	unnotified := slices.DeleteFunc(slices.Clone(destinations), func(name string) bool { return slices.Contains(open.To, name) })
	open.To = append(open.To, unnotified...)
	return Addressed{m, unnotified}
}

// end closes the alerts whose findings have been gone for endAfter, and returns their messages.
func (l *Ledger) end(o *Observation) (ended []Addressed) {
	var open []Addressed
	for _, a := range l.Open {
		last := l.lastSeen[a.key()]
		if o.Now.Sub(last) < endAfter {
			open = append(open, a)
			continue
		}
		a.ID = rand.Text()
		a.Event = Ends
		a.Node = o.Node
		a.At = last.UTC()
		a.Remedy = ""
		ended = append(ended, a)
	}
	l.Open = open
	return ended
}

// merge adds what was announced before the ledger began.
func (l *Ledger) merge(older *Ledger) {
	for _, a := range older.Open {
		if l.indexOf(a.key()) < 0 {
			l.Open = append(l.Open, a)
		}
	}
	l.Outbox = slices.Concat(older.Outbox, l.Outbox)
	l.Refusals = slices.Concat(older.Refusals, l.Refusals)
}
