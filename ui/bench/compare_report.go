package bench

import (
	"fmt"
	"strings"
	"time"
)

// compareBar is the ratio below which a row is slower, if its upper limit is below 1 too.
const compareBar = 0.98

// rowVerdict is what the limits of a row's ratio show.
type rowVerdict string

const (
	rowSlower    rowVerdict = "SLOWER"
	rowFaster    rowVerdict = "faster"
	rowLevel     rowVerdict = "level"
	rowUncertain rowVerdict = "uncertain"
)

// compareRow is one workload on both builds. Pairs are this build's figure, then the other's.
type compareRow struct {
	Row     string     `json:"row"`
	Ratio   interval   `json:"ratio"`
	Synced  interval   `json:"ratio_with_sync"`
	Verdict rowVerdict `json:"verdict"`
	Rounds  int        `json:"rounds"`
	Rates   [2]float64 `json:"per_second"`
	// ClientCPU and ServerCPU are for an operation.
	ClientCPU [2]float64 `json:"client_cpu_seconds"`
	ServerCPU [2]float64 `json:"server_cpu_seconds"`
	// Overlap is the CPU time of the cluster that should be idle, over the length of the slices.
	Overlap float64 `json:"overlap"`

	calls    comparison // with the servers' CPU time
	synced   comparison // with the clients' CPU time
	otherCPU time.Duration
}

// add enters a round, and brings the metrics up to date.
func (r *compareRow) add(round [2][]sliceCost) {
	var calls, synced [2]piece
	for arm, costs := range round {
		for _, c := range costs {
			calls[arm] = calls[arm].plus(piece{c.Count, c.Elapsed, c.serverCPU})
			synced[arm] = synced[arm].plus(piece{c.Count, c.Elapsed + c.syncTime, c.clientCPU})
			r.otherCPU += c.otherCPU
		}
	}
	r.calls.add(calls)
	r.calls.judge()
	r.synced.add(synced)
	r.synced.judge()
	r.Ratio = r.calls.interval()
	r.Synced = r.synced.interval()
	r.Rounds = len(r.calls.Rounds)
	r.Rates = r.calls.Rates
	r.ServerCPU = r.calls.CPU
	r.ClientCPU = r.synced.CPU
	r.Overlap = r.otherCPU.Seconds() / r.calls.sums[armOurs].plus(r.calls.sums[armControl]).elapsed.Seconds()
	r.Verdict = verdictOfRow(r.Ratio, r.Rounds)
}

// compareRounds are needed for a verdict: limits from fewer are narrow by chance.
const compareRounds = 12

func verdictOfRow(ratio interval, rounds int) rowVerdict {
	switch {
	case rounds < compareRounds:
		return rowUncertain
	case ratio.Estimate < compareBar && ratio.High < 1:
		return rowSlower
	case ratio.Estimate > 1/compareBar && ratio.Low > 1:
		return rowFaster
	case ratio.Low < 1-noCostMargin:
		return rowUncertain
	}
	return rowLevel
}

// compareReport is what `strake bench compare` prints.
type compareReport struct {
	Experiment string        `json:"experiment"`
	Machine    machine       `json:"machine"`
	Against    string        `json:"against"` // the version of the other build
	Conditions []string      `json:"conditions"`
	Seconds    float64       `json:"seconds"`
	Rows       []*compareRow `json:"rows"`
	Slower     []string      `json:"slower"`
}

func (r compareReport) String() string {
	text := fmt.Sprintf("%v\nagainst %s; %.0f s\n%s\n", r.Machine, r.Against, r.Seconds, strings.Join(r.Conditions, "\n"))
	text += "pairs are this build / the other; CPU time is in µs for an operation, which for a stream is 1 MiB\n\n"
	text += "row\tper second\tclient CPU\tserver CPU\trounds\toverlap\twith sync\tratio (95 % limits)\tverdict\n"
	micros := func(cpu [2]float64) string { return fmt.Sprintf("%.1f / %.1f", 1e6*cpu[armOurs], 1e6*cpu[armControl]) }
	for _, row := range r.Rows {
		text += fmt.Sprintf("%s\t%.0f / %.0f\t%s\t%s\t%d\t%.1f %%\t%s\t%s\t%s\n", row.Row, row.Rates[armOurs], row.Rates[armControl],
			micros(row.ClientCPU), micros(row.ServerCPU), row.Rounds, 100*row.Overlap, row.Synced, row.Ratio, row.Verdict)
	}
	return inColumns(text)
}
