package dash

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/labstack/echo/v4"
	"github.com/strakefs/strake/ui/internal/jsontext"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/health"
)

// fresh sends JSON that must not be cached.
func fresh(c echo.Context, v any) error {
	c.Response().Header().Set("Cache-Control", "no-store")
	return c.JSON(http.StatusOK, v)
}

// hear asks the MGS for what is new of the others.
func (s *Server) hear(c echo.Context) {
	s.feed.cluster.gather(c.Request().Context(), s.opts.Interval/2, true)
	s.feed.askLeaderAboutOutage(c.Request().Context())
}

// view answers with all, or when one process is named with its own.
func view[T any](s *Server, c echo.Context, all, own func(time.Time) T) error {
	if done, err := s.elsewhere(c); done {
		return err
	}
	if c.QueryParam("node") != "" {
		return fresh(c, own(time.Now()))
	}
	s.hear(c)
	return fresh(c, all(time.Now()))
}

func (s *Server) getOverview(c echo.Context) error {
	s.feed.poller.refresh(c.Request().Context())
	s.hear(c)
	return fresh(c, s.feed.overview(time.Now()))
}

func (s *Server) getHost(c echo.Context) error {
	if done, err := s.elsewhere(c); done {
		return err
	}
	return fresh(c, struct {
		hostView
		History past `json:"history"`
	}{readHost(s.opts.Registry, time.Now()), s.feed.past()})
}

func (s *Server) getLocks(c echo.Context) error { return view(s, c, s.feed.allLocks, s.feed.locks) }

func (s *Server) getTables(c echo.Context) error {
	return view(s, c, s.feed.allTables, func(now time.Time) tablesView { return readTables(s.opts.Registry, now, true) })
}

func (s *Server) getRecovery(c echo.Context) error {
	return view(s, c, s.feed.allRecovery, func(now time.Time) recoveryView { return s.feed.recoveries.view(s.opts.Registry, now) })
}

func (s *Server) getTargets(c echo.Context) error {
	s.feed.poller.refresh(c.Request().Context())
	s.hear(c)
	return fresh(c, s.feed.allTargets(time.Now()))
}

func (s *Server) getClients(c echo.Context) error {
	s.hear(c)
	return fresh(c, s.feed.allClients(time.Now(), maxClients))
}

func (s *Server) getJobs(c echo.Context) error {
	s.hear(c)
	return fresh(c, s.feed.allJobs(time.Now()))
}

func (s *Server) getQuota(c echo.Context) error {
	if s.opts.Quota == nil || s.follows() {
		if done, err := s.atHome(c); done {
			return err
		}
	}
	s.feed.quotas.refresh(c.Request().Context())
	s.hear(c)
	v := s.feed.allQuota(time.Now())
	s.largest.refresh(c.Request().Context())
	largest := s.largest.view(s.opts.Registry, time.Now())
	v.Largest, v.LargestProblem = largest.IDs, largest.Problem
	slices.SortStableFunc(v.Largest, func(a, b health.QuotaOwner) int { return cmp.Compare(b.Space.Used, a.Space.Used) })
	if s.opts.Grace != nil {
		var err error
		if v.Grace, err = s.opts.Grace(c.Request().Context()); err != nil {
			return refusal(err)
		}
	}
	return fresh(c, v)
}

// getResource answers with all that is known of a resource.
func (s *Server) getResource(c echo.Context) error {
	if done, err := s.elsewhere(c); done {
		return err
	}
	namespace, name := c.QueryParam("namespace"), c.QueryParam("resource")
	for _, r := range s.feed.resources() {
		if r.Namespace == namespace && r.Resource == name {
			r.Node = s.feed.ownName()
			return fresh(c, r)
		}
	}
	return echo.NewHTTPError(http.StatusNotFound, "nobody waits for that resource now")
}

func (s *Server) getHealth(c echo.Context) error {
	s.feed.poller.refresh(c.Request().Context())
	s.hear(c)
	s.feed.quotas.refresh(c.Request().Context())
	return fresh(c, s.feed.health(time.Now()))
}

// register enters what lctl shows of the health: health_check is Lustre's, health answers with the JSON of /api/v1/health.
func (s *Server) register() {
	r := s.opts.Registry
	r.Text("health_check", "healthy, or NOT HEALTHY: whether this process knows of something that keeps work from being done.", func() string {
		if now := time.Now(); s.feed.critical(now) || s.feed.groupCritical(now) {
			return "NOT HEALTHY"
		}
		return "healthy"
	})
	r.TextFigures("health_findings", "The findings of health by kind and severity, on the process that serves the MDT.",
		s.verdicts.findings.text, s.verdicts.findings.figures, stats.Metric("strake_health"))
	r.Command("processes", "Set to anything it answers with version and clock of each process of the file system, as JSON.", s.processes)
	r.Command("health", "Set to anything it answers with the findings of the file system, as JSON.", func(string) (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), 2*viewTimeout)
		defer cancel()
		s.feed.poller.refresh(ctx)
		s.feed.cluster.gather(ctx, s.opts.Interval/2, true)
		s.feed.quotas.refresh(ctx)
		s.feed.askLeaderAboutOutage(ctx)
		b, err := json.Marshal(jsontext.Exact(s.feed.health(time.Now())))
		return string(b), err
	})
}
