package dash

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/labstack/echo/v4"
	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/health"
)

// Verdicts passes the leader's health on: to alerts, to Prometheus, and to clients that do not see other nodes.
type Verdicts struct {
	feed     *feed
	findings findingMetrics

	turn   *semaphore.Weighted // of weight 1
	public []byte              // the last result of Public; guarded by turn
	madeAt time.Time           // guarded by turn
}

// Verdicts returns those of the dashboard.
func (s *Server) Verdicts() *Verdicts { return &s.verdicts }

// Health checks the file system with what the processes report anyway. It blocks for six seconds at most, or until ctx ends.
func (v *Verdicts) Health(ctx context.Context) health.Report {
	v.feed.poller.refresh(ctx)
	v.feed.cluster.gather(ctx, v.feed.interval/2, false)
	return v.feed.health(time.Now())
}

// Public returns the health that any node may know, for the MGS to pass on. However many ask, it is checked twice an interval at most.
func (v *Verdicts) Public(ctx context.Context) (_ []byte, err error) {
	if err := v.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer v.turn.Release(1)
	if !v.feed.self().Home {
		return nil, status.Errorf(status.Again, "the MDT is not in service yet")
	}
	if time.Since(v.madeAt) > v.feed.interval/2 {
		if v.public, err = pack(v.Health(ctx).Public()); err != nil {
			return nil, err
		}
		v.madeAt = time.Now()
	}
	return v.public, nil
}

// counted serves /metrics. A new leader first counts its findings, which keepHistory renews.
func (v *Verdicts) counted(metrics http.Handler) echo.HandlerFunc {
	return func(c echo.Context) error {
		if v.findings.last.Load() == nil && v.feed.self().Home {
			v.findings.count(new(v.Health(c.Request().Context())))
		}
		metrics.ServeHTTP(c.Response(), c.Request())
		return nil
	}
}

// leaderHealth is the leader's health report as a client has got it.
type leaderHealth struct {
	health.Report
	fetchedAt time.Time
}

// fetchLeaderHealth gets the leader's health report. An MGS of release 0.2.0 has none.
func (c *cluster) fetchLeaderHealth(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	v := &leaderHealth{fetchedAt: time.Now()}
	if packed, err := c.link.Ask(ctx, "", nil); err != nil || unpack(packed, &v.Report) != nil {
		v = nil
	}
	c.leaderHealth.Store(v)
}

// knowsMoreOutages reports whether the leader has lost OSTs since its report on copies. Otherwise that report is better: it names files.
func (v *leaderHealth) knowsMoreOutages(reported *health.Copies) bool {
	outages := func(c *health.Copies) int { return len(c.Status.Away) + len(c.Unneeded) }
	return v.Redundancy != nil && reported != nil && outages(&v.Redundancy.Copies) > outages(reported)
}

// askLeaderAboutOutage follows a gather. The leader's last report may be from before a target went down, and that target would then
// seem to have files without other copies.
func (f *feed) askLeaderAboutOutage(ctx context.Context) {
	now := time.Now()
	if f.cluster.link == nil || f.self().Home || !f.poller.critical(now) {
		return
	}
	if v := f.cluster.leaderHealth.Load(); v != nil && now.Sub(v.fetchedAt) < f.interval/2 {
		return
	}
	if _, problem := f.cluster.heard("", nil, now); problem == nil {
		f.cluster.fetchLeaderHealth(ctx)
	}
}

// currentLeaderHealth is nil unless fetchLeaderHealth has succeeded lately.
func (c *cluster) currentLeaderHealth(now time.Time) *health.Report {
	if v := c.leaderHealth.Load(); v != nil && now.Sub(v.fetchedAt) < historyEvery+viewTimeout {
		return &v.Report
	}
	return nil
}

// isDenial reports whether the MGS has refused a look at other nodes, by the certificate or by a nodemap.
func isDenial(err error) bool {
	return status.Of(err) == status.Perm || status.Of(err) == status.Access
}

// denied reports whether the last gather has met such a refusal.
func (c *cluster) denied() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return isDenial(c.problem)
}

// findingMetrics are the metrics strake_health_*. They are counted beforehand, since a check of health reads the registry itself.
type findingMetrics struct {
	last atomic.Pointer[[]stats.Figure] // nil in every process but the leader
}

// count replaces the metrics. Findings that maintenance holds are left out.
func (f *findingMetrics) count(r *health.Report) {
	type class struct {
		kind     admin.FindingKind
		severity admin.Severity
	}
	counts := map[class]float64{}
	for _, found := range r.Health.Findings {
		for _, one := range append([]admin.Finding{found}, found.Effects...) {
			if !found.Held || one.UnknownSinceMs != 0 {
				counts[class{one.Kind, one.Severity}]++
			}
		}
	}
	figures := []stats.Figure{{Name: "maintenance", Value: counts[class{admin.KindMaintenance, admin.Hint}]}}
	for _, kind := range admin.FindingKinds() {
		for i, severity := range []admin.Severity{admin.Hint, admin.Warning, admin.Critical} {
			labels := []stats.Label{{Name: "kind", Value: string(kind)}, {Name: "severity", Value: [...]string{"hint", "warning", "critical"}[i]}}
			figures = append(figures, stats.Figure{Name: "findings", Labels: labels, Value: counts[class{kind, severity}]})
		}
	}
	f.last.Store(&figures)
}

func (f *findingMetrics) figures() []stats.Figure {
	if last := f.last.Load(); last != nil {
		return *last
	}
	return nil
}

// text has the metrics that are not 0.
func (f *findingMetrics) text() string {
	var lines []string
	for _, one := range f.figures() {
		for _, l := range one.Labels {
			one.Name += "." + l.Value
		}
		if one.Value != 0 {
			lines = append(lines, one.Name+": "+strconv.FormatFloat(one.Value, 'f', -1, 64))
		}
	}
	return strings.Join(lines, "\n")
}
