package bench

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
)

// toolReport is the outcome of a tool, as --json prints it.
type toolReport struct {
	Command string            `json:"command"`
	Machine machine           `json:"machine"`
	Dirs    []string          `json:"dirs"`
	Options map[string]string `json:"options"`
	Cold    *toolCold         `json:"cold,omitempty"`
	Kept    string            `json:"kept,omitempty"` // the folder that stays
	Results []toolResult      `json:"results"`
}

// toolCold is what was done before reading.
type toolCold struct {
	Remounted bool `json:"remounted"`
	Dropped   bool `json:"caches_dropped"`
}

// toolResult is the rates of one phase.
type toolResult struct {
	Operation  string          `json:"operation"`
	Unit       string          `json:"unit"`
	Max        float64         `json:"max"`
	Min        float64         `json:"min"`
	Mean       float64         `json:"mean"`
	StdDev     float64         `json:"stddev"` // of the sample
	Median     float64         `json:"median"`
	Iterations []toolIteration `json:"iterations"`
}

type toolIteration struct {
	Count   int64   `json:"count"` // operations, or bytes
	Seconds float64 `json:"seconds"`
	Rate    float64 `json:"rate"`
}

// countIn is the operations or the MiB of a rate.
func countIn(unit string, r Rate) float64 {
	if unit == inMiB {
		return float64(r.Count) / (1 << 20)
	}
	return float64(r.Count)
}

func rateIn(unit string, r Rate) float64 { return countIn(unit, r) / max(r.Elapsed, 1).Seconds() }

func (r *toolReport) add(operation, unit string, rate Rate) {
	at := slices.IndexFunc(r.Results, func(v toolResult) bool { return v.Operation == operation })
	if at < 0 {
		at, r.Results = len(r.Results), append(r.Results, toolResult{Operation: operation, Unit: unit})
	}
	v := &r.Results[at]
	v.Iterations = append(v.Iterations, toolIteration{rate.Count, rate.Elapsed.Seconds(), rateIn(unit, rate)})
	rates := mapSamples(v.Iterations, func(it toolIteration) float64 { return it.Rate })
	v.Max, v.Min, v.Mean, v.Median = slices.Max(rates), slices.Min(rates), mean(rates), median(rates)
	squares := 0.0
	for _, x := range rates {
		squares += (x - v.Mean) * (x - v.Mean)
	}
	v.StdDev = math.Sqrt(squares / float64(max(len(rates)-1, 1)))
}

// print writes the summary, or the table if that is nil, and what else the user has to know.
func (r toolReport) print(out io.Writer, summary func(io.Writer)) error {
	w := bufio.NewWriter(out)
	if summary == nil {
		summary = r.table
	}
	summary(w)
	if r.Cold != nil && !r.Cold.Dropped {
		fmt.Fprintln(w, "The host's caches were not dropped (that takes root and --drop-caches): they may have answered.")
	}
	if r.Kept != "" {
		fmt.Fprintln(w, "What was made stays in", r.Kept)
	}
	return w.Flush()
}

// optionsText is a line of the flags that are neither off nor empty.
func optionsText(options map[string]string) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(options)) {
		switch v := options[name]; v {
		case "", "0", "false", "[]":
		case "true":
			list = append(list, name)
		default:
			list = append(list, name+" "+v)
		}
	}
	return strings.Join(list, ", ")
}

// table has the columns of mdtest's summary, so that what reads one reads the other.
func (r toolReport) table(w io.Writer) {
	fmt.Fprintf(w, "%s\n%s in %s: %s\n\n", r.Machine, r.Command, strings.Join(r.Dirs, ", "), optionsText(r.Options))
	fmt.Fprintf(w, "SUMMARY rate (in %sec): (of %d iterations)\n", r.Results[0].Unit, len(r.Results[0].Iterations))
	const head = "   %-22s %14s %14s %14s %14s\n"
	fmt.Fprintf(w, head, "Operation", "Max", "Min", "Mean", "Std Dev")
	fmt.Fprintf(w, head, "---------", "---", "---", "----", "-------")
	for _, v := range r.Results {
		fmt.Fprintf(w, "   %-22s %14.3f %14.3f %14.3f %14.3f\n", v.Operation, v.Max, v.Min, v.Mean, v.StdDev)
	}
}
