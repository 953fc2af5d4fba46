package osp

import (
	"testing"

	"github.com/strakefs/strake/fs/layout"
)

func TestNoFileWaitsForAnOSTThatWasGivenUp(t *testing.T) {
	for givenUp, want := range map[bool]shortage{false: shortOfOSTs, true: shortOfSpace} {
		cands := []Candidate{{Index: 0, givenUp: givenUp}, {Index: 1, Up: true, Full: true}}
		if got := shortageOf(cands, &layout.Component{StripeOffset: layout.OffsetAny}); got != want {
			t.Errorf("given up %v: shortage %d, want %d", givenUp, got, want)
		}
	}
}
