package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/server"
	"github.com/strakefs/strake/ui/dash"
	"github.com/strakefs/strake/ui/metrics"
)

// makeDash sets the dashboard up, and opens nothing.
func (p *Process) makeDash() error {
	l := newLink(p)
	v := &viewer{p: p, link: l, started: time.Now(), since: make(map[string]state)}
	o := dash.Options{
		Registry: p.stats, Log: p.log, Listen: cmp.Or(p.cfg.HTTP, dash.NoListener), Hosts: p.cfg.HTTPHosts, CertFile: p.cfg.HTTPCert, KeyFile: p.cfg.HTTPKey,
		Dir: p.secretDir(), HistoryPath: p.homePath("history"), EventsPath: p.homePath("events"), Self: p.self, Link: l,
		Cluster: v.view, Metrics: metrics.Handler(p.stats, p.log), Locks: p.contended, Paths: p.paths,
		Recovery: p.recovery, Jobs: p.jobs, Quota: p.quota(), Grace: p.grace, SetQuota: p.setQuota(), QuotaOf: p.limitsOf, Browse: p.browse(),
	}
	o.JobReads = p.jobReads
	o.Proxies = p.cfg.HTTPProxies
	if p.cfg.HostMGS {
		o.Commands = p.commands
		o.Admin = dashAdmin{p}
		o.AdminJobs, o.Largest = &p.adminJobs, p.largest
		o.Accounts = p.accounts
	}
	if len(p.cfg.Targets) > 0 {
		o.Offline = p.isOffline
	}
	if p.cfg.HTTP == "" {
		o.Interval = 2 * time.Second // as often as anybody may want to hear
	}
	d, err := dash.New(o)
	if err != nil {
		return err
	}
	p.dash = d // before it starts: questions may come
	return nil
}

// startDash opens the dashboard's port and serves, before there is anything to show. A process without a port reports to the others all the
// same, and answers them.
func (p *Process) startDash() error {
	if err := p.dash.Start(); err != nil {
		return err
	}
	if url := p.dash.URL(); url != "" {
		p.log.Info("dashboard", "address", url)
	}
	return nil
}

func (p *Process) isOffline(dir string) bool {
	n := p.node.Load()
	return n != nil && !slices.ContainsFunc(n.SoundDirs(), func(sound string) bool { return filepath.Clean(sound) == dir })
}

// quietEvery is how often a process without a page measures its machine.
const quietEvery = 10 * time.Second

// startSampler measures the host and the data folders.
func (p *Process) startSampler() error {
	interval := time.Second
	if p.cfg.HTTP == "" {
		interval = quietEvery // nobody looks here; the others hear no more often
	}
	var dirs []string
	for _, t := range p.cfg.Targets {
		dirs = append(dirs, t.Dir)
	}
	var err error
	p.sampler, err = metrics.StartSampler(metrics.SamplerOptions{Registry: p.stats, Log: p.log, DataDirs: dirs, Interval: interval})
	return err
}

// viewer turns the MGS's view into the dashboard's.
type viewer struct {
	p       *Process
	link    *link
	started time.Time
	mu      sync.Mutex
	// since remembers when each target entered its state, as seen from here. guarded by mu
	since map[string]state
}

type state struct {
	word string
	from time.Time
	// silent says that the MGS did not hear the target at the last look. A target whose server is frozen or cut off keeps its word.
	silent bool
}

// viewTime bounds one look at the MGS.
const viewTime = 2 * time.Second

func (v *viewer) view(ctx context.Context) (dash.ClusterView, error) {
	m, err := v.link.mgc()
	if err != nil {
		return dash.ClusterView{FSName: v.p.cfg.FSName}, err
	}
	ctx, cancel := context.WithTimeout(ctx, viewTime)
	defer cancel()
	c, err := m.Fetch(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no reply within %v from the MGS at %s", viewTime, cmp.Or(strings.Join(v.p.cfg.MGS, ", "), "this host or another replica"))
	}
	if err != nil {
		return dash.ClusterView{FSName: v.p.cfg.FSName}, err
	}
	out := dash.ClusterView{FSName: v.p.cfg.FSName}
	nodes := make(map[string]int)
	for _, t := range c.Targets {
		target := v.target(t)
		out.Targets = append(out.Targets, target)
		server, role := string(t.Server), "oss"
		if t.Kind == mgc.KindMDT {
			role = "mds"
		}
		i, ok := nodes[server]
		if !ok {
			i = len(out.Nodes)
			nodes[server] = i
			out.Nodes = append(out.Nodes, dash.Node{Host: server, Address: target.Address, Age: target.Age})
		}
		if r := out.Nodes[i].Roles; len(r) == 0 || r[len(r)-1] != role {
			out.Nodes[i].Roles = append(r, role)
		}
	}
	return out, nil
}

func (v *viewer) target(t *wirepb.Target) dash.Target {
	d := dash.Target(health.ReportOf(t, server.Place(t)))
	v.mu.Lock()
	defer v.mu.Unlock()
	have, silent := v.since[d.Name], d.Age > health.StaleAfter
	d.Since = have.from
	if returned := have.silent && !silent; returned || have.word != d.State {
		d.Since = time.Now()
		if d.State == dash.StateUnreachable {
			d.Since = d.Since.Add(-d.Age) // nobody may have looked when it went
		} else if d.State == dash.StateActive && have.word == "" {
			d.Since = v.started // The first look is no sign that it has just returned.
		}
	}
	v.since[d.Name] = state{word: d.State, from: d.Since, silent: silent}
	return d
}
