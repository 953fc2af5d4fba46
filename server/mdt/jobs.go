package mdt

import (
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/server/jobstats"
)

// The operations that are counted by job, under the field's names.
const (
	jobOpen jobstats.Op = iota
	jobClose
	jobMknod
	jobLink
	jobUnlink
	jobMkdir
	jobRmdir
	jobRename
	jobGetattr
	jobSetattr
	jobGetxattr
	jobSetxattr
	jobReaddir
	jobSync
	jobReadBytes
	jobWriteBytes
	jobLimitWait
)

// jobOps are their names, by number.
func jobOps() []jobstats.OpSpec {
	names := []string{"open", "close", "mknod", "link", "unlink", "mkdir", "rmdir", "rename", "getattr", "setattr", "getxattr", "setxattr", "readdir", "sync"}
	ops := make([]jobstats.OpSpec, len(names))
	for i, n := range names {
		ops[i] = jobstats.OpSpec{Name: n, Unit: stats.Microseconds}
	}
	return append(ops, jobstats.OpSpec{Name: "read_bytes", Unit: stats.Bytes}, jobstats.OpSpec{Name: "write_bytes", Unit: stats.Bytes},
		jobstats.OpSpec{Name: "limit_wait", Unit: stats.Microseconds})
}

// Jobs counts what this MDT does for each job.
func (h *Handler) Jobs() *jobstats.Table { return h.jobs }

// countJob counts a request for the job that its caller named.
func (q *request) countJob() {
	job := q.caller.GetJob()
	if op := q.c.Header.Op; op == wire.OpGetattr || op == wire.OpReadlink { // They need no permission, so they take no caller.
		job = q.req.getattr.Caller.GetJob()
	}
	if len(job) == 0 {
		return
	}
	op, ok := q.req.jobOp(q.c.Header.Op)
	if !ok {
		return
	}
	now := q.h.o.Clock()
	took := now.Sub(time.Unix(q.op.By.Now.Sec, int64(q.op.By.Now.Nsec)))
	q.h.jobs.Add(job, op, took.Microseconds(), now)
}

// countBytes counts bytes of data for a job.
func (h *Handler) countBytes(job []byte, op jobstats.Op, size int, now attr.Time) {
	if len(job) > 0 && size > 0 {
		h.jobs.Add(job, op, int64(size), time.Unix(now.Sec, int64(now.Nsec)))
	}
}

// jobOp is what a request counts as; false for what the field does not count.
func (q *requests) jobOp(op wire.Op) (jobstats.Op, bool) {
	switch op {
	case wire.OpLookup, wire.OpGetattr, wire.OpReadlink:
		return jobGetattr, true
	case wire.OpOpen:
		return jobOpen, true
	case wire.OpCreate:
		switch m := &q.create; {
		case m.Open:
			return jobOpen, true
		case m.Mode&attr.TypeMask == attr.TypeDir:
			return jobMkdir, true
		}
		return jobMknod, true
	case wire.OpLink:
		return jobLink, true
	case wire.OpUnlink:
		if q.unlink.Rmdir {
			return jobRmdir, true
		}
		return jobUnlink, true
	case wire.OpRename:
		return jobRename, true
	case wire.OpSetattr:
		return jobSetattr, true
	case wire.OpGetxattr, wire.OpListxattr:
		return jobGetxattr, true
	case wire.OpSetxattr, wire.OpRemovexattr:
		return jobSetxattr, true
	case wire.OpReaddir:
		return jobReaddir, true
	case wire.OpClose:
		return jobClose, true
	case wire.OpSync:
		return jobSync, true
	}
	return 0, false
}
