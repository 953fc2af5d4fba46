package health

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

const (
	// MaxFindings is how many findings of one kind are listed. The title counts all.
	MaxFindings = 50
	// reconnectTime is how long a client has to find a target again and to report so, before it counts as the cause.
	reconnectTime = 12 * time.Second
)

// Client is a process with mounts.
type Client struct {
	Origin
	// Broken are its connections that do not work.
	Broken []Import
	// MissingObjects says that a read has not found a file's object.
	MissingObjects bool
	// SkewMs is how far its clock is ahead of the MGS's. It is nil if they agree.
	SkewMs *int64
}

// CheckClients says whether every mount reaches what it needs.
func CheckClients(clients []Client) admin.Health {
	found := []admin.Finding{}
	for i := range clients {
		if f, wrong := checkClient(&clients[i]); wrong {
			found = append(found, f)
		}
	}
	h := admin.Health{Severity: admin.OK, Findings: found[:min(len(found), MaxFindings)]}
	switch n := len(clients); {
	case n == 0:
		h.Severity = admin.Hint
		h.Title = "No client has mounted the file system."
	case len(found) == 1:
		h.Severity = admin.Warning
		h.Title = found[0].Sentence()
	case len(found) > 1:
		h.Severity = admin.Warning
		h.Title = fmt.Sprintf("%d of %d clients need a look.", len(found), n)
	case n == 1:
		h.Title = "The only client works."
	default:
		h.Title = fmt.Sprintf("All %d clients work.", n)
	}
	return h
}

func checkClient(c *Client) (admin.Finding, bool) {
	f := admin.Finding{Severity: admin.Warning, Kind: admin.KindClient, Subject: c.Node}
	switch {
	case c.Stale:
		f.Title = "is a client that has not reported for " + phrase.Age(c.AgeMs)
		f.Remedy = "If its process was killed, unmount and mount again; otherwise check its host and network. " +
			"The targets evict it, so it holds nobody up for long."
	case len(c.Broken) > 0:
		f.Title = fmt.Sprintf("does not reach %s (%s)", c.Broken[0].Target, c.Broken[0].State)
		f.Remedy = "Calls that need it wait there. Check the network between the two, and that the target runs."
	case c.MissingObjects:
		f.Kind = admin.KindFilesDamaged
		f.Subject = "A file"
		f.Title = "lacks an object on its OST, and gave an error on " + c.Node
		f.Remedy = "Start all OSTs, then run strake check --repair. Afterwards lfs find MOUNT --damaged lists all such files."
	case c.SkewMs != nil:
		f.Kind = admin.KindClock
		f.Title = fmt.Sprintf("has a clock that is %s off", phrase.Age(max(*c.SkewMs, -*c.SkewMs)))
		f.Remedy = "Times of files are its own. Let chrony or systemd-timesyncd keep its clock."
	}
	return f, f.Title != ""
}

// clientsAtFault checks the clients without their connections to targets that are down. The finding about such a target
// counts who waits for it; one more for each client would bury everything else.
func (c *Cluster) clientsAtFault(clients []Client) []admin.Finding {
	down := map[string]bool{}
	for i := range c.Targets {
		t := &c.Targets[i]
		justBack := c.Now.UnixMilli()-t.SinceMs < reconnectTime.Milliseconds()
		down[t.Name] = !t.serves() || justBack
	}
	explained := func(b Import) bool {
		isDown, exists := down[b.Target]
		removed := !exists && b.Target != "MGS"
		brief := b.LostMs > 0 && b.LostMs < reconnectTime.Milliseconds()
		return isDown || removed || brief || strings.HasPrefix(b.State, "REPLAY")
	}
	clients = slices.Clone(clients)
	for i := range clients {
		clients[i].Broken = slices.DeleteFunc(slices.Clone(clients[i].Broken), explained)
	}
	return CheckClients(clients).Findings
}

// Eviction is a target's event that it has evicted a client.
type Eviction struct {
	// Client is as the protocol names it, with its process.
	Client, Target, Cause string
	AtMs                  int64
}

// addEvictions adds the recent evictions to the findings about clients. A client that several targets have evicted is
// one finding, and a target is a finding only if its events do not name the client.
func (c *Cluster) addEvictions(found []admin.Finding, d *Details) []admin.Finding {
	events := sync.OnceValue(d.Evictions)
	for _, ns := range d.Locks.Namespaces {
		own, recent := ns.lastEviction(c.Now)
		if !recent {
			continue
		}
		if ns.OfClient {
			found = append(found, own)
			continue
		}
		at := slices.IndexFunc(c.Targets, func(t Target) bool { return strings.Contains(ns.Name, t.Name) })
		if at < 0 {
			continue // The target has been removed.
		}
		var named int
		found, named = c.addEvictedBy(c.Targets[at].Name, events(), found)
		if named == 0 {
			found = append(found, own)
		}
	}
	return found
}

// addEvictedBy puts a target under the finding of each client that it has evicted lately, and counts those clients.
func (c *Cluster) addEvictedBy(target string, events []Eviction, found []admin.Finding) ([]admin.Finding, int) {
	named := map[string]bool{}
	for _, e := range events {
		client := admin.WithoutPID(e.Client)
		ageMs := c.Taken.UnixMilli() - e.AtMs
		old := ageMs > (evictionNews + time.Minute).Milliseconds()
		if e.Target != target || old || named[client] || len(named) == MaxFindings {
			continue
		}
		named[client] = true
		i := slices.IndexFunc(found, func(f admin.Finding) bool { return f.Subject == client })
		if i < 0 {
			i = len(found)
			title := "is a client that was evicted " + phrase.Age(max(ageMs, 0)) + " ago"
			found = append(found, admin.Warning.Finding(admin.KindEviction, client, title, evictionRemedy))
		}
		found[i].Targets = append(found[i].Targets, admin.Affected{Name: target, Title: "has evicted it: " + e.Cause})
	}
	return found, len(named)
}
