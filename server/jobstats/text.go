package jobstats

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

// OtherName is how other is called where it needs a name. No job prints so: theirs would stand between quotes.
const OtherName = "(other)"

// plainRE is a job that YAML takes without quotes, as text.
var plainRE = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.@/-]*$`)

// numericRE is a scheduler's job id, such as 4711 or 4711.pbs01, which Lustre prints without quotes. It leaves out those that YAML would
// change, such as 007 and 1.10.
var numericRE = regexp.MustCompile(`^(0|[1-9]\d{0,17}|\d+\.[A-Za-z]{2}[\w.-]*)$`)

// words are those that YAML takes for something else than text.
var words = map[string]bool{"true": true, "false": true, "null": true, "yes": true, "no": true, "on": true, "off": true, "y": true, "n": true}

// Quote is a job's name as YAML has it: between quotes with escapes where it could be taken for something else, whatever its bytes are.
func Quote(name string) string {
	if plainRE.MatchString(name) && !words[strings.ToLower(name)] {
		return name
	}
	return strconv.QuoteToASCII(name)
}

// Text is the whole file in the form of Lustre's job_stats.
func (t *Table) Text() string {
	now := time.Now()
	var b strings.Builder
	b.WriteString("job_stats:")
	for _, j := range t.Jobs() {
		name := Quote(j.Name)
		if j.Other {
			name = Quote(OtherName)
		} else if numericRE.MatchString(j.Name) {
			name = j.Name
		}
		fmt.Fprintf(&b, "\n- job_id:          %s\n  snapshot_time:   %d.%09d secs.nsecs\n  start_time:      %d.%09d secs.nsecs\n  elapsed_time:    %.9f secs.nsecs",
			name, j.Last.Unix(), j.Last.Nanosecond(), j.First.Unix(), j.First.Nanosecond(), max(now.Sub(j.First), 0).Seconds())
		for _, r := range j.Rows {
			if r.Unit == stats.Requests {
				fmt.Fprintf(&b, "\n  %-16s { samples: %11d, unit: %5s }", r.Name+":", r.Count, r.Unit)
				continue
			}
			fmt.Fprintf(&b, "\n  %-16s { samples: %11d, unit: %5s, min: %8d, max: %8d, sum: %16d, sumsq: %18d }",
				r.Name+":", r.Count, r.Unit, r.Min, r.Max, r.Sum, r.SumSq)
		}
	}
	return b.String()
}

// Figures are the numbers for /metrics, under the names of the public exporters behind "lustre_job_". None goes down: a line that goes is added
// to other.
func (t *Table) Figures() []stats.Figure {
	var out []stats.Figure
	for _, j := range t.Jobs() {
		job := stats.Label{Name: "jobid", Value: j.Name}
		if !utf8.ValidString(j.Name) || j.Name == OtherName || strings.HasPrefix(j.Name, `"`) {
			job.Value = Quote(j.Name) // a label must be UTF-8, and no two lines may share one
		}
		if j.Other {
			job.Value = OtherName
		}
		for _, r := range j.Rows {
			switch r.Name {
			case "read_bytes", "write_bytes":
				way := strings.TrimSuffix(r.Name, "_bytes")
				out = append(out, stats.Figure{Name: way + "_bytes_total", Labels: []stats.Label{job}, Value: float64(r.Sum), Counter: true},
					stats.Figure{Name: way + "_samples_total", Labels: []stats.Label{job}, Value: float64(r.Count), Counter: true})
			default:
				out = append(out, stats.Figure{Name: "stats_total", Labels: []stats.Label{job, {Name: "operation", Value: r.Name}}, Value: float64(r.Count), Counter: true})
			}
		}
	}
	return out
}

// Register enters job_stats and job_cleanup_interval below a target's path. component is what boards for Lustre call the kind of target.
func (t *Table) Register(r *stats.Registry, path, component, target string) {
	r.Sheet(path+".job_stats", "What the target did for each job; set to clear it forgets all, set to a job that one.", stats.Sheet{
		Text: t.Text, Figures: t.Figures, Set: func(text string) error {
			if text = strings.TrimSpace(text); text == "" {
				return status.Errorf(status.Invalid, "set job_stats to clear, or to a job")
			}
			if text == "clear" {
				text = ""
			}
			t.Clear(text)
			return nil
		}}, stats.Metric("lustre_job"), stats.Label{Name: "component", Value: component}, stats.Label{Name: "target", Value: target})
	r.Param(path+".job_cleanup_interval", "Seconds that a job may do nothing before its line goes.",
		func() string { return strconv.FormatInt(int64(t.Cleanup()/time.Second), 10) }, func(text string) error {
			n, err := strconv.Atoi(strings.TrimSpace(text))
			if err != nil || n < 1 || n > 86400*365 {
				return status.Errorf(status.Invalid, "job_cleanup_interval is 1 to %d seconds", 86400*365)
			}
			t.SetCleanup(time.Duration(n) * time.Second)
			return nil
		})
}
