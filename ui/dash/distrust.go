package dash

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// Bounds of what is taken from others.
const (
	// serverItems and clientItems bound the items in all lists of a report: two bytes of JSON can ask for hundreds of memory.
	serverItems = 1 << 17
	clientItems = 1 << 10
	clientBytes = 64 << 10
	// maxFigure keeps sums finite; JSON has no infinity.
	maxFigure = 1e18
	// maxEventText is how many bytes each text of an event keeps.
	maxEventText = 400
	// maxAhead is how far in the future an event may lie. A later one would stay on top of the list.
	maxAhead = time.Minute
)

// take reads another process's report, and keeps of it what such a process can know.
func (r *report) take(w *Word, now time.Time) error {
	size, items, events := maxWord, serverItems, reportBurst
	if w.Client {
		size, items, events = clientBytes, clientItems, reportEvents
	}
	if err := unpackWithin(w.Body, r, size, items); err != nil {
		return err
	}
	if w.Client {
		*r = report{Host: r.Host, Roles: []string{"client"}, Version: r.Version, SinceMs: r.SinceMs, AtMs: r.AtMs, Series: r.Series, Client: r.Client,
			Tables: firstOf(r.Tables, reportClient), MoreTables: r.MoreTables, JobidVar: r.JobidVar, Events: r.Events, Findings: r.Findings,
			Stalled: r.Stalled, Expiring: firstOf(r.Expiring, 2), JobReads: r.JobReads}
		for i := range r.Findings {
			if r.Findings[i].Severity == admin.Critical {
				r.Findings[i].Severity = admin.Warning // one client's trouble is not critical for the file system
			}
		}
	}
	if r.Client != nil {
		r.Client.Broken = firstOf(r.Client.Broken, maxBroken)
	}
	r.Findings, r.Resources, r.Jobs = firstOf(r.Findings, health.MaxFindings), firstOf(r.Resources, reportResources), firstOf(r.Jobs, reportJobs+1)
	r.JobReads = firstOf(r.JobReads, reportJobReads)
	r.Stalled = firstOf(r.Stalled, health.MaxStalls)
	r.Namespaces = slices.DeleteFunc(r.Namespaces, func(ns map[string]any) bool { return ns == nil })
	maps.DeleteFunc(r.Series, func(key string, v float64) bool {
		return v != bounded(v) || !slices.Contains(seriesKeys[:], key) && key != "tableBytes" && key != "tableEntries" && key != "tableResizes"
	})
	r.Events = slices.DeleteFunc(firstOf(r.Events, events), func(e eventView) bool { return e.AtMs < 0 || e.AtMs > now.Add(maxAhead).UnixMilli() })
	for i := range r.Events {
		r.Events[i].OfClient = w.Client
		r.Events[i].clip()
	}
	return nil
}

// firstOf cuts a list to n items, and lets the memory of the others go.
func firstOf[T any](list []T, n int) []T {
	if len(list) <= n {
		return list
	}
	return slices.Clone(list[:n])
}

func bounded(v float64) float64 { return min(max(v, -maxFigure), maxFigure) }

// clip cuts an event's texts to maxEventText.
func (e *eventView) clip() {
	for _, text := range []*string{&e.Kind, (*string)(&e.Severity), &e.Subject, &e.Title, &e.Cause, &e.By} {
		if len(*text) > maxEventText {
			*text = strings.ToValidUTF8((*text)[:maxEventText-len("…")], "") + "…"
		}
	}
}

// itemsOf counts the items of all lists in a JSON text, an empty list as one.
func itemsOf(text []byte) (n int) {
	var open []byte
	quoted := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[':
			open, n = append(open, c), n+1
		case c == '{':
			open = append(open, c)
		case len(open) == 0:
		case c == ']', c == '}':
			open = open[:len(open)-1]
		case c == ',' && open[len(open)-1] == '[':
			n++
		}
	}
	return n
}
