package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
)

func TestScheduleRotatesAndEndsAtAnError(t *testing.T) {
	for name, c := range map[string]struct {
		failingRound int
		want         string
	}{
		"all rounds":    {-1, "(012)(120)(201)"},
		"a slice fails": {1, "(012)(1"},
	} {
		trace := ""
		s := schedule{order: rotating(3), while: upTo(3), after: func() { trace += ")" }}
		s.before = func() error {
			trace += "("
			return nil
		}
		err := s.run(func(round, arm int) error {
			trace += fmt.Sprint(arm)
			if round == c.failingRound {
				return errNoTurns
			}
			return nil
		})
		if trace != c.want || (err != nil) != (c.failingRound >= 0) {
			t.Errorf("%s: %s, %v", name, trace, err)
		}
	}
}

func TestSystemsStayOnlyAfterAFailure(t *testing.T) {
	for name, c := range map[string]struct {
		system          string
		atStart, atWork error
		entriesLeft     int
	}{
		"success":        {system: processes},
		"a failed start": {system: processes, atStart: io.EOF, entriesLeft: 1},
		"failed work":    {system: processes, atWork: io.EOF, entriesLeft: 1},
		"a user's mount": {system: given, atWork: io.EOF},
	} {
		dir := t.TempDir()
		starters := func(_ context.Context, base string) ([]starter, error) {
			return []starter{func() (*system, error) { return &system{name: c.system, base: base + "/s"}, c.atStart }}, nil
		}
		_, err := withSystems(t.Context(), dir, starters, func([]*system) error { return c.atWork })
		left, _ := os.ReadDir(dir)
		if !errors.Is(err, cmp.Or(c.atStart, c.atWork)) || len(left) != c.entriesLeft {
			t.Errorf("%s: %v, and leaves %v", name, err, left)
		}
	}
}
