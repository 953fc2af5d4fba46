package bench

import (
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strakefs/strake/internal/base/units"
)

func TestFlagSpellings(t *testing.T) {
	for flag, cases := range map[pflag.Value]map[string]string{
		sizeFlag(new(int64), 0, 0, mostBytes):        {"4KIB": "4k", "1.5T": "1536g", "100GB": "100g"},
		scaledFlag(new(int64), 0, 1<<20):             {"512": "512", "0x10": "16", "1.5G": "1536"},
		new(secondsFlag):                             {"0.5": "500ms", "1m30": "1m30s", "1d": "24h0m0s"},
		units.NewDurationFlag(new(time.Duration), 0): {"0": "0s", "-1s": "-1s", "1d": "24h0m0s"},
	} {
		for text, want := range cases {
			if err := flag.Set(text); err != nil || flag.String() != want {
				t.Errorf("%s: %v, %v; want %s", text, flag, err, want)
			}
		}
	}
}
