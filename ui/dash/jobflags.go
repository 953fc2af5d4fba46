package dash

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/base/phrase"
)

// This file flags the jobs whose requests or bytes far exceed what they read.

// JobReads divides the bytes that the mounts of one process have read for a job.
type JobReads struct {
	Job string `json:"job"`
	// Used were asked for by the job. Again were fetched for an open file that had been read whole. Around lie around scattered page faults.
	Used   int64 `json:"used"`
	Again  int64 `json:"again,omitempty"`
	Around int64 `json:"around,omitempty"`
}

const (
	// reportJobReads bounds the JobReads in one process's report, and jobFindingsMax the findings of the page.
	reportJobReads = 16
	jobFindingsMax = 10
	// A job is flagged for its bytes from so many needless ones on, if those are so many times the used ones.
	needlessBytesFrom, needlessTimes = 32 << 20, 3
	// A job that reads is flagged for its requests from so many on, if each moves fewer bytes, and each open leads to more requests than this.
	requestsFrom, bytesPerRequest, requestsPerOpen = 10_000, 8 << 10, 16
)

// largestReads returns those of a process's jobs that have read most.
func largestReads(all []JobReads) []JobReads {
	slices.SortFunc(all, func(a, b JobReads) int {
		return cmp.Or(cmp.Compare(b.Used+b.Again+b.Around, a.Used+a.Again+a.Around), cmp.Compare(a.Job, b.Job))
	})
	all = firstOf(all, reportJobReads)
	for i := range all {
		all[i].Job = printable(all[i].Job)
	}
	return all
}

// addReads adds a process's counts to a job. A client's report is not trusted to keep sums finite.
func (j *jobView) addReads(r *JobReads) {
	const most = 1 << 50
	j.UsedBytes += min(max(r.Used, 0), most)
	j.AgainBytes += min(max(r.Again, 0), most)
	j.AroundBytes += min(max(r.Around, 0), most)
}

func (j *jobView) opens() int64 {
	for _, o := range j.Operations {
		if o.Op == "open" {
			return o.Samples
		}
	}
	return 0
}

// jobFlag is what a job wastes: in a few words, in a sentence without the job's name, and what to do about it.
type jobFlag struct{ short, title, remedy string }

// flagOf returns the zero value for a job that wastes little.
func flagOf(j *jobView) jobFlag {
	isNeedless := func(bytes int64) bool { return bytes >= needlessBytesFrom && bytes >= needlessTimes*j.UsedBytes }
	moved := max(j.ReadBytes, j.UsedBytes) + j.WriteBytes
	asksOften := j.Ops >= requestsFrom && moved < j.Ops*bytesPerRequest && j.Ops > requestsPerOpen*j.opens()
	switch {
	case j.Other:
	case isNeedless(j.AroundBytes):
		return jobFlag{
			short:  "scattered page faults",
			title:  fmt.Sprintf("has fetched %s around page faults that needed %s.", phrase.Bytes(j.AroundBytes), phrase.Bytes(j.UsedBytes)),
			remedy: "Unless the job reads the rest later, let it call madvise(MADV_RANDOM), or mount with a smaller max_read_ahead_kb.",
		}
	case isNeedless(j.AgainBytes):
		return jobFlag{
			short:  "fetches data again",
			title:  fmt.Sprintf("has fetched %s again, of %s that it reads.", phrase.Bytes(j.AgainBytes), phrase.Bytes(j.UsedBytes)),
			remedy: "The data does not fit into the host's memory, or other hosts write or map it for writing. lfs why on the job's host tells which.",
		}
	case asksOften && max(j.ReadBytes, j.UsedBytes) > j.WriteBytes:
		return jobFlag{
			short:  "many requests",
			title:  fmt.Sprintf("has sent %d requests for %s.", j.Ops, phrase.Bytes(moved)),
			remedy: "Its operations show which requests. lfs why on the job's host tells whether another client keeps a file or a directory from being cached.",
		}
	}
	return jobFlag{}
}

// flagJobs marks the jobs that waste much, and returns a finding for each of the busiest.
func flagJobs(jobs []jobView) []admin.Finding {
	findings := []admin.Finding{}
	for i := range jobs {
		j := &jobs[i]
		flag := flagOf(j)
		j.Flag = flag.short
		if flag.short != "" && len(findings) < jobFindingsMax {
			findings = append(findings, admin.Hint.Finding("", j.Job, "Job "+j.Job+" "+flag.title, flag.remedy))
		}
	}
	return findings
}
