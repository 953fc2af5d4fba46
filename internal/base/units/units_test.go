package units

import (
	"testing"
	"time"
)

func TestSize(t *testing.T) {
	for text, want := range map[string]uint64{
		"0": 0, "010": 10 << 10, "123B": 123, "1.5T": 3 << 39, "100GB": 100 << 30, " 4 MiB\r\n": 4 << 20, ".5k": 512, "0.0001k": 1,
		"18446744073709551615B": 1<<64 - 1,
	} {
		if got, err := Size(text, 1024); err != nil || got != want {
			t.Errorf("%q: %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "5", "1.5", "k", "-1k", "1,5G", "1b", "1e3", "16E", "1kk", "1\u212a"} {
		if got, err := Size(text, 0); err == nil {
			t.Errorf("%q is accepted as %d", text, got)
		}
	}
}

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "0s": 0, "1h30m": 90 * time.Minute, "90 min": 90 * time.Minute, "1d": day, "1.5d": 36 * time.Hour, "1w 2d12h": 228 * time.Hour,
	} {
		if got, err := Duration(text, 0); err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", "-1s", "1w5", "1M", "1 month", "99999999w"} {
		if got, err := Seconds(text); err == nil {
			t.Errorf("%q is accepted as %d s", text, got)
		}
	}
	for text, want := range map[string]uint64{"30": 30, "1ms": 1} {
		if got, err := Seconds(text); err != nil || got != want {
			t.Errorf("%q: %d s, %v; want %d", text, got, err, want)
		}
	}
}
