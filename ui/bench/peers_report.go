package bench

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"golang.org/x/sys/unix"
)

// peersReport is the outcome of `peers`, as --json prints it.
type peersReport struct {
	Experiment string              `json:"experiment"`
	Machine    machine             `json:"machine"`
	Options    map[string]string   `json:"options"`
	Conditions []string            `json:"conditions"`
	Rows       []peerLine          `json:"rows"`
	Missed     []string            `json:"missed"`   // rows with a bar that does not hold
	LeftOut    map[string][]string `json:"left_out"` // by peer, the rows for which it lacks a second mount
}

// peerLine is one row on all systems, strake first.
type peerLine struct {
	Row      string        `json:"row"`
	Group    rowGroup      `json:"group"`
	Unit     string        `json:"unit"`
	Figures  []peerFigure  `json:"figures"`
	Verdicts []peerVerdict `json:"verdicts"` // one for each peer, the best first, or else for the loopback; then for the base row

	// CPUVerdicts divide the machine's CPU time for a peer by that for strake, in the rows that have a bar for it.
	CPUVerdicts []peerVerdict `json:"cpu_verdicts,omitempty"`
	// WritebackVerdicts divide the rate with -o writeback by those of the default mount, the in-memory file system and the peers.
	WritebackVerdicts []peerVerdict `json:"writeback_verdicts,omitempty"`
}

type peerFigure struct {
	figure
	Recorded  bool    `json:"recorded"`                     // always false; kept for programs that read it
	ServerCPU float64 `json:"server_cpu_seconds,omitempty"` // for an operation or a MiB, while the phases ran
	ClientCPU float64 `json:"client_cpu_seconds,omitempty"`
	Requests  float64 `json:"mdt_requests,omitempty"` // for an operation or a MiB; only with -o writeback

	Seconds          float64   `json:"seconds"`             // the median length of the phase
	MachineCPU       float64   `json:"machine_cpu_seconds"` // the median, for the whole phase
	MachineCPURounds []float64 `json:"machine_cpu_rounds"`
}

// peerVerdict is strake's figure over another.
type peerVerdict struct {
	Against  string   `json:"against"`
	Recorded bool     `json:"recorded"` // always false
	Ratio    interval `json:"ratio"`
	Bar      float64  `json:"bar,omitempty"`
	Holds    *bool    `json:"holds,omitempty"` // nil without a bar
}

func (s peerSamples) figure(row, unit, column string) peerFigure {
	var rounds, seconds, cpu []float64
	var count, server, client, requests float64
	for _, v := range s[peerCell{row, column}] {
		rounds = append(rounds, rateIn(unit, v.Rate))
		requests += float64(v.requests)
		seconds, cpu = append(seconds, v.Elapsed.Seconds()), append(cpu, v.machineCPU.Seconds())
		count, server, client = count+countIn(unit, v.Rate), server+v.serverCPU.Seconds(), client+v.clientCPU.Seconds()
	}
	f := peerFigure{figure: figureOf(column, rounds)}
	f.Seconds, f.MachineCPU, f.MachineCPURounds = median(seconds), median(cpu), cpu
	if count > 0 {
		f.ServerCPU, f.ClientCPU, f.Requests = server/count, client/count, requests/count
	}
	return f
}

// cpuRounds counts a phase that was too short for /proc/stat as one tick, so that a ratio exists.
func (f peerFigure) cpuRounds() []float64 {
	return mapSamples(f.MachineCPURounds, func(v float64) float64 { return max(v, cpuTick.Seconds()) })
}

func newPeerVerdict(against string, over, under []float64, bar float64) peerVerdict {
	v := peerVerdict{Against: against, Ratio: medianRatio(over, under, 1), Bar: bar}
	if bar > 0 {
		v.Holds = new(v.Ratio.meets(bar))
	}
	return v
}

func (o *peersOptions) line(row peerRow, found peerSamples) peerLine {
	measured := func(columns ...string) (list []peerFigure) {
		for _, column := range columns {
			if f := found.figure(row.name, row.unit, column); len(f.Rounds) > 0 {
				list = append(list, f)
			}
		}
		return list
	}
	var rivals []peerFigure
	for _, p := range o.peers {
		rivals = append(rivals, measured(p.name)...)
	}
	l := peerLine{Row: row.name, Group: row.group, Unit: row.unit, Verdicts: []peerVerdict{}}
	l.Figures = slices.Concat(measured(strakeTLS, strakePlain, strakeReplicated), measured(o.writebackColumns()...), measured(loopback), rivals, measured(bareDisk))
	if o.writeback {
		l.judgeWriteback()
	}
	ours := l.Figures[0]
	if len(rivals) == 0 {
		rivals = measured(loopback)
	}
	slices.SortStableFunc(rivals, func(a, b peerFigure) int { return cmp.Compare(b.Median, a.Median) })
	for _, rival := range rivals {
		var bar, cpuBar float64
		if isMooseFS(rival.System) && !o.near {
			bar, cpuBar = row.bar, row.cpuBar
		}
		l.Verdicts = append(l.Verdicts, newPeerVerdict(rival.System, ours.Rounds, rival.Rounds, bar))
		if row.cpuBar > 0 {
			l.CPUVerdicts = append(l.CPUVerdicts, newPeerVerdict(rival.System, rival.cpuRounds(), ours.cpuRounds(), cpuBar))
		}
	}
	if row.base != "" {
		l.Verdicts = append(l.Verdicts, newPeerVerdict(row.base, ours.Rounds, found.figure(row.base, row.unit, strakeTLS).Rounds, row.baseBar))
	}
	return l
}

func (o *peersOptions) conditions() []string {
	list := []string{"strake: 1 MDS, 2 OSS and 1 client (2 for sharing and tree) as processes, with their defaults; the loopback without passthrough"}
	if o.replicated {
		list = append(list, strakeReplicated+": the same with 3 replicas of the MDT and 2 copies of each file, all on one disk")
	}
	if o.near {
		list = append(list, "strake reads its OSTs' files directly in every row (--near-reads): the bars against MooseFS do not apply")
	} else {
		list = append(list, "strake reads over TCP (near_reads=0), except in the same-host rows")
	}
	if !slices.ContainsFunc(o.peers, func(p peerMount) bool { return isMooseFS(p.name) }) {
		list = append(list, "no peer is named moosefs: the bars against MooseFS are not checked")
	}
	if !o.drop && o.wants(streamRead, randRead, treeRead) {
		list = append(list, "no read is cold: the host's caches were not dropped")
	}
	for _, p := range o.peers {
		if p.restart == "" && o.wants(streamRead) {
			list = append(list, p.name+" was not restarted before stream-read (--restart): its processes kept their caches")
		}
		var first, second unix.Stat_t
		if unix.Stat(p.dir, &first) == nil && unix.Stat(p.secondDir, &second) == nil && first.Dev == second.Dev {
			list = append(list, p.name+" has one client only: its two mounts are the same device and share the kernel's caches")
		}
	}
	return list
}

func (o *peersOptions) report(found peerSamples) peersReport {
	r := peersReport{Experiment: "peers", Conditions: o.conditions(), Missed: []string{}, LeftOut: map[string][]string{}}
	for _, p := range o.peers {
		if rows := o.twoMountRows(); p.secondDir == "" && len(rows) > 0 {
			r.LeftOut[p.name] = rows
			r.Conditions = append(r.Conditions, fmt.Sprintf("%s has no second mount (--second-mount %[1]s=DIR) and is left out of %s", p.name, strings.Join(rows, ", ")))
		}
	}
	for _, row := range o.rows {
		l := o.line(row, found)
		r.Rows = append(r.Rows, l)
		if slices.ContainsFunc(slices.Concat(l.Verdicts, l.CPUVerdicts, l.WritebackVerdicts), func(v peerVerdict) bool { return v.Holds != nil && !*v.Holds }) {
			r.Missed = append(r.Missed, row.name)
		}
	}
	return r
}

func (r peersReport) print(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "%s\n%s\n%s\n", r.Machine, optionsText(r.Options), strings.Join(r.Conditions, "\n"))
	fmt.Fprintln(t, "medians, ± half of what lies between the best round and the worst; in parentheses, the whole machine's CPU seconds")
	for _, group := range []rowGroup{oneClientRows, sharingRows, treeRows, sameHostRows} {
		if lines := slices.DeleteFunc(slices.Clone(r.Rows), func(l peerLine) bool { return l.Group != group }); len(lines) > 0 {
			printPeerFigures(t, lines)
		}
	}
	heading := "\nrow\tstrake over\tratio\t95 % limits\tCPU µs an op or MiB: servers, clients\tbar\n"
	for _, l := range r.Rows {
		for _, v := range l.Verdicts {
			fmt.Fprintf(t, "%s%s\t%s\t%.1f, %.1f\t%s\n", heading, l.Row, v.cells(), 1e6*l.Figures[0].ServerCPU, 1e6*l.Figures[0].ClientCPU, v.outcome())
			heading = ""
		}
	}
	heading = "\nrow\tCPU seconds for\tover strake's\t95 % limits\tbar\n"
	for _, l := range r.Rows {
		for _, v := range l.CPUVerdicts {
			fmt.Fprintf(t, "%s%s\t%s\t%s\n", heading, l.Row, v.cells(), v.outcome())
			heading = ""
		}
	}
	r.printWriteback(t)
	return t.Flush()
}

func (v peerVerdict) cells() string {
	return fmt.Sprintf("%s\t%s\t%s to %s", v.Against, ratioText(v.Ratio.Estimate), ratioText(v.Ratio.Low), ratioText(v.Ratio.High))
}

func (v peerVerdict) outcome() string {
	switch {
	case v.Holds == nil:
		return "-"
	case *v.Holds:
		return fmt.Sprintf("%.1f holds", v.Bar)
	case v.Ratio.Estimate >= v.Bar:
		return fmt.Sprintf("%.1f does not hold by its lower limit", v.Bar)
	}
	return fmt.Sprintf("%.1f does not hold", v.Bar)
}

// printPeerFigures prints the table of one group.
func printPeerFigures(w io.Writer, lines []peerLine) {
	var columns []string
	cells := map[peerCell]string{}
	for _, l := range lines {
		for _, f := range l.Figures {
			if !slices.Contains(columns, f.System) {
				columns = append(columns, f.System)
			}
			cells[peerCell{l.Row, f.System}] = fmt.Sprintf("%s ±%.0f%% (%.2f)", number(f.Median), 50*f.Spread, f.MachineCPU)
		}
	}
	fmt.Fprintf(w, "\n%s\tunit\t%s\n", lines[0].Group, strings.Join(columns, "\t"))
	for _, l := range lines {
		fmt.Fprintf(w, "%s\t%s", l.Row, l.Unit)
		for _, column := range columns {
			fmt.Fprint(w, "\t", cmp.Or(cells[peerCell{l.Row, column}], "-"))
		}
		fmt.Fprintln(w)
	}
}
