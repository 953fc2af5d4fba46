package dash

import (
	"testing"
	"time"
)

func TestWaitingForALimitIsNoOperation(t *testing.T) {
	figures := func(waitedUs int64) []JobFigures {
		return []JobFigures{{Job: "dd.7", Ops: []JobOp{{Op: "write", Unit: "usecs", Samples: 3}, {Op: "limit_wait", Unit: "usecs", Samples: 2, Sum: waitedUs}}}}
	}
	first := &meters{at: time.Unix(100, 0), counts: map[string]float64{}}
	second := &meters{at: time.Unix(102, 0), counts: map[string]float64{}}
	jobsOf(figures(0), first, new(meters))
	job := jobsOf(figures(3_000_000), second, first)[0]
	if job.Ops != 3 || job.WaitedMs != 3000 || known(job.Waiting) != 1.5 {
		t.Errorf("%d operations, waited %d ms, %v waiting", job.Ops, job.WaitedMs, known(job.Waiting))
	}
}
