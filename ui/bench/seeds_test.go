package bench

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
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

// TestSeeds runs every spell once. Of the results it looks at those that do not depend on speed.
func TestSeeds(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and /dev/fuse")
	}
	if raceOn && testing.Short() {
		t.Skip("takes minutes under the race detector; make test runs it without")
	}
	t.Setenv("GORACE", "atexit_sleep_ms=0") // Forty processes would each sleep for a second.
	var out bytes.Buffer
	cmd, dir := NewCommand(), t.TempDir()
	cmd.SetOut(&out)
	cmd.SetArgs([]string{"seeds", "--json", "--files=200", "--minutes=0", "--slice=1ms", dir})
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	var r seedsReport
	if err := json.Unmarshal(out.Bytes(), &r); err != nil || len(r.Experiments) != 5 {
		t.Fatal(err, &out)
	}
	for i, ticket := range []string{"LU-11164", "LU-7689", "LU-13239", "LU-3966", "COS"} {
		if e := r.Experiments[i]; e.Ticket != ticket || e.Holds || len(e.Table) == 0 { // So few rounds prove nothing.
			t.Errorf("%s:\n%v", ticket, e)
		}
	}
	if text := r.Experiments[2].String(); !strings.Contains(text, "2.00 -> 1.00") || strings.Count(text, "exactly 1  holds") != 3 {
		t.Errorf("the puts of a create:\n%s", text)
	}
	if err := mustBeEmpty(dir); err != nil {
		t.Error(err)
	}
}
