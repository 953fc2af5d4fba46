package dash

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/ui/history"
)

// Times of the history, which the process of the MGS keeps.
const (
	historyEvery = 10 * time.Second
	historySave  = 5 * time.Minute
	// historyQuota is how often what ids use is written down at least, of historyIDs at most.
	historyQuota = 5 * time.Minute
	historyIDs   = 64
	// historyHours is what is shown when nothing else is asked for.
	historyHours = 24
	// forecastLeast is how much of the past a forecast needs.
	forecastLeast = time.Hour
)

// ofCluster names the figures of the whole file system.
const ofCluster = "cluster"

// historyView is the JSON of /api/v1/history: figures of the last days as columns.
type historyView struct {
	AtMs int64       `json:"atMs"`
	Of   string      `json:"of"` // "cluster", a target's name, or an id like "usr:1000"
	Keys []string    `json:"keys"`
	T    []int64     `json:"t"` // Unix milliseconds, ascending, further apart the older they are
	V    []rawColumn `json:"v"` // one column per key, null where not measured
}

// keepHistory keeps the figures and the events of all in a process with an MDT, until ctx ends. Followers keep them too,
// so that they outlive a failover.
func (s *Server) keepHistory(ctx context.Context) {
	t := time.NewTicker(historyEvery)
	defer t.Stop()
	saved, counted := time.Now(), time.Time{}
	var seen comings
	logged := s.logChanges(0)
	for {
		select {
		case <-ctx.Done():
			s.logChanges(logged)
			s.remember()
			s.saveHistory()
			return
		case <-s.changed:
			logged = s.logChanges(logged)
			s.remember()
		case now := <-t.C:
			self, ok := s.opts.Self()
			keeps := self.Home || self.follows() && self.Group.Serving
			if !self.Home {
				seen = comings{} // Only the leader makes events of what comes and goes.
				s.verdicts.findings.last.Store(nil)
			}
			if !ok || !keeps && s.listener == nil || !s.opts.Registry.Collecting() {
				continue
			}
			s.feed.poller.refresh(ctx) // also for health_check, which /metrics has
			if !keeps {
				// health_check needs the MDT's report on copies then. Clients are too many to gather all reports.
				if !s.feed.poller.critical(now) {
					continue
				}
				if self.Group != nil || slices.Contains(self.Roles, "oss") {
					s.feed.cluster.gather(ctx, historyEvery/2, false)
				} else {
					s.feed.cluster.fetchLeaderHealth(ctx)
				}
				continue
			}
			s.feed.cluster.gather(ctx, historyEvery/2, false)
			s.takeDown(now, &seen)
			if s.opts.Quota != nil && now.Sub(counted) >= historyQuota {
				counted = now
				s.feed.quotas.refresh(ctx)
			}
			s.takeDownQuota(now)
			if self.Home {
				s.verdicts.findings.count(new(s.feed.health(time.Now())))
			}
			if now.Sub(saved) >= historySave {
				saved = now
				s.saveHistory()
			}
		}
	}
}

func (s *Server) saveHistory() {
	if s.opts.HistoryPath == "" || s.offline(s.opts.HistoryPath) || len(s.history.Of()) == 0 {
		return
	}
	if err := s.files.Write(s.opts.HistoryPath, func() error { return s.history.Save(s.opts.HistoryPath) }); err != nil {
		s.opts.Log.Warn("figures of the last days not kept", "err", err)
	}
}

// takeDown adds the figures of now.
func (s *Server) takeDown(now time.Time, seen *comings) {
	all, o := s.feed.everybody(now), s.feed.overview(now)
	seen.look(s.opts.Registry, &o, all, now)
	s.remember()
	cluster := map[string]float64{}
	for _, n := range all {
		if n.origin(now).Stale {
			continue
		}
		for key, v := range n.Series {
			cluster[key] += v
		}
	}
	delete(cluster, seriesKeys[serClients]) // each server counts them
	if o.Traffic != nil {
		cluster["clients"], cluster["waiting"] = float64(o.Traffic.Clients), float64(o.Traffic.Waiting)
	}
	if o.Space != nil {
		cluster["totalBytes"], cluster["usedBytes"] = float64(o.Space.TotalBytes), float64(o.Space.TotalBytes-o.Space.FreeBytes)
	}
	if o.Files != nil {
		cluster["usedInodes"] = float64(o.Files.Total - o.Files.Free)
	}
	s.history.Add(now, ofCluster, cluster)
	for _, t := range s.feed.allTargets(now).Targets {
		if t.Stale {
			continue
		}
		figures := map[string]float64{}
		for key, v := range map[string]*float64{"read": t.ReadPerSec, "write": t.WritePerSec, "ops": t.OpsPerSec} {
			if v != nil {
				figures[key] = *v
			}
		}
		if t.Space != nil {
			figures["usedBytes"] = float64(t.Space.TotalBytes - t.Space.FreeBytes)
		}
		s.history.Add(now, t.Name, figures)
	}
}

// takeDownQuota adds what ids with limits use, if that was read since the last time.
func (s *Server) takeDownQuota(now time.Time) {
	v := s.feed.quotas.view(s.opts.Registry, now)
	if now.Sub(time.UnixMilli(v.TakenMs)) > historyEvery {
		return
	}
	ids := v.IDs
	for _, id := range ids[:min(len(ids), historyIDs)] {
		s.history.Add(now, id.Kind+":"+strconv.FormatUint(uint64(id.ID), 10),
			map[string]float64{"usedBytes": float64(id.Space.Used), "usedInodes": float64(id.Inodes.Used)})
	}
}

func (s *Server) getHistory(c echo.Context) error {
	if !s.leaderless() {
		if done, err := s.atHome(c); done {
			return err
		}
	}
	hours := float64(historyHours)
	if text := c.QueryParam("hours"); text != "" {
		var err error
		if hours, err = strconv.ParseFloat(text, 64); err != nil || !(hours > 0 && hours <= 24*365) {
			return echo.NewHTTPError(http.StatusBadRequest, "hours is a number above 0")
		}
	}
	now := time.Now()
	v := historyView{AtMs: now.UnixMilli(), Of: cmp.Or(c.QueryParam("of"), ofCluster), Keys: []string{}, T: []int64{}, V: []rawColumn{}}
	var keys []string
	if text := c.QueryParam("keys"); text != "" {
		keys = strings.Split(text, ",")
	}
	at, columns := s.history.Read(v.Of, keys, now.Add(-time.Duration(hours*float64(time.Hour))))
	v.T = append(v.T, at...)
	for _, col := range columns {
		v.Keys, v.V = append(v.Keys, col.Key), append(v.V, rawColumn(col.Values))
	}
	return fresh(c, v)
}

// forecast is when the space is used up if it goes on as in the history; nil while that says nothing.
func forecast(h *history.History, s *health.Space, now time.Time) *forecastView {
	if s == nil {
		return nil
	}
	at, columns := h.Read(ofCluster, []string{"usedBytes"}, now.Add(-7*24*time.Hour))
	if len(columns) == 0 {
		return nil
	}
	used := columns[0].Values
	first := slices.IndexFunc(used, func(v float64) bool { return !math.IsNaN(v) })
	if first < 0 {
		return nil
	}
	passed := now.Sub(time.UnixMilli(at[first]))
	if passed < forecastLeast {
		return nil
	}
	perDay := (float64(s.TotalBytes-s.FreeBytes) - used[first]) / passed.Hours() * 24
	f := &forecastView{BytesPerDay: math.Round(perDay)}
	if perDay >= 1 {
		if days := float64(s.AvailBytes) / perDay; days < 3650 {
			f.FullAtMs = now.Add(time.Duration(days * 24 * float64(time.Hour))).UnixMilli()
		}
	}
	return f
}
