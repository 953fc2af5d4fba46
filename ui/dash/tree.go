package dash

import (
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// tree is what one walk over the registry finds of the targets and the client of this process.
type tree struct {
	targets []*targetFigures
	byName  map[string]*targetFigures
	mounts  clientFigures
	host    map[string]int64
}

// targetFigures are those of a target of this process.
type targetFigures struct {
	card     targetCard
	counters map[string]float64
	ops      map[string]stats.HistogramSnapshot // stats.<op>
}

// clientFigures are sums over the mounts and connections of this process.
type clientFigures struct {
	missingObjects                                  bool
	inFlight, locks, inodes, cache, dirty, unstable int64

	read, written float64
	ops           map[string]opSum // requests of the kernel
	writeback     *writebackView
}

// opSum is how many requests there were and how long they took.
type opSum struct{ samples, sumUs float64 }

func readTree(r *stats.Registry) *tree {
	t := &tree{byName: map[string]*targetFigures{}, host: map[string]int64{}, mounts: clientFigures{ops: map[string]opSum{}}}
	visit := func(e stats.Entry) error {
		class, name, rest := elementsOf(e.Path)
		switch class {
		case "mdt", "obdfilter":
			t.target(class, name).add(&e, rest)
		case "osd-strake":
			if have := t.byName[name]; have != nil {
				have.addStore(&e, rest)
			}
		case "llite":
			t.mounts.addMount(&e, rest)
		case "osc", "mdc":
			t.mounts.addImport(&e, rest)
		case "ldlm":
			if strings.HasSuffix(rest, "-mdc.lock_count") || strings.HasSuffix(rest, "-osc.lock_count") {
				n, _ := e.Value()
				t.mounts.locks += n
			}
		case "host":
			if n, ok := e.Value(); ok && rest == "" {
				t.host[name] = n
			}
		}
		return nil
	}
	// The visitor returns no error and the patterns are valid. Targets come before their stores.
	for _, pattern := range []string{"mdt.**", "obdfilter.**", "osd-strake.**", "llite.**", "osc.*.*", "mdc.*.*", "ldlm.namespaces.*.lock_count", "host.*"} {
		_ = r.Walk(pattern, visit)
	}
	return t
}

// target finds a target's figures, or makes them.
func (t *tree) target(class, name string) *targetFigures {
	have := t.byName[name]
	if have == nil {
		kind := "OST"
		if class == "mdt" {
			kind = "MDT"
		}
		have = &targetFigures{card: targetCard{Name: name, Kind: kind, Severity: admin.OK, State: StateActive, Store: &storeView{}},
			counters: map[string]float64{}, ops: map[string]stats.HistogramSnapshot{}}
		t.byName[name] = have
		t.targets = append(t.targets, have)
	}
	return have
}

func (t *targetFigures) add(e *stats.Entry, rest string) {
	if op, ok := strings.CutPrefix(rest, "stats."); ok {
		if h, ok := e.Histogram(); ok && !isUpkeep(op) {
			t.ops[op] = h
		}
		return
	}
	switch rest {
	case "read_bytes", "write_bytes":
		n, _ := e.Value()
		t.counters[rest] = float64(n)
	case "num_exports":
		t.card.Exports = valueOf(e)
	case "tot_granted":
		t.card.GrantedBytes = valueOf(e)
	case "tot_dirty":
		t.card.DirtyBytes = valueOf(e)
	}
}

func (t *targetFigures) addStore(e *stats.Entry, rest string) {
	s := t.card.Store
	n, _ := e.Value()
	switch rest {
	case "scrub_status":
		t.card.Scrub = scrubOf(e.Text())
	case "txg_commits":
		s.Commits = n
	case "txg_transactions":
		s.Transactions = n
	case "txg_last_transactions":
		s.LastTransactions = n
	case "txg_last_bytes":
		s.LastBytes = n
	case "commit":
		s.Commit = timesOf(e)
	case "flush":
		s.Flush = timesOf(e)
	case "database_bytes":
		s.FileBytes = valueOf(e)
	case "free_pages":
		s.FreePages = valueOf(e)
	case "pending_pages":
		s.PendingPages = valueOf(e)
	case "freelist_bytes":
		s.FreelistBytes = valueOf(e)
	case "oldest_reader_ns":
		s.OldestReadMs = new(n / 1e6)
	}
}

// rates fills in what is measured between two reports.
func (t *targetFigures) rates(m, before *meters) {
	c := &t.card
	if read, ok := t.counters["read_bytes"]; ok {
		c.ReadPerSec = m.rate(before, c.Name+".read", read)
		c.WritePerSec = m.rate(before, c.Name+".write", t.counters["write_bytes"])
	}
	var all stats.HistogramSnapshot
	for _, h := range t.ops {
		if h.Count > 0 {
			if all.Count == 0 || h.MinNs < all.MinNs {
				all.MinNs = h.MinNs
			}
			all.Count, all.SumNs, all.MaxNs = all.Count+h.Count, all.SumNs+h.SumNs, max(all.MaxNs, h.MaxNs)
			for i, n := range h.Buckets {
				all.Buckets[i] += n
			}
		}
	}
	c.OpsPerSec = m.rate(before, c.Name+".ops", float64(all.Count))
	if all.Count > 0 {
		c.Service = timesFrom(&all)
	}
}

func (c *clientFigures) addMount(e *stats.Entry, rest string) {
	if name, ok := strings.CutPrefix(rest, "writeback_"); ok {
		if c.writeback == nil {
			c.writeback = new(writebackView)
		}
		n, _ := e.Value()
		c.writeback.add(name, n)
	}
	switch rest {
	case "missing_objects":
		n, _ := e.Value()
		c.missingObjects = c.missingObjects || n > 0
	case "inodes":
		n, _ := e.Value()
		c.inodes += n
	case "stats":
		for _, f := range e.Figures() {
			if len(f.Labels) == 0 {
				continue
			}
			op := f.Labels[0].Value
			s := c.ops[op]
			switch {
			case f.Name == "samples_total":
				s.samples += f.Value
			case op == "read_bytes":
				c.read += f.Value
			case op == "write_bytes":
				c.written += f.Value
			default:
				s.sumUs += f.Value
			}
			c.ops[op] = s
		}
	}
}

func (c *clientFigures) addImport(e *stats.Entry, rest string) {
	switch rest {
	case "rpcs_in_flight":
		n, _ := e.Value()
		c.inFlight += n
	case "cur_dirty_bytes":
		n, _ := e.Value()
		c.dirty += n
	case "cur_cache_bytes":
		n, _ := e.Value()
		c.cache += n
	case "unstable_stats":
		c.unstable += unstableBytes(e.Text())
	}
}

// client is the card of this process's mounts.
func (t *tree) client(self *Self, m, before *meters) *clientCard {
	f := &t.mounts
	c := &clientCard{Host: self.Host, Mount: printable(strings.Join(self.Mounts, ", ")), Version: self.Version, SinceMs: unixMilli(self.Started),
		Severity: admin.OK, Broken: []health.Import{}, InFlight: f.inFlight, Locks: f.locks, Inodes: f.inodes, CacheBytes: f.cache, DirtyBytes: f.dirty,
		UnstableBytes: f.unstable, MissingObjects: f.missingObjects, Writeback: f.writeback}
	c.ReadPerSec, c.WritePerSec = m.rate(before, "client.read", f.read), m.rate(before, "client.write", f.written)
	ops, most := 0.0, 0.0
	for op, s := range f.ops {
		if strings.HasSuffix(op, "_bytes") {
			continue
		}
		ops += s.samples
		perSec, spent := m.rate(before, "client.ops."+op, s.samples), m.rate(before, "client.us."+op, s.sumUs)
		if perSec != nil && spent != nil && *perSec > 0 && *spent > most {
			most = *spent
			c.Busiest = &busiest{Op: op, PerSec: *perSec, MeanNs: *spent * 1000 / *perSec}
		}
	}
	c.OpsPerSec = m.rate(before, "client.ops", ops)
	return c
}

// machine is this process's machine, nil when nobody measures it.
func (t *tree) machine() *machineView {
	if len(t.host) == 0 {
		return nil
	}
	at := func(name string) *int64 {
		if n, ok := t.host[name]; ok {
			return &n
		}
		return nil
	}
	m := &machineView{CPUPermille: at("cpu_busy_permille"), IOWaitPermille: at("cpu_iowait_permille"), MemoryTotalBytes: at("memory_total_bytes"), LoadMilli: at("load1_milli")}
	if free := at("memory_available_bytes"); free != nil && m.MemoryTotalBytes != nil {
		m.MemoryUsedBytes = new(*m.MemoryTotalBytes - *free)
	}
	return m
}

// valueOf is an entry's figure.
func valueOf(e *stats.Entry) *int64 {
	if n, ok := e.Value(); ok {
		return &n
	}
	return nil
}

// timesOf is an entry's distribution, nil when nothing was observed.
func timesOf(e *stats.Entry) *times {
	h, ok := e.Histogram()
	if !ok || h.Count == 0 {
		return nil
	}
	return timesFrom(&h)
}

func timesFrom(h *stats.HistogramSnapshot) *times {
	return &times{Count: h.Count, MinNs: h.MinNs, MaxNs: h.MaxNs, P50Ns: int64(h.Quantile(0.5)), P99Ns: int64(h.Quantile(0.99))}
}
