package bench

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// The operations that are measured.
const (
	opCreate = "create"
	opUnlink = "unlink"
)

// quotaPoint is one line of the report.
type quotaPoint struct {
	op      string
	threads int
}

// quotaPoints are all, in the order of the report.
func quotaPoints() (list []quotaPoint) {
	for _, op := range []string{opCreate, opUnlink} {
		for _, n := range quotaThreads {
			list = append(list, quotaPoint{op, n})
		}
	}
	return list
}

// quotaSample is one slice.
type quotaSample struct {
	rate float64 // operations per second
	cpu  float64 // seconds of the MDS for an operation
}

// quotaSamples are the slices of each point by the way they ran in, in the order of the rounds.
type quotaSamples map[quotaPoint]map[way][]quotaSample

func (q quotaSamples) add(p quotaPoint, w way, s quotaSample) {
	if q[p] == nil {
		q[p] = map[way][]quotaSample{}
	}
	q[p][w] = append(q[p][w], s)
}

func quotaRate(s quotaSample) float64 { return s.rate }
func quotaCPU(s quotaSample) float64  { return s.cpu }

// ratio is the median of the ratios of two ways' slices of one round, with its limits.
func (q quotaSamples) ratio(p quotaPoint, over way, figure func(quotaSample) float64, seed uint64) interval {
	return pairedRatio(mapSamples(q[p][over], figure), mapSamples(q[p][quotaOff], figure), seed)
}

// settled reports whether every point is known well enough after so many rounds.
func (q quotaSamples) settled(rounds int, seed uint64) bool {
	return rounds >= quotaRounds && !slices.ContainsFunc(quotaPoints(), func(p quotaPoint) bool {
		return !q.ratio(p, quotaOn, quotaRate, seed).within(quotaWidth)
	})
}

// quotaLine is a point in the report.
type quotaLine struct {
	Op      string `json:"op"`
	Threads int    `json:"threads"`
	// The rates of every round, in operations per second.
	Off     []float64 `json:"off"`
	On      []float64 `json:"on"`
	Control []float64 `json:"control"`
	// Ratio is on/off, ControlRatio control/off: medians of the rounds' ratios.
	Ratio        interval `json:"ratio"`
	ControlRatio interval `json:"control_ratio"`
	// Median seconds of the MDS's CPU time for an operation with quota off, and the same ratios of it.
	CPU             float64  `json:"mds_cpu_seconds_per_op"`
	CPURatio        interval `json:"mds_cpu_ratio"`
	ControlCPURatio interval `json:"mds_cpu_control_ratio"`
}

// quotaReport is the outcome, as --json prints it.
type quotaReport struct {
	Experiment string        `json:"experiment"`
	Machine    machine       `json:"machine"`
	Slice      time.Duration `json:"slice_ns"`
	Seed       uint64        `json:"seed"`
	Rounds     int           `json:"rounds"`
	// Settled says that all limits are within 1 % of their ratios; otherwise the time was over.
	Settled bool        `json:"settled"`
	Points  []quotaLine `json:"points"`
	// Worst is the smallest ratio on/off, Bar the least that is asked for.
	Worst      float64          `json:"worst_ratio"`
	Bar        float64          `json:"bar"`
	Accountant []accountantLine `json:"accountant"` // inodes per second
	Dbench     *dbenchReport    `json:"dbench,omitempty"`
}

// report makes the lines.
func (q quotaSamples) report(o quotaOptions) quotaReport {
	r := quotaReport{Experiment: "quota", Slice: o.slice, Seed: o.seed, Bar: quotaBar}
	for i, p := range quotaPoints() {
		l := quotaLine{
			Op: p.op, Threads: p.threads,
			Off: mapSamples(q[p][quotaOff], quotaRate), On: mapSamples(q[p][quotaOn], quotaRate), Control: mapSamples(q[p][quotaControl], quotaRate),
			Ratio: q.ratio(p, quotaOn, quotaRate, o.seed), ControlRatio: q.ratio(p, quotaControl, quotaRate, o.seed),
			CPU:      median(mapSamples(q[p][quotaOff], quotaCPU)),
			CPURatio: q.ratio(p, quotaOn, quotaCPU, o.seed), ControlCPURatio: q.ratio(p, quotaControl, quotaCPU, o.seed),
		}
		if i == 0 || l.Ratio.Estimate < r.Worst {
			r.Worst = l.Ratio.Estimate
		}
		r.Rounds = len(l.Off)
		r.Points = append(r.Points, l)
	}
	r.Settled = q.settled(r.Rounds, o.seed)
	return r
}

// print writes a line for each point, the worst ratio, and the accountant alone.
func (r quotaReport) print(w io.Writer) error {
	fmt.Fprintln(w, r.Machine)
	fmt.Fprintf(w, "1 MDT, 2 OSTs, one client; threads of one ordinary user with limits; %d rounds of slices of %v in random turns, ratios to off with 95 %% limits (seed %d)\n",
		r.Rounds, r.Slice, r.Seed)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "op\tthreads\toff, op/s\ton\tlimits\tcontrol\tlimits\tMDS CPU/op, off\ton\tlimits\t")
	for _, l := range r.Points {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\t%.1f µs\t%s\t\n", l.Op, l.Threads, number(median(l.Off)), l.Ratio.text(), l.ControlRatio.text(), l.CPU*1e6, l.CPURatio.text())
	}
	if err := t.Flush(); err != nil {
		return err
	}
	known := "every ratio is known to 1 %"
	if !r.Settled {
		known = "not every ratio is known to 1 %"
	}
	fmt.Fprintf(w, "worst ratio on/off: %.3f, bar %.2f; %s\n", r.Worst, r.Bar, known)
	fmt.Fprintln(w, "the accountant alone, million inodes admitted and given back per second:")
	fmt.Fprintln(t, "threads\tone owner\towners of their own\tthese behind one lock\t")
	for _, l := range r.Accountant {
		fmt.Fprintf(t, "%d\t%.1f\t%.1f\t%.1f\t\n", l.Threads, l.OneOwner/1e6, l.Owners/1e6, l.OneLock/1e6)
	}
	if err := t.Flush(); err != nil || r.Dbench == nil {
		return err
	}
	return r.Dbench.print(w)
}
