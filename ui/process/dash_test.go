package process_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
)

// withDash is a pair whose processes have dashboards.
func withDash(t *testing.T) *pair {
	p := newPair(t)
	p.mdsC.HTTP, p.ossC.HTTP = "127.0.0.1:0", "127.0.0.1:0"
	p.start()
	t.Cleanup(func() {
		if p.oss != nil {
			closed(t, p.oss)
		}
		closed(t, p.mds)
	})
	return p
}

// page gets a path of a dashboard.
func page(t *testing.T, base, path string, into any) string {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	req, err := http.NewRequestWithContext(t.Context(), "GET", strings.TrimSuffix(base, "/")+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != 200 {
		t.Fatalf("%s: %d %v %s", path, resp.StatusCode, err, b)
	}
	if into != nil {
		if err := json.Unmarshal(b, into); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	return string(b)
}

// TestDashboardOfEveryProcess: the OSS's dashboard shows the MDT with its store, and what the MGS's process keeps; the MDS's shows the OST. When the OSS
// is gone the MDS's says so within 5 s.
func TestDashboardOfEveryProcess(t *testing.T) {
	p := withDash(t)
	type targets struct {
		Targets []struct {
			Name, Node, State string
			Stale             bool
			Store             *struct{ Commits int64 }
		}
	}
	for name, base := range map[string]string{"mds": p.mds.Dashboard(), "oss": p.oss.Dashboard()} {
		var v targets
		eventually(t, name+"'s dashboard shows both targets", func() bool {
			v = targets{}
			page(t, base, "/api/v1/targets", &v)
			return len(v.Targets) == 2 && v.Targets[0].Store != nil && v.Targets[1].Store != nil && v.Targets[0].Node != "" && v.Targets[0].Node != v.Targets[1].Node
		})
		for _, path := range []string{"/api/v1/quota", "/api/v1/history", "/api/v1/events", "/api/v1/health", "/api/v1/jobs"} {
			page(t, base, path, nil)
		}
		var params struct {
			Params []struct{ Path, Value, Node string }
		}
		node := v.Targets[0].Node
		page(t, base, "/api/v1/params?pattern=mdt.*.num_exports&node="+url.QueryEscape(node), &params)
		if len(params.Params) != 1 || params.Params[0].Node != node {
			t.Errorf("%s's dashboard asks %s: %+v", name, node, params)
		}
	}
	closed(t, p.oss)
	p.oss = nil
	began := time.Now()
	eventually(t, "the overview says that the OST is gone", func() bool {
		var o struct{ Health struct{ Tone string } }
		page(t, p.mds.Dashboard(), "/api/v1/overview", &o)
		return o.Health.Tone == "bad"
	})
	if took := time.Since(began); took > 5*time.Second && !testing.Short() {
		t.Errorf("the overview turned after %v, want 5 s", took)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within 30 s: %s", what)
		}
	}
}

// sample is one line of /metrics.
var sampleRE = regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{(?:[a-zA-Z_][a-zA-Z0-9_]*="(?:[^"\\\n]|\\["\\n])*",?)*\})? (\S+)$`)

// scrape reads /metrics and holds it against the format: HELP and TYPE for each family before its samples, every series once.
func scrape(t *testing.T, base string) (values map[string]float64, types map[string]string) {
	t.Helper()
	values, types = map[string]float64{}, map[string]string{}
	helped := map[string]bool{}
	for line := range strings.Lines(page(t, base, "/metrics", nil)) {
		line = strings.TrimSuffix(line, "\n")
		if words := strings.SplitN(line, " ", 4); words[0] == "#" {
			switch {
			case len(words) < 4 || words[3] == "":
				t.Errorf("empty: %q", line)
			case words[1] == "HELP":
				helped[words[2]] = true
			case words[1] == "TYPE" && types[words[2]] == "":
				types[words[2]] = words[3]
			default:
				t.Errorf("unexpected: %q", line)
			}
			continue
		}
		m := sampleRE.FindStringSubmatch(line)
		if m == nil {
			t.Errorf("no sample: %q", line)
			continue
		}
		family := m[1]
		for _, end := range []string{"_bucket", "_sum", "_count"} {
			if base, ok := strings.CutSuffix(family, end); ok && types[base] == "histogram" {
				family = base
			}
		}
		v, err := strconv.ParseFloat(m[3], 64)
		if _, twice := values[m[1]+m[2]]; twice || err != nil || !helped[family] || types[family] == "" {
			t.Errorf("twice %v, %v, help %v, type %q: %q", twice, err, helped[family], types[family], line)
		}
		if types[family] == "counter" && !strings.HasSuffix(family, "_total") {
			t.Errorf("a counter that does not end in _total: %s", family)
		}
		values[m[1]+m[2]] = v
	}
	return values, types
}

// TestMetrics checks what promtool checks, that no counter goes down, and that the board and the alerts ask for what is there.
func TestMetrics(t *testing.T) {
	p := withDash(t)
	all := map[string]bool{}
	for _, base := range []string{p.mds.Dashboard(), p.oss.Dashboard()} {
		problems, err := promlint.New(strings.NewReader(page(t, base, "/metrics", nil))).Lint()
		// The names of Lustre's exporters are not ours to choose.
		problems = slices.DeleteFunc(problems, func(p promlint.Problem) bool { return strings.HasPrefix(p.Metric, "lustre_") })
		if err != nil || len(problems) > 0 {
			t.Errorf("promtool would say: %v (%v)", problems, err)
		}
		before, _ := scrape(t, base)
		after, types := scrape(t, base)
		for name, v := range after {
			family, _, _ := strings.Cut(name, "{")
			all[family] = true
			if was, ok := before[name]; ok && (types[family] == "counter" || strings.HasSuffix(family, "_count") || strings.HasSuffix(family, "_bucket")) && v < was {
				t.Errorf("%s went from %v to %v", name, was, v)
			}
		}
	}
	word := regexp.MustCompile(`\b(?:lustre|strake)_[a-z0-9_]+`)
	for _, file := range []string{"grafana.json", "alerts.yaml"} {
		b, err := os.ReadFile("../../assets/monitoring/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range word.FindAllString(string(b), -1) {
			if !all[name] && !strings.HasPrefix(name, "lustre_job_") { // there is no job in this test
				t.Errorf("%s asks for %s, which nobody has", file, name)
			}
		}
	}
	for _, name := range []string{"lustre_lock_count_total", "lustre_lock_timeout_total", "lustre_lock_contended_total", "lustre_lock_granted", "lustre_lock_grant_rate",
		"lustre_connected_clients", "lustre_exports_total", "lustre_exports_dirty_total", "lustre_exports_granted_total", "lustre_capacity_kilobytes", "lustre_free_kilobytes",
		"lustre_available_kilobytes", "lustre_inodes_free", "lustre_inodes_maximum", "lustre_read_bytes_total", "lustre_write_bytes_total", "lustre_read_samples_total",
		"lustre_write_samples_total", "lustre_stats_total", "lustre_health_healthy", "lustre_targets_healthy", "strake_hash_entries", "strake_lock_wait_seconds_count", "strake_txg_commits_total",
		"strake_commit_on_share_forced_total", "strake_store_free_pages", "strake_recovery_active", "strake_cache_hits_total",
		"lustre_exports_pending_total", "lustre_lock_contention_seconds_total"} {
		if !all[name] {
			t.Errorf("%s is not there", name)
		}
	}
}

// TestThreeAgree holds every figure that lctl prints against /metrics and the dashboard. What changes meanwhile lies between a reading before and one after.
func TestThreeAgree(t *testing.T) {
	p := withDash(t)
	base := p.mds.Dashboard()
	type stat struct {
		Path, Metric string
		Labels       map[string]string
		Value        *float64
	}
	read := func() map[string]stat {
		var v struct{ Entries []stat }
		page(t, base, "/api/v1/stats", &v)
		all := map[string]stat{}
		for _, e := range v.Entries {
			if e.Value != nil {
				all[e.Path] = e
			}
		}
		return all
	}
	before := read()
	metrics, _ := scrape(t, base)
	printed := map[string][]float64{} // by one process or by both
	for line := range strings.Lines(p.must("get_param", "**")) {
		name, value, ok := strings.Cut(strings.TrimSpace(line), "=")
		if n, err := strconv.ParseFloat(value, 64); ok && err == nil {
			printed[name] = append(printed[name], n)
		}
	}
	after := read()
	compared := 0
	for path, b := range before {
		a, ok := after[path]
		if !ok || strings.HasPrefix(path, "process.") || strings.HasPrefix(path, "host.") {
			continue // goes up and down all the time
		}
		if strings.Contains(path, "MDT0000.kbytes") || strings.Contains(path, "MDT0000.files") {
			continue // so does the disk that all tests share
		}
		if strings.HasSuffix(path, ".rpcs_in_flight") {
			continue // A request in the background can begin and end between the two readings.
		}
		if strings.HasSuffix(path, ".txgs_alive") || strings.HasSuffix(path, ".overlay_bytes") {
			continue // So can a transaction.
		}
		low, high := min(*a.Value, *b.Value), max(*a.Value, *b.Value)
		if !slices.ContainsFunc(printed[path], func(v float64) bool { return v >= low && v <= high }) {
			t.Errorf("%s: lctl %v, dashboard %v to %v", path, printed[path], low, high)
		}
		if b.Metric == "" {
			continue
		}
		var labels []string
		for name, value := range b.Labels {
			labels = append(labels, name+"="+strconv.Quote(value))
		}
		slices.Sort(labels)
		name := b.Metric
		if len(labels) > 0 {
			name += "{" + strings.Join(labels, ",") + "}"
		}
		if strings.HasSuffix(path, "_ns") {
			low, high = low/1e9, high/1e9
		}
		if m, ok := metrics[name]; !ok || m < low || m > high {
			t.Errorf("%s: /metrics %v (%v), dashboard %v to %v", name, m, ok, low, high)
		}
		compared++
	}
	if compared < 150 {
		t.Errorf("only %d figures were compared", compared)
	}
	if text := p.must("get_param", "-n", "health_check"); text != "healthy\n" {
		t.Errorf("health_check: %q", text)
	}
	if out, err := p.lctl("health", "--json"); err != nil || !strings.Contains(out, `"fsname":"strake"`) {
		t.Errorf("lctl health: %v %s", err, out)
	}
}

// A change that needs other nodes is refused whole by an OSS's dashboard; it is not made on that OSS alone.
func TestOSSChangesNothingByHalves(t *testing.T) {
	p := withDash(t)
	base := p.oss.Dashboard()
	eventually(t, "the OSS has heard of the MDS", func() bool { return strings.Contains(page(t, base, "/api/v1/overview", nil), `"mgs"`) })
	token, err := os.ReadFile(p.ossC.Targets[0].Dir + "/admin.token")
	if err != nil {
		t.Fatal(err)
	}
	req, _ := http.NewRequestWithContext(t.Context(), "PUT", base+"api/v1/params", strings.NewReader(`{"path":"*.*.job_cleanup_interval","value":"777"}`))
	req.Header = http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + strings.TrimSpace(string(token))}}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if now := p.must("get_param", "*.*.job_cleanup_interval"); resp.StatusCode != 403 || strings.Contains(now, "=777") {
		t.Errorf("status %d, and now %s", resp.StatusCode, now)
	}
}
