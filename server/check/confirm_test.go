package check

import "testing"

func TestUsageIsWrongOnlyIfTwoRoundsAgree(t *testing.T) {
	usage := func(figures string, settled bool) *issue {
		return &issue{settled: settled, finding: Finding{Kind: "usage", Detail: figures}}
	}
	for previous, want := range map[*issue]bool{nil: false, usage("4, 5", true): true, usage("4, 5", false): false, usage("7, 6", true): false} {
		if got := usage("4, 5", true).confirms(previous); got != want {
			t.Errorf("after %+v: %v", previous, got)
		}
	}
}
