package dash

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/stats"
)

// This file makes findings of requests that have waited long. Their subject is the request, not the part that it waits for: that part may be
// sound, and waiting for another.

const (
	// stallMs is how long a request waits before it is a finding.
	stallMs = 30_000
	// maxStalls is how many targets a client reports, and how many locks are findings.
	maxStalls = 16
	// namedClients is how many clients a finding names.
	namedClients = 3

	stallSubject = "A request"
	lockRemedy   = "If a request of the holder waits too, begin with that. Otherwise check the holder's host and log. " +
		"lctl evict_client frees its locks, and loses what it has not written back."
	replyRemedy = "Check the other findings first, since the target may be waiting itself. Otherwise check its disk, its log and the network to it."
)

// stalledRequest is a client's oldest request to one target.
type stalledRequest struct {
	Target    string `json:"target"`
	Operation string `json:"operation"`
	WaitedMs  int64  `json:"waitedMs"`

	client string
}

// stalledRequests returns those of this process's mounts that have waited for stallMs.
func stalledRequests(r *stats.Registry) (all []stalledRequest) {
	// The visitor returns no error and the pattern is valid.
	_ = r.Walk("{mdc,osc}.*.oldest_request", func(e stats.Entry) error {
		text := e.Text()
		ms, _ := strconv.ParseInt(lineOf(text, "waited_ms"), 10, 64) // 0 if no request waits.
		if ms >= stallMs && len(all) < maxStalls {
			target := lineOf(textAt(r, strings.TrimSuffix(e.Path, "oldest_request")+"import"), "target")
			all = append(all, stalledRequest{Target: target, Operation: lineOf(text, "operation"), WaitedMs: ms})
		}
		return nil
	})
	return all
}

// client names whose lock it is: the server takes locks for its clients' requests.
func (p *partyView) client() string {
	if name := cmp.Or(p.For, p.Client); name != sideServer {
		return hostOfServer(name)
	}
	return "the server"
}

// stalledWaiters returns the waiters that have waited for stallMs, the oldest first. An application may hold a file lock for as long as it likes.
func (r *resourceView) stalledWaiters() []partyView {
	if r.Type == "flock" {
		return nil
	}
	waiters := slices.DeleteFunc(slices.Clone(r.Waiters), func(w partyView) bool { return w.HeldMs < stallMs })
	slices.SortStableFunc(waiters, func(a, b partyView) int { return cmp.Compare(b.HeldMs, a.HeldMs) })
	return waiters
}

// lockStalls makes a finding for each lock that a request has waited long for.
func lockStalls(resources []resourceView) (found []finding) {
	for i := range resources {
		r := &resources[i]
		waiters := r.stalledWaiters()
		if len(waiters) == 0 {
			continue
		}
		var waiting, holding []string
		for _, w := range waiters {
			waiting = append(waiting, w.client())
			for k := range r.Holders {
				if slices.Contains(w.WaitsFor, k) {
					holding = append(holding, r.Holders[k].client())
				}
			}
		}
		title := fmt.Sprintf("of %s has waited %s for a lock on %s", nameSome(waiting), words(waiters[0].HeldMs), r.subject())
		if len(holding) > 0 {
			title += ", held by " + nameSome(holding)
		}
		found = append(found, newFinding(toneWarn, stallSubject, title, lockRemedy))
	}
	return firstOf(found, maxStalls)
}

// nameSome lists the first different names, and counts the others.
func nameSome(names []string) string {
	var different []string
	for _, name := range names {
		if !slices.Contains(different, name) {
			different = append(different, name)
		}
	}
	if over := len(different) - namedClients; over > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(different[:namedClients], ", "), over)
	}
	return strings.Join(different, ", ")
}

// addStalls adds the findings about requests that have waited long, as the reports of all processes tell them.
func (f *feed) addStalls(o *overview, now time.Time) {
	var resources []resourceView
	var requests []stalledRequest
	for _, n := range f.everybody(now) {
		if n.origin(now).Stale {
			continue
		}
		for _, r := range n.Resources {
			if len(r.stalledWaiters()) > 0 {
				resources = append(resources, f.withPaths(r))
			}
		}
		for _, r := range n.Stalled {
			r.client = n.node
			requests = append(requests, r)
		}
	}
	o.addStalls(resources, requests)
}

func (o *overview) addStalls(resources []resourceView, requests []stalledRequest) {
	if o.halted || o.Problem != "" {
		return
	}
	// A request that waits at the server for a lock is told once, with the holder.
	requests = slices.DeleteFunc(requests, func(q stalledRequest) bool {
		return slices.ContainsFunc(resources, func(r resourceView) bool {
			return strings.HasSuffix(r.Namespace, q.Target) && slices.ContainsFunc(r.stalledWaiters(), func(w partyView) bool {
				return w.For != "" && w.client() == q.client
			})
		})
	})
	slices.SortStableFunc(requests, func(a, b stalledRequest) int { return cmp.Compare(b.WaitedMs, a.WaitedMs) })
	h := &o.Health
	h.Findings = slices.Clone(h.Findings)
	var found []finding
	for i := range o.Targets {
		t := &o.Targets[i]
		stall, waits := replyStall(t.Name, requests)
		if !waits {
			continue
		}
		serves := t.State == StateActive || t.State == StateFull
		cause := slices.IndexFunc(h.Findings, func(f finding) bool { return f.about(t.Name) })
		if serves && !t.down() {
			found = append(found, stall)
		} else if cause >= 0 {
			stall.Remedy = "It goes on when the target serves again."
			h.Findings[cause].Effects = append(slices.Clone(h.Findings[cause].Effects), stall)
		}
	}
	h.addWarnings(append(found, lockStalls(resources)...))
}

// about reports whether a finding is about a target, alone or among others.
func (f *finding) about(target string) bool {
	return f.Subject == target || slices.ContainsFunc(f.Targets, func(t affected) bool { return t.Name == target })
}

// replyStall is the finding about the requests to one target. requests has the oldest first.
func replyStall(target string, requests []stalledRequest) (stall finding, found bool) {
	requests = slices.DeleteFunc(slices.Clone(requests), func(r stalledRequest) bool { return r.Target != target })
	if len(requests) == 0 {
		return finding{}, false
	}
	var clients []string
	for _, r := range requests {
		clients = append(clients, r.client)
	}
	oldest := &requests[0]
	title := fmt.Sprintf("of %s has waited %s for a reply from %s (%s)", nameSome(clients), words(oldest.WaitedMs), target, printable(oldest.Operation))
	return newFinding(toneWarn, stallSubject, title, replyRemedy), true
}

// addWarnings adds findings of toneWarn. What is critical keeps the title.
func (h *health) addWarnings(found []finding) {
	if len(found) == 0 {
		return
	}
	h.Findings = append(h.Findings, found...)
	slices.SortStableFunc(h.Findings, func(a, b finding) int { return severity(b.Tone) - severity(a.Tone) })
	bad, warn := countTones(h.Findings)
	if bad > 0 {
		return
	}
	h.Tone = toneWarn
	h.Title = count(warn, "thing needs", "things need") + " attention."
	if warn == 1 {
		h.Title = found[0].Subject + " " + found[0].Title + "."
	}
}
