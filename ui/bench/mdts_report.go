package bench

import (
	"fmt"
	"slices"
	"strings"
)

// The targets of `strake bench mdts`.
const (
	mostShare = 1.1
	// mostForOthers bounds MDT 0's requests for each file of another MDT.
	mostForOthers = 0.01
	leastSpeedUp  = 3.4
	// mostControlGain bounds what four MDTs gain when three are idle.
	mostControlGain = 1.2
	leastCapacity   = 3.6
	// A slice counts if its servers were throttled in this part of their periods, and the host was idle for this part of its time.
	leastThrottled = 0.9
	leastIdle      = 0.25
)

// mdtsReport is the result of `strake bench mdts`.
type mdtsReport struct {
	Machine  machine        `json:"machine"`
	Tasks    int            `json:"tasks"`
	QuotaMS  float64        `json:"quota_ms"`
	PeriodMS float64        `json:"period_ms"`
	Counts   []countRow     `json:"counts,omitempty"`
	Confined []*confinedArm `json:"confined,omitempty"`
	Capacity []capacityRow  `json:"capacity,omitempty"`
	Missed   []string       `json:"missed"`
}

// mdtWork is what one MDS has done.
type mdtWork struct {
	Requests  float64 `json:"requests"`
	Commits   float64 `json:"commits"`
	CPUMicros float64 `json:"cpu_us"`
	// Periodic is the part of Requests that grows with the time of a run instead of its files: pings, and what servers tell each other.
	Periodic float64 `json:"periodic_requests"`
}

// since is the work for one of so many files.
func (w mdtWork) since(before mdtWork, files float64) mdtWork {
	return mdtWork{
		Requests: (w.Requests - before.Requests) / files, Commits: (w.Commits - before.Commits) / files,
		CPUMicros: (w.CPUMicros - before.CPUMicros) / files, Periodic: (w.Periodic - before.Periodic) / files,
	}
}

// countRow is one arm of the part count.
type countRow struct {
	MDTs  int       `json:"mdts"`
	Where spreading `json:"where"`
	Files int64     `json:"files"`
	// PerFile has each MDT's work, divided by the files of all.
	PerFile []mdtWork `json:"per_file"`
}

// share returns the sum of a figure over the MDTs, and how many times an equal part of that the busiest one has.
func (r countRow) share(figure func(mdtWork) float64) (sum, busiest float64) {
	for _, w := range r.PerFile {
		sum += figure(w)
		busiest = max(busiest, figure(w))
	}
	return sum, busiest * float64(r.MDTs) / sum
}

func requestsOf(w mdtWork) float64 { return w.Requests }

// confinedArm is one arm of the part confine.
type confinedArm struct {
	MDTs  int       `json:"mdts"`
	Where spreading `json:"where"`
	// Shares multiplies the quota of each MDS. Renames replaces the creates by renames across MDTs.
	Shares  int  `json:"shares"`
	Renames bool `json:"renames"`
	// Least and Most are targets for Ratio, or 0.
	Least  float64         `json:"least,omitempty"`
	Most   float64         `json:"most,omitempty"`
	Slices []confinedSlice `json:"slices"`
	// Rounds counts those in which this arm and the first one count. Rate is their median, and Ratio is to the first arm.
	Rounds int      `json:"rounds"`
	Rate   float64  `json:"rate"`
	Ratio  interval `json:"ratio"`
}

// confinedSlice is one run of an arm. Throttled is of the MDS that was throttled least.
type confinedSlice struct {
	Rate      float64 `json:"rate"`
	Throttled float64 `json:"throttled"`
	Idle      float64 `json:"idle"`
}

func confinedArms() []*confinedArm {
	return []*confinedArm{
		{MDTs: 1, Where: ownDirs, Shares: 1},
		{MDTs: 2, Where: ownDirs, Shares: 1},
		{MDTs: 4, Where: ownDirs, Shares: 1, Least: leastSpeedUp},
		{MDTs: 2, Where: stripedDir, Shares: 1},
		{MDTs: 4, Where: stripedDir, Shares: 1, Least: leastSpeedUp},
		{MDTs: 4, Where: allOnMDTOne, Shares: 1, Most: mostControlGain},
		{MDTs: 1, Where: ownDirs, Shares: 4},
		{MDTs: 2, Where: ownDirs, Shares: 1, Renames: true},
		{MDTs: 4, Where: ownDirs, Shares: 1, Renames: true},
	}
}

// counts reports whether the quota has set a slice's rate. Renames wait for MDT 0, so the other servers need not be throttled.
func (a *confinedArm) counts(s confinedSlice) bool {
	return s.Idle >= leastIdle && (a.Renames || s.Throttled >= leastThrottled)
}

// rated fills in the rates and ratios of arms whose slices were taken in rounds.
func rated(arms []*confinedArm) []*confinedArm {
	base := arms[0]
	for _, a := range arms {
		var own, first []float64
		for round, s := range a.Slices[:min(len(a.Slices), len(base.Slices))] {
			if a.counts(s) && base.counts(base.Slices[round]) {
				own = append(own, s.Rate)
				first = append(first, base.Slices[round].Rate)
			}
		}
		if a.Rounds = len(own); a.Rounds > 0 {
			a.Ratio = pairedRatio(own, first, 1)
			a.Rate = median(own)
		}
	}
	return arms
}

func (a *confinedArm) name() string {
	name := fmt.Sprintf("%d, %s", a.MDTs, a.Where)
	if a.Shares > 1 {
		name += fmt.Sprintf(", %d shares", a.Shares)
	}
	if a.Renames {
		name += ", renames across"
	}
	return name
}

// capacityRow is one arm of the part capacity.
type capacityRow struct {
	MDTs      int   `json:"mdts"`
	DiskBytes int64 `json:"disk_bytes"`
	Files     int64 `json:"files"`
}

func (r *mdtsReport) capacityRatio(row capacityRow) float64 {
	return float64(row.Files) / float64(max(r.Capacity[0].Files, 1))
}

// missed names the targets that are not met, or not shown.
func (r *mdtsReport) missed() []string {
	missed := []string{}
	note := func(isMissed bool, format string, args ...any) {
		if isMissed {
			missed = append(missed, fmt.Sprintf(format, args...))
		}
	}
	for _, row := range r.Counts {
		_, busiest := row.share(requestsOf)
		if row.Where == allOnMDTOne {
			note(row.PerFile[0].Requests > mostForOthers, "MDT 0 gets %.3f requests for a file of another MDT", row.PerFile[0].Requests)
		} else {
			note(busiest > mostShare, "of %d MDTs with %s, one gets %.2f times its share", row.MDTs, row.Where, busiest)
		}
	}
	for _, a := range r.Confined {
		hasTarget, isShown := a.Least+a.Most > 0, 2*a.Rounds > len(a.Slices)
		note(hasTarget && !isShown, "%s: only %d rounds count: stop other programs, or lower --quota", a.name(), a.Rounds)
		isOff := a.Ratio.Estimate < a.Least || (a.Most > 0 && a.Ratio.Estimate > a.Most)
		note(isShown && isOff, "%s: %.2f times one MDT", a.name(), a.Ratio.Estimate)
	}
	if n := len(r.Capacity); n > 0 {
		ratio := r.capacityRatio(r.Capacity[n-1])
		note(ratio < leastCapacity, "%d MDTs hold %.2f times the files of one", r.Capacity[n-1].MDTs, ratio)
	}
	return missed
}

// String is the report as tables.
func (r *mdtsReport) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v\n%d simulated tasks on one host: no network and no second disk is measured\n", r.Machine, r.Tasks)
	if len(r.Counts) > 0 {
		b.WriteString("\ncount: the work of all MDSs for a create, a lookup and an unlink, and in brackets how many times its share the busiest has\n")
		b.WriteString(inColumns(r.countTable()))
	}
	if len(r.Confined) > 0 {
		fmt.Fprintf(&b, "\nconfine: each MDS has %g ms of one processor in %g ms; medians of the rounds that count\n", r.QuotaMS, r.PeriodMS)
		b.WriteString(inColumns(r.confineTable()))
	}
	if len(r.Capacity) > 0 {
		fmt.Fprintf(&b, "\ncapacity: empty files before the first ENOSPC, on disks of %d MiB\n", r.Capacity[0].DiskBytes>>20)
		table := "MDTs\tfiles\tratio\n"
		for _, row := range r.Capacity {
			table += fmt.Sprintf("%d\t%d\t%.2f\n", row.MDTs, row.Files, r.capacityRatio(row))
		}
		b.WriteString(inColumns(table))
	}
	for _, text := range r.Missed {
		fmt.Fprintln(&b, "missed:", text)
	}
	return b.String()
}

func (r *mdtsReport) countTable() string {
	table := "MDTs\trequests\tof these at MDT 0\tcommits for 1,000\tCPU µs\n"
	for _, row := range r.Counts {
		requests, mostRequests := row.share(requestsOf)
		commits, mostCommits := row.share(func(w mdtWork) float64 { return w.Commits })
		cpu, mostCPU := row.share(func(w mdtWork) float64 { return w.CPUMicros })
		table += fmt.Sprintf("%d, %s\t%.3f (%.2f)\t%.4f\t%.2f (%.2f)\t%.1f (%.2f)\n",
			row.MDTs, row.Where, requests, mostRequests, row.PerFile[0].Requests, 1000*commits, mostCommits, cpu, mostCPU)
	}
	return table
}

func (r *mdtsReport) confineTable() string {
	table := "MDTs\ta second\tratio to the first\trounds\tthrottled at least\tidle at least\n"
	for _, a := range r.Confined {
		var throttled, idle []float64
		for _, s := range a.Slices {
			throttled = append(throttled, s.Throttled)
			idle = append(idle, s.Idle)
		}
		table += fmt.Sprintf("%s\t%.0f\t%v\t%d of %d\t%.0f %%\t%.0f %%\n",
			a.name(), a.Rate, a.Ratio, a.Rounds, len(a.Slices), 100*slices.Min(throttled), 100*slices.Min(idle))
	}
	return table
}
