package bench

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestPairedRounds: a known ratio is found through drift, noise, stalls and an advantage for the first slice of a round, and rounds end by the width.
func TestPairedRounds(t *testing.T) {
	for ratio, holds := range map[float64]bool{1: true, 0.96: false} {
		p, c := pairing{deadline: time.Now().Add(time.Hour)}, &comparison{Bar: 0.98}
		random, n := rand.New(rand.NewPCG(1, 2)), 0
		slice := func(arm int) (piece, error) {
			rate := 1e4 * [2]float64{ratio, 1}[arm] * (2 + math.Sin(float64(n)/50)) * (1 + 0.05*random.NormFloat64())
			if n++; n%4 == 1 {
				rate *= 1.05
			}
			if random.IntN(50) == 0 {
				rate = 0
			}
			return piece{count: int64(rate), elapsed: time.Second}, nil
		}
		err := p.settle(t.Context(), spellOf(func() (err error) {
			for i := 0; i < 200 && err == nil; i++ {
				err = p.round(c, slice)
			}
			return err
		}, c))
		if err != nil || c.Holds != holds || c.width() > widthJudged || math.Abs(c.Ratio-ratio) > 0.018 {
			t.Errorf("true ratio %v: %v: %v", ratio, c, err)
		}
	}
}

func TestLimitsAreTheBootstraps(t *testing.T) {
	var c comparison
	var ours, control []float64
	for i := range int64(101) {
		c.add([2]piece{{count: 950 + i, elapsed: time.Second}, {count: 1000, elapsed: time.Second}})
		ours, control = append(ours, float64(950+i)), append(control, 1000)
	}
	c.judge()
	if want := pairedRatio(ours, control, 1); c.Ratio != want.Estimate || math.Abs(c.Low-want.Low) > 0.0011 || math.Abs(c.High-want.High) > 0.0011 {
		t.Errorf("%v, by resampling %v", &c, want)
	}
}

func TestSeedHoldsOnlyIfAllDoes(t *testing.T) {
	for failing := range 4 {
		var r seedReport
		r.about(1, "central").Holds, r.compare(1, "further").Holds = failing != 1, failing != 2
		r.require("condition", 0, "", failing != 3)
		if r.conclude(0); r.Holds != (failing == 0) {
			t.Errorf("case %d:\n%v", failing, &r)
		}
	}
}

// addRounds adds rounds whose ratios are spread evenly around a middle, both in thousandths.
func addRounds(c *comparison, rounds, middle, spread int64) {
	for i := range rounds {
		ours := middle - spread + 2*spread*i/max(rounds-1, 1)
		c.add([2]piece{{count: ours, elapsed: time.Second}, {count: 1000, elapsed: time.Second}})
	}
	c.judge()
}

func TestRateFailsOnlyBelowItsBar(t *testing.T) {
	for name, k := range map[string]struct {
		bar                    float64
		rounds, middle, spread int64
		holds                  bool
		verdict                seedVerdict
	}{
		"the control loses":                 {1, 51, 1060, 50, true, seedReproduced},
		"the estimate alone is below":       {1, 51, 990, 90, true, seedInconclusive},
		"the interval is wide":              {0.99, 51, 1000, 300, true, seedInconclusive},
		"exactly the bar":                   {0.98, 51, 980, 0, true, seedInconclusive},
		"the whole interval is below":       {0.99, 51, 960, 50, false, seedInconclusive},
		"a gain that is claimed is missing": {1.05, 51, 1000, 50, false, seedNoCost},
		"too few rounds to fail":            {0.99, 39, 960, 50, true, seedInconclusive},
		"no round":                          {0.99, 0, 0, 0, false, seedInconclusive},
	} {
		t.Run(name, func(t *testing.T) {
			var r seedReport
			addRounds(r.about(k.bar, "rate"), k.rounds, k.middle, k.spread)
			r.conclude(0)
			if r.Holds != k.holds || r.Verdict != k.verdict {
				t.Errorf("want holds %v and %q:\n%v", k.holds, k.verdict, &r)
			}
		})
	}
}

func TestCountDecidesWhateverTheRate(t *testing.T) {
	for count, holds := range map[float64]bool{4: true, 4.1: false} {
		var r seedReport
		addRounds(r.about(1, "rate"), 51, 2000, 0)
		r.atMost("count", count, 4)
		r.conclude(0)
		if r.Holds != holds {
			t.Errorf("want holds %v:\n%v", holds, &r)
		}
	}
}

// TestLowRateIsConfirmed: after the deadline only a ratio below its bar gets further rounds.
func TestLowRateIsConfirmed(t *testing.T) {
	for name, k := range map[string]struct {
		rounds, first, later int64 // of the first spell; the ratios in it and after it, in thousandths
		wantRounds           int
		holds                bool
	}{
		"no loss":              {10, 1000, 0, 10, true},
		"a loss in few rounds": {10, 900, 900, 40, false},
		"a loss in many":       {50, 900, 900, 100, false},
		"a bad moment":         {10, 900, 1000, 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			p, c := pairing{minutes: 1}, new(seedReport).compare(0.98, "rate")
			err := p.decide(t.Context(), spellOf(func() error {
				if len(c.Rounds) == 0 {
					addRounds(c, k.rounds, k.first, 10)
				} else {
					addRounds(c, 10, k.later, 10)
				}
				return nil
			}, c))
			if err != nil || c.Holds != k.holds || len(c.Rounds) != k.wantRounds {
				t.Errorf("%v, %v; want holds %v after %d rounds", c, err, k.holds, k.wantRounds)
			}
		})
	}
}

func TestRatioWithFewestRoundsIsNext(t *testing.T) {
	var spells []spell
	for _, rounds := range []int64{20, 5, 60} {
		c := &comparison{Bar: 1}
		addRounds(c, rounds, 1000, 500)
		spells = append(spells, spellOf(nil, c))
	}
	if next := neediest(spells); next != 1 {
		t.Errorf("spell %d is next", next)
	}
}

func TestQuotaCondition(t *testing.T) {
	for name, k := range map[string]struct {
		first, rest, spread int64 // of the points' ratios, in thousandths
		rounds              int64
		holds               bool
	}{
		"no cost":                           {1000, 1000, 50, 51, true},
		"a point is low within its limits":  {970, 995, 50, 51, true},
		"a point is wholly below the bar":   {950, 1000, 50, 51, false},
		"together at the bar, but not sure": {982, 982, 50, 51, true},
		"only together below the bar":       {970, 970, 50, 51, false},
		"exactly the bar":                   {980, 980, 0, 51, true},
	} {
		t.Run(name, func(t *testing.T) {
			var r seedReport
			var spells []spell
			for point := range 10 {
				c, middle := r.about(quotaBar, "point %d", point), k.rest
				if point == 0 {
					middle = k.first
				}
				addRounds(c, k.rounds, middle, k.spread)
				spells = append(spells, spellOf(nil, c))
			}
			new(pairing).pooled(r.compare(quotaBar, "all points"), spells)
			r.conclude(0)
			if r.Holds != k.holds {
				t.Errorf("want holds %v:\n%v", k.holds, &r)
			}
		})
	}
}

func TestSeedVerdict(t *testing.T) {
	for _, k := range []struct {
		name           string
		bar, low, high float64
		rounds         int
		want           seedVerdict
	}{
		{"control loses", 1, 1.001, 1.2, 40, "reproduced"},
		{"too few rounds", 1, 1.1, 1.2, 39, "inconclusive"},
		{"interval touches 1", 1, 1, 1.02, 40, "no cost found"},
		{"control may lose much", 1, 0.998, 1.09, 40, "inconclusive"},
		{"no gain is claimed", 0.98, 0.998, 1.09, 40, "no cost found"},
		{"strake may lose much", 0.98, 0.95, 1.01, 40, "inconclusive"},
		{"strake loses", 0.98, 0.985, 0.995, 40, "inconclusive"},
	} {
		t.Run(k.name, func(t *testing.T) {
			var r seedReport
			r.about(1, "clear").outcome = outcome{Ratio: 2, Low: 1.9, High: 2.1, Rounds: make([][2]float32, 40)}
			r.about(k.bar, "weakest").outcome = outcome{Ratio: (k.low + k.high) / 2, Low: k.low, High: k.high, Rounds: make([][2]float32, k.rounds)}
			r.compare(0, "only shown")
			if r.conclude(0); r.Verdict != k.want || r.VerdictOf != "weakest" {
				t.Errorf("%s by %q, want %s", r.Verdict, r.VerdictOf, k.want)
			}
		})
	}
}

// TestSliceContainsItsSteps: a slice lasts until its slowest worker is idle, and counts every step that began in it.
func TestSliceContainsItsSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run, stop := gang{workers: 2, step: func(worker, n int) error {
			time.Sleep([]time.Duration{2, 7}[worker] * time.Second)
			if n == []int{10, 4}[worker] {
				return []error{errNoTurns, os.ErrPermission}[worker]
			}
			return nil
		}}.start(t.Context())
		defer stop()
		for range 2 {
			if rate, err := run(10 * time.Second); err != nil || rate.Count != 7 || rate.Elapsed != 14*time.Second {
				t.Errorf("%+v, %v; want 7 steps in 14 s", rate, err)
			}
		}
		if _, err := run(10 * time.Second); err != os.ErrPermission {
			t.Errorf("%v hides a worker's failure", err)
		}
	})
}

// TestSeeds runs every spell once. Of the results it looks at those that do not depend on speed.
func TestSeeds(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	if raceOn && testing.Short() {
		t.Skip("takes minutes under the race detector; make test-full runs it without")
	}
	t.Setenv("GORACE", "atexit_sleep_ms=0") // Forty processes would each sleep for a second.
	var out bytes.Buffer
	cmd, dir := NewCommand(), t.TempDir()
	cmd.SetOut(&out)
	cmd.SetArgs([]string{"seeds", "--json", "--files=200", "--minutes=0", "--slice=1ms", "--write-slice=1ms", dir})
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	var r seedsReport
	if err := json.Unmarshal(out.Bytes(), &r); err != nil || len(r.Experiments) != 5 {
		t.Fatal(err, &out)
	}
	for i, ticket := range []string{"LU-11164", "LU-7689", "LU-13239", "LU-3966", "COS"} {
		if e := r.Experiments[i]; e.Ticket != ticket || e.Verdict != "inconclusive" || len(e.Table) == 0 { // So few rounds prove nothing.
			t.Errorf("%s:\n%v", ticket, e)
		}
	}
	words := strings.Join(strings.Fields(r.Experiments[2].String()), " ") // The width of a column depends on all its rows.
	if !strings.Contains(words, "2.00 -> 1.00") || strings.Count(words, "exactly 1 holds") != 3 {
		t.Errorf("the puts of a create:\n%v", r.Experiments[2])
	}
	for _, c := range r.Experiments[4].Conditions {
		if !c.Holds {
			t.Errorf("COS: %+v", c)
		}
	}
	if e := r.Experiments[3]; !strings.HasSuffix(e.VerdictOf, "in the MDT, on/global lock") || e.Comparisons[0].Ratio <= 0 {
		t.Errorf("the global lock:\n%v", e)
	}
	for _, e := range r.Experiments[1:] {
		if !slices.ContainsFunc(e.Comparisons, func(c *comparison) bool { return c.CommitShare > 0 }) {
			t.Errorf("%s: no slice has waited for its commit", e.Ticket)
		}
	}
	if err := mustBeEmpty(dir); err != nil {
		t.Error(err)
	}
}
