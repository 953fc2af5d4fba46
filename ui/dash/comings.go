package dash

import (
	"time"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// comings notices targets and processes that go and come back, where the history is kept. It belongs to one goroutine.
type comings struct {
	targets map[string]string // name -> state, "silent" for one that does not report
	nodes   map[string]bool   // name -> there
}

const silent = "silent"

// look compares with the look before, and writes down what is different.
func (c *comings) look(r *stats.Registry, o *overview, all []*neighbour, now time.Time) {
	targets, nodes := make(map[string]string, len(o.Targets)), make(map[string]bool, len(all))
	for i := range o.Targets {
		t := &o.Targets[i]
		state := t.State
		if t.Stale {
			state = silent
		}
		targets[t.Name] = state
		if was, known := c.targets[t.Name]; known && was != state {
			r.Note(targetEvent(t, was, state))
		}
	}
	for _, n := range all {
		there := !n.origin(now).Stale
		nodes[n.node] = there
		was, known := c.nodes[n.node]
		switch {
		case known && was && !there:
			r.Note(stats.Event{Kind: stats.EventNode, Trouble: 1, Subject: n.node, Title: "is gone", Cause: "it has no connection to the MGS and did not say good-bye"})
		case known && !was && there:
			r.Note(stats.Event{Kind: stats.EventNode, Subject: n.node, Title: "is back"})
		case !known && c.nodes != nil && there:
			r.Note(stats.Event{Kind: stats.EventNode, Subject: n.node, Title: "has joined"})
		}
	}
	for name, there := range c.nodes {
		if _, known := nodes[name]; !known && there {
			r.Note(stats.Event{Kind: stats.EventNode, Subject: name, Title: "has left"})
		}
	}
	c.targets, c.nodes = targets, nodes
}

func targetEvent(t *health.Target, was, state string) stats.Event {
	e := stats.Event{Kind: stats.EventTarget, Subject: t.Name, Title: "is " + state, Cause: t.Reason}
	switch {
	case state == silent:
		e.Trouble, e.Title = 2, "does not report any more"
	case t.Severity == admin.Critical:
		e.Trouble = 2
	case t.Severity == admin.Warning:
		e.Trouble = 1
	case state == StateActive && (was == silent || health.SeverityOf(was) == admin.Critical):
		e.Title = "is back"
	}
	return e
}
