package dash

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// maxResources is how many resources of each namespace [Options].Locks is asked for, and maxShownResources how many of
// all of them are shown.
const (
	maxResources      = 16
	maxShownResources = 64
)

// LockResource is a resource that several clients want, as a lock server of this process knows it.
type LockResource struct {
	Namespace string
	// Resource is the name as lctl prints it, such as "[0x200000401:0x5:0x0].0x0 ibits"; Type is its type in a word.
	Resource, Type string
	// FID is the file that it is about, or that the object belongs to; zero when that is not known.
	FID fid.FID
	// Name says that the resource is one name in the folder FID, not the folder.
	Name bool
	// Object is the object's id in words, and Stripe its index in the file, -1 when not known; empty for others.
	Object string
	Stripe int

	Granted, Waiting, Converting int
	// Conflicts is the decayed count of conflicts; Contended that clients are told to work without locks there.
	Conflicts uint32
	Contended bool
	// Holders and Waiters are some of the locks.
	Holders, Waiters []LockParty
}

// LockParty is one lock of a resource: who has it or waits for it.
type LockParty struct {
	Client string
	// For is the client whose request the server serves with its own lock; empty for none.
	For  string
	Mode string // "PR"
	// Bits are an inode's, "LOOKUP|UPDATE"; Extent is in words, "[0, 1048576)" or "[0, EOF)". One of them, or none.
	Bits, Extent string
	CalledBack   bool
	// Held is since the lock was granted, or since it waits; 0 where that is not known.
	Held time.Duration
	// PID is the process that has an application's lock, 0 for others.
	PID uint32
	// User is one more than the uid for which the lock was asked, 0 where that is not known. Job is that user's text, or empty.
	User uint32
	Job  string
	// WaitsFor has, for a waiter, the indexes of the holders whose locks conflict with its own.
	WaitsFor []int
}

// locksView is the JSON of /api/v1/locks. Names within a namespace are those of lctl.
type locksView struct {
	AtMs       int64             `json:"atMs"`
	Health     admin.Health      `json:"health"`
	Namespaces []map[string]any  `json:"namespaces"`
	Resources  []health.Resource `json:"resources"`
	Waits      []waitView        `json:"waits,omitempty"`
}

// waitView is an edge of the wait-for graph.
type waitView struct {
	health.Origin
	Namespace string   `json:"namespace"`
	Resource  string   `json:"resource"`
	Paths     []string `json:"paths,omitempty"`
	Waiter    string   `json:"waiter"`
	Holder    string   `json:"holder"`
	Ms        int64    `json:"ms"`
	// WaiterBy and HolderBy are the users and jobs of the two.
	WaiterBy health.Asker `json:"waiter_by"`
	HolderBy health.Asker `json:"holder_by"`
}

const (
	// longWait is what has waited so long that the wait-for graph shows it.
	longWait = time.Second
	// maxWaits is how many edges it has.
	maxWaits = 128
)

// The sides of a namespace.
const (
	sideServer = "server"
	sideClient = "client"
)

// wanted asks for the resources and keeps them for a while, longer when the walk over the tables takes long: a fiftieth
// of the time at most goes into it, however many ask.
type wanted struct {
	ask  func(limit int) []LockResource // nil: there are none
	keep time.Duration

	mu   sync.Mutex
	last []LockResource // replaced, never changed; guarded by mu
	next time.Time      // when last has become too old; guarded by mu
}

// wantedShare is the part of the time that walks may take.
const wantedShare = 50

// read returns the most wanted first. The slice is the caller's to read only.
func (w *wanted) read() []LockResource {
	if w.ask == nil {
		return nil
	}
	w.mu.Lock()
	last, next := w.last, w.next
	w.mu.Unlock()
	began := time.Now()
	if began.Before(next) {
		return last
	}
	found := w.ask(maxResources)
	slices.SortStableFunc(found, func(a, b LockResource) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Conflicts, a.Conflicts))
	})
	found = found[:min(len(found), maxShownResources)]
	ended := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last, w.next = found, ended.Add(max(w.keep, wantedShare*ended.Sub(began)))
	return found
}

// readNamespaces arranges what the registry holds below ldlm.namespaces: an object for each namespace, by name, with
// its figures and parameters under their own names, "pool" and the like as objects in it.
func readNamespaces(r *stats.Registry) []map[string]any {
	all := []map[string]any{}
	// The visitor returns no error and the pattern is valid.
	_ = r.Walk("ldlm.namespaces.**", func(e stats.Entry) error {
		elements := strings.Split(e.Path, ".")
		if len(elements) < 4 || e.Kind == stats.KindText || e.Kind == stats.KindRows {
			return nil
		}
		ns := elements[2]
		if len(all) == 0 || all[len(all)-1]["namespace"] != ns {
			all = append(all, map[string]any{"namespace": ns, "side": sideServer})
		}
		at := all[len(all)-1]
		if elements[3] == "lock_unused_count" {
			at["side"] = sideClient
		}
		for _, group := range elements[3 : len(elements)-1] {
			inner, ok := at[group].(map[string]any)
			if !ok {
				inner = map[string]any{}
				at[group] = inner
			}
			at = inner
		}
		at[elements[len(elements)-1]] = figureOf(&e)
		return nil
	})
	return all
}

// figureOf is an entry's value as JSON: a number where it is one.
func figureOf(e *stats.Entry) any {
	if n, ok := e.Value(); ok {
		return n
	}
	if h, ok := e.Histogram(); ok {
		return histogramOf(&h)
	}
	text := e.Text()
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	return text
}

// locks makes the view of /api/v1/locks.
func (f *feed) locks(now time.Time) locksView {
	v := locksView{AtMs: now.UnixMilli(), Namespaces: readNamespaces(f.registry), Resources: []health.Resource{}}
	f.mu.Lock()
	rates, lastEvicted := f.lockRates, f.lastEvicted // replaced, never changed
	f.mu.Unlock()
	for _, ns := range v.Namespaces {
		name, _ := ns["namespace"].(string)
		if r := rates[name]; len(r) > 0 {
			ns["per_sec"] = r
		}
		if at, ok := lastEvicted[name]; ok {
			ns["last_eviction_ms"] = at.UnixMilli()
		}
	}
	v.Resources = f.resources()
	for i := range v.Resources {
		keepFewHolders(&v.Resources[i])
	}
	v.Waits = waitsOf(v.Resources)
	v.Health = health.CheckLocks(v.toCheck(), now)
	return v
}

// resources are those most wanted, with the paths as far as they are known.
func (f *feed) resources() []health.Resource {
	found := f.wanted.read()
	views := make([]health.Resource, 0, len(found))
	for i := range found {
		r := &found[i]
		v := health.Resource{Namespace: r.Namespace, Resource: r.Resource, Type: r.Type, Name: r.Name, Object: r.Object,
			Granted: r.Granted, Waiting: r.Waiting, Converting: r.Converting, Conflicts: r.Conflicts, Contended: r.Contended,
			Holders: partiesOf(r.Holders, f.users), Waiters: partiesOf(r.Waiters, f.users)}
		if r.Object != "" && r.Stripe >= 0 {
			v.Stripe = &r.Stripe
		}
		if !r.FID.IsZero() {
			v.FID = r.FID.String()
			v.Paths = f.paths.of(r.FID)
		}
		views = append(views, v)
	}
	return views
}

// listedHolders is how many holders of a resource the reports and lists have. /api/v1/locks/resource has the others too.
const listedHolders = 16

// keepFewHolders cuts a resource's holders to listedHolders. It prefers those that somebody waits for.
func keepFewHolders(r *health.Resource) {
	if len(r.Holders) <= listedHolders {
		return
	}
	var kept []int
	keep := func(i int) {
		if len(kept) < listedHolders && !slices.Contains(kept, i) {
			kept = append(kept, i)
		}
	}
	for _, w := range r.Waiters {
		for _, i := range w.WaitsFor {
			keep(i)
		}
	}
	for i := range r.Holders {
		keep(i)
	}
	holders := make([]health.Party, len(kept))
	for to, from := range kept {
		holders[to] = r.Holders[from]
	}
	r.Holders = holders
	for i, w := range r.Waiters {
		r.Waiters[i].WaitsFor = nil
		for to, from := range kept {
			if slices.Contains(w.WaitsFor, from) {
				r.Waiters[i].WaitsFor = append(r.Waiters[i].WaitsFor, to)
			}
		}
	}
}

func partiesOf(parties []LockParty, users *userNames) []health.Party {
	views := make([]health.Party, 0, len(parties))
	for _, p := range parties {
		views = append(views, health.Party{Client: printable(p.Client), For: printable(p.For), Mode: p.Mode, Bits: p.Bits, Extent: p.Extent,
			CalledBack: p.CalledBack, HeldMs: p.Held.Milliseconds(), PID: p.PID, WaitsFor: p.WaitsFor, Asker: users.asker(p.User, p.Job)})
	}
	return views
}

// waitsOf draws a line from each lock that has waited long to those that are in its way as far as their holders are shown.
func waitsOf(resources []health.Resource) []waitView {
	var waits []waitView
	for i := range resources {
		r := &resources[i]
		for _, w := range r.Waiters {
			if w.HeldMs < longWait.Milliseconds() {
				continue
			}
			for i, h := range r.Holders {
				if slices.Contains(w.WaitsFor, i) && len(waits) < maxWaits {
					waits = append(waits, waitView{Origin: r.Origin, Namespace: r.Namespace, Resource: r.Resource, Paths: r.Paths,
						Waiter: w.Client, Holder: h.Client, Ms: w.HeldMs, WaiterBy: w.Asker, HolderBy: h.Asker})
				}
			}
		}
	}
	return waits
}

// printableLines is printable for what may have several lines.
func printableLines(text string) string {
	if !strings.Contains(text, "\n") {
		return printable(text)
	}
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = printable(lines[i])
	}
	return strings.Join(lines, "\n")
}
