package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

const (
	// evictionNews is how long an eviction stays a finding.
	evictionNews = 10 * time.Minute
	// manyWaiters is the number of locks that wait for one resource from which they are a finding.
	manyWaiters = 8

	evictionRemedy = "What the client had not written back is lost. " +
		"If it was killed or its host went down, there is nothing more to do. " +
		"Otherwise look at its log, network and load; Events has the details."
)

// Locks are the lock namespaces of some processes, and their resources that several want, the most wanted first.
type Locks struct {
	Namespaces []Namespace
	Resources  []Resource
	// Unheard are the targets that have no namespace here, since their process has never reported or has left.
	Unheard []string
}

// Namespace is a target's lock server, or a client's cache of one target's locks.
type Namespace struct {
	Name               string
	OfClient, Stale    bool
	Waiting, Evictions int64
	// LastEvictionMs is a Unix time, or 0 if no eviction was seen.
	LastEvictionMs int64
}

// Resource is something that several want to lock, with some of its locks.
type Resource struct {
	Origin
	Namespace  string   `json:"namespace"`
	Resource   string   `json:"resource"`
	Type       string   `json:"type"`
	FID        string   `json:"fid,omitempty"`
	Name       bool     `json:"name,omitempty"`
	Paths      []string `json:"paths,omitempty"`
	Object     string   `json:"object,omitempty"`
	Stripe     *int     `json:"stripe,omitempty"`
	Granted    int      `json:"granted"`
	Waiting    int      `json:"waiting"`
	Converting int      `json:"converting"`
	Conflicts  uint32   `json:"conflicts"`
	Contended  bool     `json:"contended"`
	Holders    []Party  `json:"holders"`
	Waiters    []Party  `json:"waiters"`
}

// Party is one lock of a resource: who has it or waits for it.
type Party struct {
	Client     string `json:"client"`
	For        string `json:"for,omitempty"`
	Mode       string `json:"mode"`
	Bits       string `json:"bits,omitempty"`
	Extent     string `json:"extent,omitempty"`
	CalledBack bool   `json:"called_back"`
	HeldMs     int64  `json:"held_ms,omitempty"`
	PID        uint32 `json:"pid,omitempty"`
	WaitsFor   []int  `json:"waits_for,omitempty"` // indexes of holders
	Asker
}

// Asker is the user and job for whom a lock was asked. What is not known is left out.
type Asker struct {
	UID *uint32 `json:"uid,omitempty"`
	// User is the name of UID on the host of the lock's server.
	User string `json:"user,omitempty"`
	Job  string `json:"job,omitempty"`
}

// CheckLocks says whether a request waits for a lock, and whether a client was evicted.
func CheckLocks(l Locks, now time.Time) admin.Health {
	h := noFindings(admin.OK, "")
	var waiting, servers int64
	silent := slices.Clone(l.Unheard)
	for _, ns := range l.Namespaces {
		if f, recent := ns.lastEviction(now); recent {
			h.Findings = append(h.Findings, f)
		}
		if ns.OfClient {
			continue
		}
		servers++
		if ns.Stale {
			silent = append(silent, ns.Name)
		} else {
			waiting += ns.Waiting
		}
	}
	h.Findings = append(h.Findings, lockStalls(l.Resources)...)
	h.Findings = append(h.Findings, crowdedLocks(l.Resources)...)
	switch {
	case len(l.Namespaces) == 0:
		h.Severity = admin.Hint
		h.Title = "This process has no locks: it serves no target and has no mount."
		return h
	case servers == 0:
		h.Title = "This process is a client. What waits for locks is shown where the targets are."
	case waiting == 0 && len(silent) > 0:
		h.Title = "No request is known to wait for a lock."
	case waiting == 0:
		h.Title = "No request waits for a lock."
	default:
		h.Severity = admin.Transient
		h.Title = phrase.Count(waiting, "request waits", "requests wait") + " for a lock" + mostWanted(l.Resources) + "."
	}
	if len(silent) > 0 {
		h.Findings = append(h.Findings, admin.Warning.Finding(admin.KindTargetDown, "The locks", "of "+phrase.Some(4, silent)+" are not known",
			"Calls may be waiting there, and the sums leave them out. "+unreachableRemedy))
	}
	if countOf(h.Findings, admin.Warning) > 0 {
		h.Severity = admin.Warning
	}
	return h
}

// lastEviction is the finding about a namespace's last eviction, and false unless that is recent.
func (ns *Namespace) lastEviction(now time.Time) (admin.Finding, bool) {
	if ns.LastEvictionMs <= 0 || ns.Stale || now.Sub(time.UnixMilli(ns.LastEvictionMs)) >= evictionNews {
		return admin.Finding{}, false
	}
	age := phrase.Age(now.UnixMilli() - ns.LastEvictionMs)
	if ns.OfClient {
		return admin.Warning.Finding(admin.KindEviction, ns.Name, "lost all its locks "+age+" ago: the server had evicted this client",
			"Files that were open then answer EIO once; open them again. "+
				"Look for what kept this client from answering: its log, network, load."), true
	}
	title := fmt.Sprintf("evicted a client %s ago, %d since it started", age, ns.Evictions)
	return admin.Warning.Finding(admin.KindEviction, ns.Name, title, evictionRemedy), true
}

// crowdedLocks returns a finding for each resource with many waiters.
func crowdedLocks(resources []Resource) (found []admin.Finding) {
	for i := range resources {
		if r := &resources[i]; r.Waiting >= manyWaiters {
			found = append(found, admin.Transient.Finding(admin.KindLockContention, r.subject(),
				fmt.Sprintf("has %d requests waiting for its locks", r.Waiting),
				"Clients change the same thing at the same time. Give each its own folder or file, or larger parts of the file."))
		}
	}
	return found
}

// subject names a resource for people.
func (r *Resource) subject() string {
	switch {
	case len(r.Paths) > 0:
		return r.Paths[0]
	case r.Object != "":
		return r.Namespace + " object " + r.Object
	case r.FID != "":
		return r.FID
	}
	return r.Resource
}

// mostWanted ends a sentence with the first resource, if anybody waits for it.
func mostWanted(resources []Resource) string {
	if len(resources) == 0 || resources[0].Waiting == 0 {
		return ""
	}
	if len(resources) > 1 && resources[1].Waiting > 0 {
		return ", most for " + resources[0].subject()
	}
	return ": " + resources[0].subject()
}
