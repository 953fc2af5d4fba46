package bench

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// peersReport is the outcome of `peers`, as --json prints it.
type peersReport struct {
	Experiment string            `json:"experiment"`
	Machine    machine           `json:"machine"`
	Options    map[string]string `json:"options"`
	Conditions []string          `json:"conditions"`
	Rows       []peerLine        `json:"rows"`
	Missed     []string          `json:"missed"` // rows with a bar that does not hold
}

// peerLine is one row on all systems, strake first.
type peerLine struct {
	Row      string        `json:"row"`
	Unit     string        `json:"unit"`
	Figures  []peerFigure  `json:"figures"`
	Verdicts []peerVerdict `json:"verdicts"` // the first is against the best peer
}

type peerFigure struct {
	figure
	Recorded  bool    `json:"recorded"`                     // and scaled by the loopback of each round: not measured
	ServerCPU float64 `json:"server_cpu_seconds,omitempty"` // for an operation or a MiB, while the phases ran
	ClientCPU float64 `json:"client_cpu_seconds,omitempty"`
}

// peerVerdict is strake's figure over another.
type peerVerdict struct {
	Against  string   `json:"against"`
	Recorded bool     `json:"recorded"`
	Ratio    interval `json:"ratio"`
	Bar      float64  `json:"bar,omitempty"`
	Holds    *bool    `json:"holds,omitempty"` // nil without a bar
}

func peerFigureOf(system string, rounds []float64) peerFigure {
	return peerFigure{figure: figure{System: system, Median: median(rounds), Spread: spread(rounds), Rounds: rounds}}
}

func (s peerSamples) figure(row, unit, column string) peerFigure {
	var rounds []float64
	var count, server, client float64
	for _, v := range s[peerCell{row, column}] {
		rounds = append(rounds, rateIn(unit, v.Rate))
		count, server, client = count+countIn(unit, v.Rate), server+v.serverCPU.Seconds(), client+v.clientCPU.Seconds()
	}
	f := peerFigureOf(column, rounds)
	if count > 0 {
		f.ServerCPU, f.ClientCPU = server/count, client/count
	}
	return f
}

func (f peerFigure) against(other peerFigure, bar float64) peerVerdict {
	v := peerVerdict{Against: other.System, Recorded: other.Recorded, Ratio: medianRatio(f.Rounds, other.Rounds, 1), Bar: bar}
	if bar > 0 {
		v.Holds = new(v.Ratio.meets(bar))
	}
	return v
}

// standIns are the recorded figures of the peers that are not mounted. "moose" and "MooseFS-4" are both MooseFS.
func (o *peersOptions) standIns(row peerRow, now peerFigure) (list []peerFigure) {
	for i, name := range recordedPeers() {
		stem := strings.ToLower(strings.TrimSuffix(name, "FS"))
		if row.recorded[i] == 0 || slices.ContainsFunc(o.peers, func(p peerMount) bool { return strings.HasPrefix(strings.ToLower(p.name), stem) }) {
			continue
		}
		rounds := mapSamples(now.Rounds, func(v float64) float64 { return row.recorded[i] * v / row.loopback })
		f := peerFigureOf(name, rounds)
		f.Recorded = true
		list = append(list, f)
	}
	return list
}

func (o *peersOptions) line(row peerRow, found peerSamples) peerLine {
	of := func(column string) peerFigure { return found.figure(row.name, row.unit, column) }
	var rivals []peerFigure
	for _, p := range o.peers {
		rivals = append(rivals, of(p.name))
	}
	rivals = append(rivals, o.standIns(row, of(loopback))...)
	ours, disk := of(strakeTLS), of(bareDisk)
	best := slices.MaxFunc(rivals, func(a, b peerFigure) int { return cmp.Compare(a.Median, b.Median) })
	l := peerLine{Row: row.name, Unit: row.unit, Verdicts: []peerVerdict{ours.against(best, row.bar)}}
	l.Figures = slices.Concat([]peerFigure{ours, of(strakePlain), of(loopback)}, rivals, []peerFigure{disk})
	l.Figures = slices.DeleteFunc(l.Figures, func(f peerFigure) bool { return len(f.Rounds) == 0 })
	switch {
	case row.name == streamRead && row.bar*best.Median > disk.Median:
		l.Verdicts = []peerVerdict{ours.against(best, 0), ours.against(disk, ofDisk)}
	case row.name == hardWrite:
		easy := found.figure(easyWrite, row.unit, strakeTLS)
		easy.System = easyWrite
		l.Verdicts = append(l.Verdicts, ours.against(easy, ofEasy))
	}
	return l
}

func (o *peersOptions) report(found peerSamples) peersReport {
	r := peersReport{Experiment: "peers", Missed: []string{}}
	r.Conditions = []string{"strake: 1 MDS, 2 OSS and 1 client as processes, with their defaults; the loopback without passthrough"}
	if !o.drop && o.wants(streamRead, randRead) {
		r.Conditions = append(r.Conditions, "no read is cold: the host's caches were not dropped")
	}
	if o.near && o.wants(streamRead, randRead) {
		r.Conditions = append(r.Conditions, "strake reads from its OSTs' files, since they are on this host; --near-reads=false reads over TCP")
	}
	for _, p := range o.peers {
		if p.restart == "" && o.wants(streamRead) {
			r.Conditions = append(r.Conditions, p.name+" was not restarted before stream-read (--restart): its processes kept their caches")
		}
	}
	for _, row := range o.rows {
		l := o.line(row, found)
		r.Rows = append(r.Rows, l)
		if slices.ContainsFunc(l.Verdicts, func(v peerVerdict) bool { return v.Holds != nil && !*v.Holds }) {
			r.Missed = append(r.Missed, row.name)
		}
	}
	return r
}

func tilde(recorded bool, text string) string {
	if recorded {
		return "~" + text
	}
	return text
}

func (r peersReport) print(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "%s\n%s\n%s\n", r.Machine, optionsText(r.Options), strings.Join(r.Conditions, "\n"))
	fmt.Fprint(t, "medians, ± half of what lies between the best round and the worst; ~ is recorded and scaled by the loopback, not measured\n\n")
	r.printFigures(t)
	fmt.Fprint(t, "\nrow\tstrake over\tratio\t95 % limits\tCPU µs an op or MiB: servers, client\tbar\n")
	for _, l := range r.Rows {
		for _, v := range l.Verdicts {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s to %s\t%.1f, %.1f\t", l.Row, tilde(v.Recorded, v.Against),
				ratioText(v.Ratio.Estimate), ratioText(v.Ratio.Low), ratioText(v.Ratio.High), 1e6*l.Figures[0].ServerCPU, 1e6*l.Figures[0].ClientCPU)
			switch {
			case v.Holds == nil:
				fmt.Fprintln(t, "-")
			case *v.Holds:
				fmt.Fprintf(t, "%.1f holds\n", v.Bar)
			case v.Ratio.Estimate >= v.Bar:
				fmt.Fprintf(t, "%.1f does not hold by its lower limit\n", v.Bar)
			default:
				fmt.Fprintf(t, "%.1f does not hold\n", v.Bar)
			}
		}
	}
	return t.Flush()
}

func (r peersReport) printFigures(w io.Writer) {
	var columns []string
	cells := map[peerCell]string{}
	for _, l := range r.Rows {
		for _, f := range l.Figures {
			if !slices.Contains(columns, f.System) {
				columns = append(columns, f.System)
			}
			text := tilde(f.Recorded, number(f.Median))
			if !f.Recorded {
				text += fmt.Sprintf(" ±%.0f%%", 50*f.Spread)
			}
			cells[peerCell{l.Row, f.System}] = text
		}
	}
	fmt.Fprintf(w, "row\tunit\t%s\n", strings.Join(columns, "\t"))
	for _, l := range r.Rows {
		fmt.Fprintf(w, "%s\t%s", l.Row, l.Unit)
		for _, column := range columns {
			fmt.Fprint(w, "\t", cmp.Or(cells[peerCell{l.Row, column}], "-"))
		}
		fmt.Fprintln(w)
	}
}
