package dash

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// fabric is an MGS of which the dashboards of a test know: what they tell, and the way to each.
type fabric struct {
	mu    sync.Mutex
	words []Word
	nodes map[string]*Server
	home  string
}

// link is one dashboard's way.
type link struct {
	f    *fabric
	name string
}

func (l *link) Tell(_ context.Context, name string, body []byte) (string, time.Duration, error) {
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	l.f.words = append(l.f.words, Word{Node: name, Body: body, Left: len(body) == 0})
	return name, time.Second, nil
}

func (l *link) Gather(_ context.Context, seen uint64, _ bool) ([]Word, uint64, bool, error) {
	l.f.mu.Lock()
	defer l.f.mu.Unlock()
	return slices.Clone(l.f.words[min(int(seen), len(l.f.words)):]), uint64(len(l.f.words)), false, nil
}

func (l *link) Ask(ctx context.Context, node string, question []byte) ([]byte, error) {
	l.f.mu.Lock()
	s := l.f.nodes[node]
	l.f.mu.Unlock()
	if s == nil {
		return nil, fmt.Errorf("no process is known as %q", node)
	}
	return s.Answer(ctx, question, l.name == l.f.home)
}

// join starts a dashboard without a page that others can ask.
func (f *fabric) join(t testing.TB, self Self, r *stats.Registry, more func(*Options)) *Server {
	t.Helper()
	o := Options{Registry: r, Log: slog.New(slog.DiscardHandler), Listen: NoListener, Interval: time.Millisecond,
		Self: func() (Self, bool) { return self, true }, Link: &link{f, self.Name}}
	if more != nil {
		more(&o)
	}
	s, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nodes == nil {
		f.nodes = map[string]*Server{}
	}
	f.nodes[self.Name] = s
	if self.Home {
		f.home = self.Name
	}
	return s
}

// ask asks a dashboard as the MGS's own would, and decodes its answer.
func ask(t testing.TB, s *Server, method, url, body string, into any) int {
	t.Helper()
	q, err := pack(question{Method: method, URL: url, Body: json.RawMessage(body)})
	if err != nil {
		t.Fatal(err)
	}
	answer, err := s.Answer(t.Context(), q, true)
	if err != nil {
		t.Fatal(err)
	}
	var r reply
	if err := unpack(answer, &r); err != nil {
		t.Fatal(err)
	}
	if into != nil {
		if err := json.Unmarshal(r.Body, into); err != nil {
			t.Fatalf("%s: %v: %s", url, err, r.Body)
		}
	}
	return r.Status
}

func waitFor(t testing.TB, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if done() {
			return
		}
	}
	t.Fatalf("%s: not within 20 s", what)
}

// TestEveryDashboardShowsAll has three processes: what the OSS measures is seen at the client's dashboard, and a parameter is set on all.
func TestEveryDashboardShowsAll(t *testing.T) {
	f := &fabric{}
	oss, values := stats.NewRegistry(), [3]string{}
	oss.Counter("obdfilter.strake-OST0000.read_bytes", "Bytes read.").Add(5)
	oss.Func("obdfilter.strake-OST0000.num_exports", "Clients.", func() int64 { return 3 })
	oss.Table("obdfilter.strake-OST0000", "The object cache.", func(s *stats.TableStats) { s.Buckets, s.Entries, s.Bytes = 8, 4, 1000 })
	regs := []*stats.Registry{stats.NewRegistry(), oss, stats.NewRegistry()}
	for i, r := range regs {
		r.Param("test.value", "A parameter.", func() string { return values[i] }, func(v string) error { values[i] = v; return nil })
	}
	home := f.join(t, Self{Name: "n1:strake-MDT0000", Host: "n1", Roles: []string{"mgs", "mds"}, Home: true}, regs[0], nil)
	f.join(t, Self{Name: "n2:strake-OST0000", Host: "n2", Roles: []string{"oss"}}, regs[1], nil)
	client := f.join(t, Self{Name: "n3:/mnt", Host: "n3", Roles: []string{"client"}, Mounts: []string{"/mnt"}}, regs[2], func(o *Options) {
		o.Cluster = func(context.Context) (ClusterView, error) {
			return ClusterView{FSName: "strake", Targets: []Target{{Name: "strake-OST0000", Kind: "OST", State: StateActive}}}, nil
		}
	})
	watch := func() {
		client.feed.poller.refresh(t.Context())
		client.feed.cluster.gather(t.Context(), 0, true)
	}
	waitFor(t, "the client's dashboard knows the OSS", func() bool {
		watch()
		v := client.feed.allTargets(time.Now())
		return len(v.Targets) == 1 && v.Targets[0].Node == "n2:strake-OST0000" && v.Targets[0].Exports != nil && *v.Targets[0].Exports == 3
	})
	tables := client.feed.allTables(time.Now())
	if !slices.ContainsFunc(tables.Tables, func(v tableView) bool { return v.Node == "n2:strake-OST0000" && v.Bytes != nil && *v.Bytes == 1000 }) {
		t.Errorf("tables: %+v", tables.Tables)
	}
	waitFor(t, "the MGS's dashboard knows the client", func() bool {
		home.feed.cluster.gather(t.Context(), 0, true)
		return len(home.feed.allClients(time.Now(), 10).Clients) == 1 && home.feed.ownName() != ""
	})
	var params paramsView
	if code := ask(t, home, "GET", "/api/v1/params?pattern=test.*", "", &params); code != 200 || len(params.Params) != 1 {
		t.Errorf("%d %+v", code, params)
	}
	got, err := home.setAt(t.Context(), paramChange{Node: "n2:strake-OST0000", Path: "test.value", Value: "7"}, "a test")
	if err != nil || len(got) != 1 || values[1] != "7" || values[0] != "" {
		t.Errorf("%v %+v, values %q", err, got, values)
	}
	if _, err := client.setAt(t.Context(), paramChange{Node: "n2:strake-OST0000", Path: "test.value", Value: "8"}, "a client"); err == nil || values[1] != "7" {
		t.Errorf("a client's dashboard has changed another process: %v, %q", err, values)
	}
}

// A process that stops reporting is stale with its age, not shown with its last rates.
func TestSilentProcessIsStale(t *testing.T) {
	c, now := newCluster(nil), time.Now()
	r := report{Host: "n1", Client: &clientCard{Host: "n1", Mount: "/mnt", OpsPerSec: new(float64)}}
	body, err := pack(r)
	if err != nil {
		t.Fatal(err)
	}
	c.hear([]Word{{Node: "n1:/mnt", Body: body}, {Node: "n2:/mnt", Body: body, Gone: true, Age: 3 * time.Second}}, 1, now)
	f := &feed{cluster: c, reporter: &reporter{}}
	v := f.allClients(now.Add(time.Second), 10)
	if len(v.Clients) != 2 || v.Clients[0].Node != "n2:/mnt" || !v.Clients[0].Stale || v.Clients[0].AgeMs != 4000 || v.Clients[0].OpsPerSec != nil || v.Clients[1].Stale {
		t.Errorf("%+v", v.Clients)
	}
	if v = f.allClients(now.Add(time.Minute), 10); !v.Clients[1].Stale || v.Health.Severity != admin.Warning {
		t.Errorf("after a minute: %+v", v)
	}
}

// Who reports may be anybody: what is no report says so, and names are shown as text.
func TestHostileReports(t *testing.T) {
	c := newCluster(nil)
	evil, err := pack(map[string]any{"host": "a\u202eb\x1b[2J", "targets": []any{map[string]any{"name": "\"><script>\x00"}}, "namespaces": []any{map[string]any{"namespace": "x\ny"}}})
	if err != nil {
		t.Fatal(err)
	}
	bomb, err := pack(map[string]any{"host": strings.Repeat("a", 8<<20)})
	if err != nil {
		t.Fatal(err)
	}
	for i, body := range [][]byte{evil, bomb, nil, {7}, {0}, {0, '{'}, {1, 2, 3}, []byte("\x00[]"), []byte("\x00{\"targets\":7}"), []byte("\x00{\"operations\":[{\"times\":[[99,1]]}]}")} {
		c.hear([]Word{{Node: fmt.Sprintf("n%d\x07", i), Body: body}}, 1, time.Now())
	}
	f := &feed{cluster: c, reporter: &reporter{}, registry: stats.NewRegistry(), paths: newResolver(nil), wanted: &wanted{}, recoveries: newRecoveries(nil),
		quotas: newQuotas(nil), poller: newPoller(nil, time.Second), forecast: func(*health.Space, time.Time) *forecastView { return nil }}
	now := time.Now()
	b, err := json.Marshal([]any{f.overview(now), f.allLocks(now), f.allTables(now), f.allRecovery(now), f.allTargets(now), f.allClients(now, 99), f.allJobs(now), f.health(now)})
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{"\u202e", `\u001b`, `\u0000`, `\u0007`} {
		if strings.Contains(string(b), bad) {
			t.Errorf("%s reaches the page", bad)
		}
	}
	if len(c.all) != 10 {
		t.Errorf("%d processes are known", len(c.all))
	}
}

// thousand is a cluster of 1,000 clients and 100 targets on 25 servers.
func thousand(t testing.TB) (*feed, int) {
	t.Helper()
	c, now, size := newCluster(nil), time.Now(), 0
	tell := func(node string, r *report) {
		body, err := pack(r)
		if err != nil {
			t.Fatal(err)
		}
		size += len(body)
		c.hear([]Word{{Node: node, Body: body}}, 1, now)
	}
	n, x := int64(12345), 1234.5
	table := tableView{Table: "obdfilter.strake-OST0000", Name: "objects", Help: "A table.", Severity: admin.OK, Cur: &n, Min: &n, Count: &n, Bytes: &n, Rule: "a rule of some words",
		Distribution: make([]int64, 8), Chains: make([]string, 8)}
	var targets []Target
	for s := range 25 {
		r := &report{Host: fmt.Sprint("oss", s), Roles: []string{"oss"}, Series: map[string]float64{"read": x, "write": x, "ops": x}}
		for i := range 4 {
			name := fmt.Sprintf("strake-OST%04x", 4*s+i)
			targets = append(targets, Target{Name: name, Kind: "OST", Index: 4*s + i, State: StateActive, TotalBytes: 1 << 40, FreeBytes: 1 << 39, AvailBytes: 1 << 39})
			r.Targets = append(r.Targets, targetCard{Name: name, Kind: "OST", ReadPerSec: &x, WritePerSec: &x, OpsPerSec: &x, Exports: &n, Store: &storeView{}, Service: &times{}})
			ns := map[string]any{"namespace": "filter-" + name, "side": sideServer}
			for f := range 50 {
				ns[fmt.Sprint("some_figure_", f)] = 123456
			}
			r.Namespaces = append(r.Namespaces, ns)
			r.Recovery = append(r.Recovery, health.TargetRecovery{Name: name, Kind: "OST", Status: "COMPLETE", Severity: admin.OK})
			for _, op := range []string{"read", "write", "punch", "glimpse", "ldlm_enqueue"} {
				r.Operations = append(r.Operations, opReport{Target: name, Role: "OST", Op: op, PerSec: 100, SumNs: 1e9, Times: [][2]uint64{{17, 50}, {18, 40}, {22, 10}}})
			}
		}
		for range reportTables {
			r.Tables = append(r.Tables, table)
		}
		tell(fmt.Sprintf("oss%d:x", s), r)
	}
	for i := range 1000 {
		r := &report{Host: fmt.Sprint("c", i), Roles: []string{"client"}, Client: &clientCard{Host: fmt.Sprint("c", i), Mount: "/mnt", Severity: admin.OK, Imports: 101, OpsPerSec: &x, ReadPerSec: &x, WritePerSec: &x}}
		for range reportClient {
			r.Tables = append(r.Tables, table)
		}
		tell(fmt.Sprintf("c%d:/mnt", i), r)
	}
	f := &feed{cluster: c, reporter: &reporter{}, registry: stats.NewRegistry(), paths: newResolver(nil), wanted: &wanted{}, recoveries: newRecoveries(nil),
		quotas: newQuotas(nil), forecast: func(*health.Space, time.Time) *forecastView { return nil },
		poller: newPoller(func(context.Context) (ClusterView, error) {
			return ClusterView{FSName: "strake", Targets: targets}, nil
		}, time.Second)}
	f.poller.refresh(t.Context())
	return f, size
}

// TestThousandClients holds the bars: every view of 1,000 clients and 100 targets is there in 200 ms of processor time, and all of it takes less than
// 64 MiB.
func TestThousandClients(t *testing.T) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	f, size := thousand(t)
	runtime.GC()
	runtime.ReadMemStats(&after)
	used := int(after.HeapAlloc-min(before.HeapAlloc, after.HeapAlloc)) + size
	t.Logf("%.1f MiB", float64(used)/(1<<20))
	if used > 64<<20 {
		t.Errorf("%d MiB for the reports and what is made of them, at most 64", used>>20)
	}
	now := time.Now()
	for name, view := range map[string]func() any{
		"overview": func() any { return f.overview(now) }, "locks": func() any { return f.allLocks(now) }, "tables": func() any { return f.allTables(now) },
		"clients": func() any { return f.allClients(now, maxClients) }, "targets": func() any { return f.allTargets(now) }, "recovery": func() any { return f.allRecovery(now) },
		"health": func() any { return f.health(now) },
	} {
		best := time.Hour // the least of some runs: others use the machine too
		for range 5 {
			began := time.Now()
			if _, err := json.Marshal(view()); err != nil {
				t.Fatal(err)
			}
			best = min(best, time.Since(began))
		}
		t.Logf("%s: %v", name, best)
		if best > 200*time.Millisecond && os.Getenv("STRAKE_SOAK") != "" { // Under the race detector, beside other tests, times say nothing.
			t.Errorf("%s takes %v, at most 200 ms", name, best)
		}
	}
	if n := len(f.allClients(now, maxClients).Clients); n != 1000 {
		t.Errorf("%d clients", n)
	}
	runtime.KeepAlive(f)
}

func BenchmarkThousandClients(b *testing.B) {
	f, size := thousand(b)
	b.ReportMetric(float64(size)/1e6, "MB-reports")
	b.ReportAllocs()
	for b.Loop() {
		now := time.Now()
		if _, err := json.Marshal([]any{f.overview(now), f.allClients(now, maxLiveClients)}); err != nil {
			b.Fatal(err)
		}
	}
}

// confined is the link of a client that the MGS does not let look at others.
type confined struct{ Link }

func (confined) Gather(context.Context, uint64, bool) ([]Word, uint64, bool, error) {
	return nil, 0, false, status.Perm
}

func (confined) Ask(context.Context, string, []byte) ([]byte, error) { return nil, status.Perm }

func TestConfinedClientIsForbidden(t *testing.T) {
	s := new(fabric).join(t, Self{Name: "n3:/mnt", Roles: []string{"client"}}, stats.NewRegistry(), func(o *Options) { o.Link = confined{o.Link} })
	c := s.echo.NewContext(httptest.NewRequest("GET", "/api/v1/events", nil), httptest.NewRecorder())
	_, atHome := s.atHome(c)
	for _, err := range []error{atHome, s.askNode(c, "other")} {
		if e := new(echo.HTTPError); !errors.As(err, &e) || e.Code != http.StatusForbidden {
			t.Error(err)
		}
	}
}

// FuzzQuestion: queries and bodies of the API, as another process passes them on.
func FuzzQuestion(f *testing.F) {
	f.Add("GET", "params?pattern=a.*", "")
	f.Add("GET", "events?limit=3", "")
	f.Add("PUT", "params", `{"path":"a.b","value":"1"}`)
	f.Add("PUT", "quota", `{"kind":"user","id":5}`)
	f.Add("POST", "locks/cancel", `{"resource":"[0x1:0x2:0x0]"}`)
	s := new(fabric).join(f, Self{Name: "n1", Home: true}, stats.NewRegistry(), nil)
	f.Fuzz(func(t *testing.T, method, path, body string) {
		q, err := pack(question{Method: method, URL: "/api/v1/" + path, Body: json.RawMessage(body)})
		if err != nil {
			q = []byte(body)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var r reply
		if b, err := s.Answer(ctx, q, true); err == nil && (unpack(b, &r) != nil || r.Status == http.StatusInternalServerError) {
			t.Errorf("status %d: %s", r.Status, r.Body)
		}
	})
}
