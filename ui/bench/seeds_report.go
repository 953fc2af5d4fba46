package bench

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"
)

// seedsReport is what `strake bench seeds` prints.
type seedsReport struct {
	Machine     machine       `json:"machine"`
	Files       int           `json:"files"`
	Same        bool          `json:"same,omitempty"`
	Seconds     float64       `json:"seconds"`
	Holds       bool          `json:"holds"`
	Experiments []*seedReport `json:"experiments"`
}

// seedReport is one experiment. Its outcome is that of the worst comparison that the ticket is about, but holds only if everything does.
type seedReport struct {
	Ticket  string  `json:"ticket"`
	Title   string  `json:"title"`
	Seconds float64 `json:"seconds"`
	RatioOf string  `json:"ratio_of"`
	outcome
	// Verdict is that of the comparison named by VerdictOf.
	Verdict     seedVerdict     `json:"verdict"`
	VerdictOf   string          `json:"verdict_of"`
	Table       []seedRow       `json:"table"`
	Conditions  []seedCondition `json:"conditions,omitempty"`
	Comparisons []*comparison   `json:"comparisons"`

	central []*comparison
	// deciding are the comparisons with the ticket's control, if those are not the central ones.
	deciding []*comparison
}

// seedRow is a figure of the ticket, "-" where none is known, beside ours.
type seedRow struct {
	Figure string `json:"figure"`
	Ticket string `json:"ticket"`
	Ours   string `json:"ours"`
}

// seedCondition is something that has to hold and is no ratio of rates.
type seedCondition struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Bar   string  `json:"bar"`
	Holds bool    `json:"holds"`
}

// compare enters a comparison, which fails if it gets no round. One with a bar of 0 is only shown.
func (r *seedReport) compare(bar float64, format string, args ...any) *comparison {
	c := &comparison{Name: fmt.Sprintf(format, args...), Bar: bar, rule: byUpperLimit}
	r.Comparisons = append(r.Comparisons, c)
	return c
}

// about enters a comparison that the ticket is about.
func (r *seedReport) about(bar float64, format string, args ...any) *comparison {
	c := r.compare(bar, format, args...)
	r.central = append(r.central, c)
	return c
}

func (r *seedReport) beside(figure, ticket, format string, args ...any) {
	r.Table = append(r.Table, seedRow{figure, ticket, fmt.Sprintf(format, args...)})
}

func (r *seedReport) require(name string, value float64, bar string, holds bool) {
	r.Conditions = append(r.Conditions, seedCondition{name, value, bar, holds})
}

// atMost enters a counted quantity that may reach a limit.
func (r *seedReport) atMost(name string, value, limit float64) {
	r.require(name, value, fmt.Sprint("at most ", limit), value <= limit)
}

func (r *seedReport) conclude(took time.Duration) {
	for _, c := range r.central {
		lower := len(c.Rounds) > 0 && c.Ratio < r.Ratio
		if len(r.Rounds) == 0 || lower {
			r.RatioOf, r.outcome = c.Name, c.outcome
		}
	}
	if r.deciding == nil {
		r.deciding = r.central
	}
	least := weakest(r.deciding)
	r.Verdict, r.VerdictOf = least.verdict(), least.Name
	r.Seconds = took.Seconds()
	for _, c := range r.Comparisons {
		r.Holds = r.Holds && (c.Holds || c.Bar == 0)
	}
	for _, c := range r.Conditions {
		r.Holds = r.Holds && c.Holds
	}
}

func (r *seedReport) String() string {
	text := fmt.Sprintf("%s: %s (%.0f s)\n\nfigure\tticket\there\n", r.Ticket, r.Title, r.Seconds)
	for _, row := range r.Table {
		text += fmt.Sprintf("%s\t%s\t%s\n", row.Figure, row.Ticket, row.Ours)
	}
	text += "\n" + comparisonHead + "\n"
	for _, c := range r.Comparisons {
		text += c.String() + "\n"
	}
	text += "\n"
	for _, c := range r.Conditions {
		text += fmt.Sprintf("%s\t%.4g\t%s\t%s\n", c.Name, c.Value, c.Bar, holdsText(c.Holds))
	}
	return inColumns(text) + fmt.Sprintf("%s %s\nverdict: %s (%s)\n", r.Ticket, holdsText(r.Holds), r.Verdict, r.VerdictOf)
}

// String is the summary below the experiments.
func (r seedsReport) String() string {
	text := fmt.Sprintf("%v\n%d files, %.0f s\n", r.Machine, r.Files, r.Seconds)
	if r.Same {
		text += "both arms were alike (--same): the ratios show the method's noise\n"
	}
	for _, e := range r.Experiments {
		verdict := string(e.Verdict)
		if e.VerdictOf != e.RatioOf {
			verdict += " (" + e.VerdictOf + ")"
		}
		text += fmt.Sprintf("%s\t%s\t%v\t%s\t%s\n", e.Ticket, e.RatioOf, e.interval(), holdsText(e.Holds), verdict)
	}
	return inColumns(text)
}

// inColumns aligns what is separated by tabs.
func inColumns(text string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, text)
	_ = w.Flush() // It is memory.
	return b.String()
}
