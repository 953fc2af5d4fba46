package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

// This file makes findings of requests that have waited long. Their subject is the request, not the part that it waits
// for: that part may be sound, and waiting for another.

const (
	// StallMs is how long a request waits before it is a finding.
	StallMs = 30_000
	// MaxStalls is how many targets a client reports, and how many locks are findings.
	MaxStalls = 16

	stallSubject = "A request"
	lockRemedy   = "If a request of the holder waits too, begin with that. Otherwise check the holder's host and log. " +
		"lctl evict_client frees its locks, and loses what it has not written back."
	replyRemedy = "Check the other findings first, since the target may be waiting itself. " +
		"Otherwise check its disk, its log and the network to it."
)

// StalledRequest is a client's oldest request to one target. One that no limit holds goes first.
type StalledRequest struct {
	Target    string `json:"target"`
	Operation string `json:"operation"`
	WaitedMs  int64  `json:"waitedMs"`
	// Limited says that the target holds this very request for a rate limit. Clients of release 0.3.0 cannot tell.
	Limited bool `json:"limited,omitempty"`
}

// IsLimited returns Limited.
func (r StalledRequest) IsLimited() bool { return r.Limited }

// Backlog is how long a new request would wait for a rate limit at a target.
type Backlog struct {
	Target string `json:"target"`
	Limit  string `json:"limit"`
	Ms     int64  `json:"ms"`
}

// longestBacklog is zero if no request waits for a limit at the target.
func (c *Cluster) longestBacklog(target string) (longest Backlog) {
	for _, p := range c.Processes {
		for _, b := range p.Backlogs {
			if !p.Stale && b.Target == target && b.Ms > longest.Ms {
				longest = b
			}
		}
	}
	return longest
}

// explain turns the finding about a stalled request into a hint, since the administrator has asked for that wait.
func (b Backlog) explain(stall admin.Finding) admin.Finding {
	if b.Limit == "" { // The target's report is newer than the client's.
		return admin.Hint.Finding(admin.KindRateLimit, stallSubject, stall.Title+", because of a rate limit", "lctl limit_list shows the limits.")
	}
	return admin.Hint.Finding(admin.KindRateLimit, stallSubject, stall.Title+", where the rate limit "+b.Limit+" holds requests back",
		"That is no fault. To lift the limit: lctl limit_del "+b.Limit)
}

// clientRequest is a StalledRequest with the process that has sent it.
type clientRequest struct {
	StalledRequest
	client string
}

// Stalled reports whether a request has waited long for the resource.
func (r *Resource) Stalled() bool { return len(r.stalledWaiters()) > 0 }

// stalledWaiters returns those that have waited for StallMs, the oldest first.
func (r *Resource) stalledWaiters() []Party {
	if r.Type == "flock" { // An application may hold a file lock for as long as it likes.
		return nil
	}
	waiters := slices.DeleteFunc(slices.Clone(r.Waiters), func(w Party) bool { return w.HeldMs < StallMs })
	slices.SortStableFunc(waiters, func(a, b Party) int { return cmp.Compare(b.HeldMs, a.HeldMs) })
	return waiters
}

// client names whose lock it is: the server takes locks for its clients' requests.
func (p *Party) client() string {
	if name := cmp.Or(p.For, p.Client); name != "server" {
		return admin.WithoutPID(name)
	}
	return "the server"
}

// addStalls adds the findings about requests that wait for a reply or for a lock.
func (c *Cluster) addStalls(h *admin.Health) {
	requests := c.awaitingReplies()
	unlimited := slices.DeleteFunc(slices.Clone(requests), clientRequest.IsLimited)
	var found []admin.Finding
	for i := range c.Targets {
		t := &c.Targets[i]
		stall, waits := replyStall(t.Name, requests)
		if !waits {
			continue
		}
		cause := slices.IndexFunc(h.Findings, func(f admin.Finding) bool { return isAbout(&f, t.Name) })
		fault, isFault := replyStall(t.Name, unlimited)
		backlog := c.longestBacklog(t.Name)
		if t.serves() && !isFault {
			h.Findings = append(h.Findings, backlog.explain(stall))
		} else if t.serves() {
			if backlog.Ms > 0 {
				fault.Title += ", where requests also wait for the rate limit " + backlog.Limit
			}
			found = append(found, fault)
		} else if cause >= 0 {
			stall.Remedy = "It goes on when the target serves again."
			h.Findings[cause].Effects = append(h.Findings[cause].Effects, stall)
		}
	}
	found = append(found, lockStalls(c.StalledLocks)...)
	if len(found) == 0 {
		return
	}
	h.Findings = append(h.Findings, found...)
	sortWorstFirst(h.Findings)
	if countOf(h.Findings, admin.Critical) > 0 { // What is critical keeps the title.
		return
	}
	h.Severity = admin.Warning
	h.Title = found[0].Sentence()
	if warnings := countOf(h.Findings, admin.Warning); warnings > 1 {
		h.Title = needAttention(warnings)
	}
}

// awaitingReplies returns the stalled requests, the oldest first. One that waits at the server for a lock is left out,
// since the finding about that lock names the holder too.
func (c *Cluster) awaitingReplies() (requests []clientRequest) {
	for _, p := range c.Processes {
		for _, r := range p.Stalled {
			if !p.Stale && !c.waitsForLock(p.Node, r.Target) {
				requests = append(requests, clientRequest{r, p.Node})
			}
		}
	}
	slices.SortStableFunc(requests, func(a, b clientRequest) int { return cmp.Compare(b.WaitedMs, a.WaitedMs) })
	return requests
}

// waitsForLock reports whether a target has long waited for a lock on behalf of a client.
func (c *Cluster) waitsForLock(client, target string) bool {
	forClient := func(w Party) bool { return w.For != "" && w.client() == client }
	return slices.ContainsFunc(c.StalledLocks, func(r Resource) bool {
		return strings.HasSuffix(r.Namespace, target) && slices.ContainsFunc(r.stalledWaiters(), forClient)
	})
}

// isAbout reports whether a finding is about a target, alone or among others.
func isAbout(f *admin.Finding, target string) bool {
	return f.Subject == target || slices.ContainsFunc(f.Targets, func(t admin.Affected) bool { return t.Name == target })
}

// replyStall is the finding about the requests to one target. requests has the oldest first.
func replyStall(target string, requests []clientRequest) (stall admin.Finding, found bool) {
	requests = slices.DeleteFunc(slices.Clone(requests), func(r clientRequest) bool { return r.Target != target })
	if len(requests) == 0 {
		return admin.Finding{}, false
	}
	var clients []string
	for _, r := range requests {
		clients = append(clients, r.client)
	}
	oldest := &requests[0]
	title := fmt.Sprintf("of %s has waited %s for a reply from %s (%s)",
		phrase.Some(3, distinct(clients)), phrase.Age(oldest.WaitedMs), target, phrase.Printable(oldest.Operation))
	return admin.Warning.Finding(admin.KindRequestStalled, stallSubject, title, replyRemedy), true
}

// lockStalls makes a finding for each lock that a request has waited long for.
func lockStalls(resources []Resource) (found []admin.Finding) {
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
		title := fmt.Sprintf("of %s has waited %s for a lock on %s",
			phrase.Some(3, distinct(waiting)), phrase.Age(waiters[0].HeldMs), r.subject())
		if len(holding) > 0 {
			title += ", held by " + phrase.Some(3, distinct(holding))
		}
		found = append(found, admin.Warning.Finding(admin.KindRequestStalled, stallSubject, title, lockRemedy))
	}
	return found[:min(len(found), MaxStalls)]
}

// distinct keeps the first of equal names.
func distinct(names []string) (different []string) {
	for _, name := range names {
		if !slices.Contains(different, name) {
			different = append(different, name)
		}
	}
	return different
}
