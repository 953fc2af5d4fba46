package dash

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/stats"
)

// maxStatsEntries is how many paths one answer of /api/v1/stats holds; past it a browser's
// table is of no use. The answer says so in "more".
const maxStatsEntries = 5000

// statsView is the JSON of /api/v1/stats.
type statsView struct {
	AtMs    int64      `json:"atMs"`
	Pattern string     `json:"pattern"`
	More    bool       `json:"more"` // there are paths past the limit
	Entries []statView `json:"entries"`
}

// statView is one path in the JSON of /api/v1/stats.
type statView struct {
	Path      string            `json:"path"`
	Kind      string            `json:"kind"`
	Help      string            `json:"help,omitempty"`
	Metric    string            `json:"metric,omitempty"`
	Labels    map[string]string `json:"labels,omitempty"`
	Value     *int64            `json:"value,omitempty"`
	Text      *string           `json:"text,omitempty"`
	Histogram *histogramView    `json:"histogram,omitempty"`
}

// histogramView is a distribution; buckets are [inclusive end in ns, count], empty ones
// left out. Ends are strings: the last ones are above what a JavaScript number holds.
type histogramView struct {
	Count   uint64      `json:"count"`
	SumNs   int64       `json:"sumNs"`
	MinNs   int64       `json:"minNs"`
	MaxNs   int64       `json:"maxNs"`
	P50Ns   int64       `json:"p50Ns"`
	P99Ns   int64       `json:"p99Ns"`
	Buckets [][2]string `json:"buckets"`
}

var errEnough = errors.New("enough")

func (s *Server) getStats(c echo.Context) error {
	answer := statsView{AtMs: time.Now().UnixMilli(), Pattern: c.QueryParam("pattern"), Entries: []statView{}}
	err := s.opts.Registry.Walk(answer.Pattern, func(e stats.Entry) error {
		if len(answer.Entries) == maxStatsEntries {
			answer.More = true
			return errEnough
		}
		answer.Entries = append(answer.Entries, statOf(&e))
		return nil
	})
	if errors.Is(err, stats.ErrPattern) {
		return echo.NewHTTPError(http.StatusBadRequest, err.Error())
	}
	if err != nil && !errors.Is(err, errEnough) {
		return err
	}
	return fresh(c, answer)
}

func statOf(e *stats.Entry) statView {
	v := statView{Path: e.Path, Kind: e.Kind.String(), Help: e.Help, Metric: e.Metric}
	if len(e.Labels) > 0 {
		v.Labels = make(map[string]string, len(e.Labels))
		for _, l := range e.Labels {
			v.Labels[l.Name] = l.Value
		}
	}
	if n, ok := e.Value(); ok {
		v.Value = &n
	} else if h, ok := e.Histogram(); ok {
		v.Histogram = histogramOf(&h)
	} else {
		v.Text = new(e.Text())
	}
	return v
}

func histogramOf(h *stats.HistogramSnapshot) *histogramView {
	v := &histogramView{Count: h.Count, SumNs: h.SumNs, MinNs: h.MinNs, MaxNs: h.MaxNs,
		P50Ns: int64(h.Quantile(0.5)), P99Ns: int64(h.Quantile(0.99)), Buckets: [][2]string{}}
	for i, n := range h.Buckets {
		if n > 0 {
			v.Buckets = append(v.Buckets, [2]string{strconv.FormatUint(stats.BucketEndNs(i), 10), strconv.FormatUint(n, 10)})
		}
	}
	return v
}
