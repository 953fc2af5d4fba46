package alert

import (
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

const (
	// outboxMax bounds the messages that wait. One more drops the oldest of the kind that has the most.
	outboxMax = 64
	// refusalsMax bounds the refusals that are kept, and refusalTime is for how long.
	refusalsMax = 16
	refusalTime = 7 * 24 * time.Hour
)

// Refusal is a message that was set aside.
type Refusal struct {
	Destination string    `json:"destination"`
	At          time.Time `json:"at"`
	Headline    string    `json:"headline"`
	Reason      string    `json:"reason"`
}

// forget drops all that is for other destinations, and old refusals.
func (l *Ledger) forget(destinations []string, now time.Time) {
	l.Outbox = onlyFor(destinations, l.Outbox)
	l.Refusals = slices.DeleteFunc(l.Refusals, func(r Refusal) bool {
		return now.Sub(r.At) > refusalTime || !slices.Contains(destinations, r.Destination)
	})
}

// enqueue joins the news of one event and kind for the same destinations into one message, and adds those.
func (l *Ledger) enqueue(news []Addressed) {
	var grouped []Addressed
	for _, a := range slices.DeleteFunc(news, unaddressed) {
		isLike := func(g Addressed) bool { return g.Event == a.Event && g.Kind == a.Kind && slices.Equal(g.To, a.To) }
		if i := slices.IndexFunc(grouped, isLike); i >= 0 {
			grouped[i].Others = append(grouped[i].Others, a.Message)
		} else {
			grouped = append(grouped, a)
		}
	}
	l.Outbox = append(l.Outbox, grouped...)
	for len(l.Outbox) > outboxMax {
		l.dropOne()
	}
}

func (l *Ledger) dropOne() {
	counts, most := map[admin.FindingKind]int{}, 0
	for _, a := range l.Outbox {
		counts[a.Kind]++
		most = max(most, counts[a.Kind])
	}
	i := slices.IndexFunc(l.Outbox, func(a Addressed) bool { return counts[a.Kind] == most })
	l.Outbox = slices.Delete(l.Outbox, i, i+1)
}

// Waiting returns the messages that a destination lacks, oldest first.
func (l *Ledger) Waiting(destination string) []Message { return addressedTo(destination, l.Outbox) }

// isCutOff reports whether a message has long reached none of the destinations.
func (l *Ledger) isCutOff(destinations []string, now time.Time) bool {
	return slices.ContainsFunc(l.Outbox, func(a Addressed) bool { return len(a.To) == len(destinations) && now.Sub(a.At) > cutOffAfter })
}

func addressedTo(destination string, all []Addressed) (list []Message) {
	for _, a := range all {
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

// setAside gives up the message of an ID for one destination.
func (l *Ledger) setAside(id string, r Refusal) {
	l.Delivered(r.Destination, id)
	l.Refusals = append(l.Refusals, r)
	l.Refusals = l.Refusals[max(len(l.Refusals)-refusalsMax, 0):]
}

// nextAfter chooses the message to try after that of an ID has failed, or any other time with an empty ID. Messages take turns, so that
// one which keeps failing holds up only the later ones about its own alerts. Precondition: waiting is not empty.
func nextAfter(failed string, waiting []Message) *Message {
	first := 1 + slices.IndexFunc(waiting, func(m Message) bool { return m.ID == failed })
	for i := first; i < len(waiting); i++ {
		if !slices.ContainsFunc(waiting[:i], waiting[i].sharesAlertWith) {
			return &waiting[i]
		}
	}
	return &waiting[0]
}
