package fusefs

import (
	"maps"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/strakefs/strake/fs/client"
)

const (
	// readingJobsMax bounds the jobs whose reads are counted.
	readingJobsMax = 256
	// readingJobLife is how long a job's counts stay after its last read.
	readingJobLife = 10 * time.Minute
)

// jobReads counts what the mounts of a process have read for each job.
type jobReads struct {
	mu   sync.Mutex
	jobs map[string]*readingJob // guarded by mu
}

type readingJob struct {
	client.ReadUse
	last time.Time
}

// add counts a read. While the table is full, further jobs are not counted.
func (r *jobReads) add(job []byte, use client.ReadUse, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	j := r.jobs[string(job)]
	if j == nil {
		if len(r.jobs) >= readingJobsMax {
			return
		}
		if r.jobs == nil {
			r.jobs = map[string]*readingJob{}
		}
		j = new(readingJob)
		r.jobs[string(job)] = j
	}
	j.Used += use.Used
	j.Again += use.Again
	j.Around += use.Around
	j.last = now
}

// Reads tells what was read for each job that has read lately, and forgets the other jobs.
func (j *Jobs) Reads() map[string]client.ReadUse {
	r := &j.reads
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.jobs, func(_ string, job *readingJob) bool { return time.Since(job.last) > readingJobLife })
	all := make(map[string]client.ReadUse, len(r.jobs))
	for name, job := range r.jobs {
		all[name] = job.ReadUse
	}
	return all
}

// countRead counts the n bytes of a READ for the job that has opened the file. It comes before the reply, while the reader still waits.
func (f *FS) countRead(h *client.Handle, in *fuse.ReadIn, n int) {
	use := client.ReadUse{Used: uint64(n)}
	if in.ReadFlags&fuse.READ_LOCKOWNER == 0 {
		use = h.JudgeFill(in.Offset, uint64(n), func() client.FillKind { return f.fillKind(in.Pid) })
	}
	if job := h.Job(); len(job) > 0 && f.opts.Jobs != nil {
		f.opts.Jobs.reads.add(job, use, time.Now())
	}
}

// fillKind tells why a thread waits for pages: one that sleeps outside of any system call is in a page fault.
func (f *FS) fillKind(thread uint32) client.FillKind {
	call, known := f.callers.proc.CallOf(thread)
	switch {
	case !known || call.Running:
		return client.FillUnknown
	case call.Number < 0:
		return client.FillByFault
	}
	return client.FillByCall
}
