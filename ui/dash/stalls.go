package dash

import (
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/health"
)

// stalledRequests returns those of this process's mounts that have waited for health.StallMs.
func stalledRequests(r *stats.Registry) (all []health.StalledRequest) {
	// The visitor returns no error and the pattern is valid.
	_ = r.Walk("{mdc,osc}.*.oldest_request", func(e stats.Entry) error {
		text := e.Text()
		ms, _ := strconv.ParseInt(lineOf(text, "waited_ms"), 10, 64) // 0 if no request waits.
		if ms >= health.StallMs && len(all) < health.MaxStalls {
			target := lineOf(textAt(r, strings.TrimSuffix(e.Path, "oldest_request")+"import"), "target")
			all = append(all, health.StalledRequest{Target: target, Operation: lineOf(text, "operation"), WaitedMs: ms})
		}
		return nil
	})
	return all
}

// backlogsIn returns the rate limits that hold requests back at this process's targets.
func backlogsIn(r *stats.Registry) (all []health.Backlog) {
	// The visitor returns no error and the pattern is valid.
	_ = r.Walk("{mdt,obdfilter}.*.limit_backlog", func(e stats.Entry) error {
		_, target, _ := elementsOf(e.Path)
		for line := range strings.Lines(e.Text()) {
			limit, text, _ := strings.Cut(strings.TrimSpace(line), ": ")
			ms, _ := strconv.ParseInt(text, 10, 64)
			all = append(all, health.Backlog{Target: target, Limit: limit, Ms: ms})
		}
		return nil
	})
	return all
}
