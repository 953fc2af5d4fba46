package dash

import (
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/health"
)

// stalledRequests returns those of this process's mounts that have waited for health.StallMs.
func stalledRequests(r *stats.Registry) (all []health.StalledRequest) {
	// The visitor returns no error and the pattern is valid.
	_ = r.Walk("{mdc,osc}.*.oldest_request", func(e stats.Entry) error {
		prefix := strings.TrimSuffix(e.Path, "oldest_request")
		stalled := requestIn(e.Text())
		if stalled.WaitedMs < health.StallMs {
			return nil
		}
		stalled.Limited = true
		if unlimited := requestIn(textAt(r, prefix+"oldest_unlimited_request")); unlimited.WaitedMs >= health.StallMs {
			stalled = unlimited
		}
		stalled.Target = lineOf(textAt(r, prefix+"import"), "target")
		all = append(all, stalled)
		return nil
	})
	if len(all) > health.MaxStalls { // Waits for limits must not crowd out a hang.
		if faults := slices.DeleteFunc(slices.Clone(all), health.StalledRequest.IsLimited); len(faults) > 0 {
			all = faults
		}
	}
	return all[:min(len(all), health.MaxStalls)]
}

// requestIn reads the text of the parameter oldest_request.
func requestIn(text string) health.StalledRequest {
	ms, _ := strconv.ParseInt(lineOf(text, "waited_ms"), 10, 64) // 0 if no request waits.
	return health.StalledRequest{Operation: lineOf(text, "operation"), WaitedMs: ms}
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
