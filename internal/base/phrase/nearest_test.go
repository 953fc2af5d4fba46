package phrase

import (
	"path"
	"slices"
	"testing"
)

func TestCorrected(t *testing.T) {
	known := []string{"mgs.snapshot_schedule", "osc.OST1.max_dirty_mb"}
	exists := func(pattern string) bool {
		return slices.ContainsFunc(known, func(name string) bool {
			matches, _ := path.Match(pattern, name)
			return matches
		})
	}
	for typed, want := range map[string]string{
		"mgs.snapshot_shedule": known[0], "ocs.*.max_dirty_mb": "osc.*.max_dirty_mb", "osc.OST2.max_dirty_mb": "", "osc.*.checksums": "",
	} {
		if got := Corrected(typed, known, exists); got != want {
			t.Errorf("%s: %q, want %q", typed, got, want)
		}
	}
}
