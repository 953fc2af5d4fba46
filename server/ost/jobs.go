package ost

import (
	"time"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/jobstats"
)

// The operations that are counted by job, under the field's names.
const (
	jobReadBytes jobstats.Op = iota
	jobWriteBytes
	jobRead
	jobWrite
	jobPunch
	jobSync
	jobLimitWait
)

func jobOps() []jobstats.OpSpec {
	return []jobstats.OpSpec{{Name: "read_bytes", Unit: stats.Bytes}, {Name: "write_bytes", Unit: stats.Bytes}, {Name: "read", Unit: stats.Microseconds},
		{Name: "write", Unit: stats.Microseconds}, {Name: "punch", Unit: stats.Microseconds}, {Name: "sync", Unit: stats.Microseconds},
		{Name: "limit_wait", Unit: stats.Microseconds}}
}

// Jobs counts what this OST does for each job.
func (o *OST) Jobs() *jobstats.Table { return o.jobs }

// countJob counts an operation on the worker's object for the job that the request named there.
func (o *OST) countJob(e *env.Env, op jobstats.Op, start time.Time) {
	if job := scratchOf(e).object.Job; len(job) > 0 {
		now := time.Now()
		o.jobs.Add(job, op, now.Sub(start).Microseconds(), now)
	}
}

// countBytes counts what was read or written, and how long that took.
func (o *OST) countBytes(e *env.Env, bytes, times jobstats.Op, n int, start time.Time) {
	if job := scratchOf(e).object.Job; len(job) > 0 {
		now := time.Now()
		o.jobs.Add(job, bytes, int64(n), now)
		o.jobs.Add(job, times, now.Sub(start).Microseconds(), now)
	}
}
