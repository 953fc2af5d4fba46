package dash

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/stats"
)

// judgeClients answers: does every mount reach what it needs.
func judgeClients(v *clientsView) health {
	h := health{Tone: toneOK, Findings: []finding{}}
	for i := range v.Clients {
		c := &v.Clients[i]
		switch {
		case c.Stale:
			h.Findings = append(h.Findings, newFinding(toneWarn, c.Node, "is a client that has not reported for "+words(c.AgeMs),
				"If its process was killed, unmount and mount again; otherwise check its host and network. The targets evict it, so it holds nobody up for long."))
		case len(c.Broken) > 0:
			b := &c.Broken[0]
			h.Findings = append(h.Findings, newFinding(toneWarn, c.Node, fmt.Sprintf("does not reach %s (%s)", b.Target, b.State),
				"Calls that need it wait there. Check the network between the two, and that the target runs."))
		case c.MissingObjects:
			h.Findings = append(h.Findings, newFinding(toneWarn, "A file", "lacks an object on its OST, and gave an error on "+c.Node,
				"Start all OSTs, then run strake check --repair. Afterwards lfs find MOUNT --damaged lists all such files."))
		case c.SkewMs != nil:
			h.Findings = append(h.Findings, newFinding(toneWarn, c.Node, fmt.Sprintf("has a clock that is %s off", words(max(*c.SkewMs, -*c.SkewMs))),
				"Times of files are its own. Let chrony or systemd-timesyncd keep its clock."))
		}
	}
	switch n := len(v.Clients); {
	case n == 0:
		h.Tone, h.Title = toneIdle, "No client has mounted the file system."
	case len(h.Findings) == 1:
		h.Tone, h.Title = toneWarn, h.Findings[0].Subject+" "+h.Findings[0].Title+"."
	case len(h.Findings) > 0:
		h.Tone, h.Title = toneWarn, fmt.Sprintf("%d of %d clients need a look.", len(h.Findings), n)
	case n == 1:
		h.Title = "The only client works."
	default:
		h.Title = fmt.Sprintf("All %d clients work.", n)
	}
	h.Findings = firstOf(h.Findings, maxFindings)
	return h
}

// maxFindings is how many findings of one kind are listed: the title has their number.
const maxFindings = 50

// byClient merges the findings about locks into those about clients, so that a client which several targets have evicted is one finding.
// events is called only if there was an eviction, and returns the newest first.
func byClient(clients, locks []finding, o *overview, events func() []eventView) []finding {
	evictions := sync.OnceValue(func() []eventView {
		return slices.DeleteFunc(slices.Clone(events()), func(e eventView) bool {
			return e.OfClient || e.Kind != string(stats.EventEviction) || o.AtMs-e.AtMs > (evictionNews+time.Minute).Milliseconds()
		})
	})
	for _, lock := range locks {
		if lock.Subject == stallSubject {
			continue // The overview has it.
		}
		if lock.Remedy != evictionRemedy {
			clients = append(clients, lock)
			continue
		}
		at := slices.IndexFunc(o.Targets, func(t targetView) bool { return strings.Contains(lock.Subject, t.Name) })
		if at < 0 {
			continue // The target has been removed.
		}
		target, named := o.Targets[at].Name, map[string]bool{}
		for _, e := range evictions() {
			client := hostOfServer(e.Subject)
			if e.Title != "was evicted by "+target || named[client] || len(named) == maxFindings {
				continue
			}
			named[client] = true
			i := slices.IndexFunc(clients, func(f finding) bool { return f.Subject == client })
			if i < 0 {
				i, clients = len(clients), append(clients, newFinding(toneWarn, client, "is a client that was evicted "+words(max(o.AtMs-e.AtMs, 0))+" ago", evictionRemedy))
			}
			clients[i].Targets = append(clients[i].Targets, affected{target, "has evicted it: " + e.Cause})
		}
		if len(named) == 0 {
			clients = append(clients, lock)
		}
	}
	return clients
}
