package bench

import (
	"fmt"
	"math"
	"time"
)

// The two arms of a comparison.
const (
	armOurs = iota
	armControl
)

// How well a ratio is to be known: the distance from it to the further one of its 95 % limits, as a part of it.
const (
	// widthSettled is what is asked of every ratio with a bar.
	widthSettled = 0.01
	// widthJudged is where rounds end if there is time: of thirty ratios that are known to 1 %, one is off by more than that.
	widthJudged = 0.006
	// widthClose is for a bar that allows a cost of 1 % at most.
	widthClose = 0.003
	// widthShown is for ratios without a bar.
	widthShown = 0.03
)

const (
	// leastRounds are needed for a verdict: limits from fewer are narrow by chance.
	leastRounds = 40
	// shownMost is the time of an arm after which a ratio without a bar leaves the rest to those that have one.
	shownMost = 1500 * time.Millisecond
	// lowSlack is how far below its bar the lower limit of a ratio may be.
	lowSlack = 0.02
)

// barRule says which part of a ratio's interval has to reach its bar.
type barRule int

const (
	// byEstimate wants the ratio at the bar, and its lower limit within lowSlack of it.
	byEstimate barRule = iota
	// byUpperLimit fails only a ratio whose whole interval, from leastRounds or more, lies below the bar.
	byUpperLimit
)

// comparison is one rate in two arms, measured in paired rounds.
type comparison struct {
	Name string  `json:"name"`
	Bar  float64 `json:"bar,omitempty"` // 0: the ratio is only shown
	outcome
	Settled bool `json:"settled"` // the limits are within widthSettled
	// Overall is the ratio of Rates, which are of all rounds together: it has what strikes few rounds, and their noise.
	Overall float64    `json:"overall_ratio"`
	Rates   [2]float64 `json:"per_second"`
	CPU     [2]float64 `json:"server_cpu_seconds"` // for an operation
	// CommitShare is the part of the slices' time that was spent waiting for their closing commits, where that is measured.
	CommitShare float64 `json:"commit_share,omitempty"`

	rule                  barRule
	sums                  [2]piece
	commitTime, sliceTime time.Duration
}

// noteCommit records that a slice of some length has ended with a wait for its commit.
func (c *comparison) noteCommit(wait, length time.Duration) {
	c.commitTime, c.sliceTime = c.commitTime+wait, c.sliceTime+length
	c.CommitShare = c.commitTime.Seconds() / c.sliceTime.Seconds()
}

// outcome is the median of the rounds' ratios, ours to the control's, with its 95 % limits.
type outcome struct {
	Ratio  float64      `json:"ratio"`
	Low    float64      `json:"low"`
	High   float64      `json:"high"`
	Holds  bool         `json:"holds"`
	Rounds [][2]float32 `json:"rounds"` // operations per second, ours and the control's
}

func (o outcome) interval() interval { return interval{o.Ratio, o.Low, o.High} }

func (p piece) plus(q piece) piece {
	return piece{p.count + q.count, p.elapsed + q.elapsed, p.cpu + q.cpu}
}

// take adds paired rounds, up to the first slice that fails.
func (c *comparison) take(while func(done int) bool, slice func(arm int) (piece, error)) error {
	var sums [2]piece
	enter := func() {
		c.add(sums)
		sums = [2]piece{}
	}
	return schedule{order: paired, while: while, after: enter}.run(func(_, arm int) error {
		done, err := slice(arm)
		sums[arm] = sums[arm].plus(done)
		return err
	})
}

// add enters a round. An arm that stood still counts as one operation, so that the round has a ratio; if both did, it has none.
func (c *comparison) add(round [2]piece) {
	var rates [2]float32
	for arm, p := range round {
		c.sums[arm] = c.sums[arm].plus(p)
		p.count = max(p.count, 1)
		rates[arm] = float32(p.rate())
	}
	if round[armOurs].count+round[armControl].count > 0 {
		c.Rounds = append(c.Rounds, rates)
	}
}

// judge brings the figures up to date with the rounds.
func (c *comparison) judge() {
	n := len(c.Rounds)
	if n == 0 {
		return
	}
	ratios := make([]float64, n)
	for i, r := range c.Rounds {
		ratios[i] = float64(r[armOurs]) / float64(r[armControl])
	}
	ratio := medianInterval(ratios)
	c.Ratio = ratio.Estimate
	c.Low = ratio.Low
	c.High = ratio.High
	c.Settled = n >= leastRounds && c.width() <= widthSettled
	c.Holds = c.Bar == 0 || c.meetsBar()
	for arm, sum := range c.sums {
		c.Rates[arm], c.CPU[arm] = sum.rate(), sum.cpuPerOp()
	}
	if c.Rates[armControl] > 0 {
		c.Overall = c.Rates[armOurs] / c.Rates[armControl]
	}
}

func (c *comparison) meetsBar() bool {
	enough := len(c.Rounds) >= leastRounds
	if c.rule == byEstimate {
		return enough && c.interval().meets(c.Bar)
	}
	return !enough || !c.belowBar()
}

// belowBar reports whether there is an interval, and all of it lies below the bar.
func (c *comparison) belowBar() bool { return len(c.Rounds) > 0 && c.High < c.Bar }

func (c *comparison) width() float64 { return max(c.High-c.Ratio, c.Ratio-c.Low) / c.Ratio }

// need is how many times wider the limits are than they should be. It does not depend on which side of its bar the ratio is.
func (c *comparison) need() float64 {
	switch {
	case len(c.Rounds) == 0:
		return math.Inf(1)
	case c.Bar > 0 && len(c.Rounds) < leastRounds:
		return math.MaxFloat32 / float64(len(c.Rounds)) // Above any width, and most for the fewest rounds.
	case c.Bar == 0 && c.sums[armOurs].elapsed > shownMost:
		return 0
	case c.Bar == 0:
		return c.width() / widthShown
	case c.Bar >= 0.99 && c.Bar < 1:
		return c.width() / widthClose
	}
	return c.width() / widthJudged
}

// comparisonHead names the columns of comparison.String, which are for a tabwriter.
const comparisonHead = "ours/control\tper second\tserver CPU, us\trounds\tratio (95 % limits)\toverall\tbar"

func (c *comparison) String() string {
	verdict := "-"
	if c.Bar > 0 {
		limit := map[barRule]string{byUpperLimit: " at the upper limit"}[c.rule]
		if verdict = fmt.Sprintf("%.2f%s %s", c.Bar, limit, holdsText(c.Holds)); !c.Settled {
			verdict += ", not known to 1 %"
		}
	}
	cpu := "-"
	if c.CPU[armOurs] > 0 {
		cpu = fmt.Sprintf("%.1f / %.1f", 1e6*c.CPU[armOurs], 1e6*c.CPU[armControl])
	}
	return fmt.Sprintf("%s\t%.0f / %.0f\t%s\t%d\t%v\t%.3f\t%s", c.Name, c.Rates[armOurs], c.Rates[armControl],
		cpu, len(c.Rounds), c.interval(), c.Overall, verdict)
}

func holdsText(holds bool) string {
	if holds {
		return verdictHolds
	}
	return verdictNot
}
