package space_test

import (
	"testing"

	"github.com/strakefs/strake/internal/rules/space"
)

const gib = 1 << 30

func TestDecisionsCountWhatTheTrashWouldFree(t *testing.T) {
	for name, c := range map[string]struct {
		account     space.Account
		usedPercent float64
		level       space.Level
		tight       bool
	}{
		"half empty":              {space.Account{Total: 100 * gib, Free: 50 * gib, Avail: 50 * gib}, 50, space.Ample, false},
		"with a reserve":          {space.Account{Total: 110 * gib, Free: 25 * gib, Avail: 15 * gib}, 85, space.Short, false},
		"full of files":           {space.Account{Total: 100 * gib, Free: gib, Avail: gib}, 99, space.Scarce, true},
		"full of trash":           {space.Account{Total: 100 * gib, Free: gib, Avail: gib, Purgeable: 49 * gib}, 50, space.Ample, false},
		"an estimate is too high": {space.Account{Total: 100 * gib, Free: 10 * gib, Purgeable: 200 * gib}, 0, space.Ample, false},
		"unknown":                 {space.Account{}, 0, space.Ample, false},
	} {
		a := c.account
		if a.UsedPercent() != c.usedPercent || a.Level() != c.level || a.IsTight() != c.tight {
			t.Errorf("%s: %v %% used, level %d, tight %v; want %v, %d, %v", name, a.UsedPercent(), a.Level(), a.IsTight(), c.usedPercent, c.level, c.tight)
		}
	}
}

// Otherwise the trash would keep an OST full, or a decision would be made without the figure that it needs.
func TestLevelsAreInOrder(t *testing.T) {
	for total := uint64(64 << 20); total < 1<<50; total *= 2 {
		a := space.Account{Total: total}
		a.Avail = a.TrashHeadroom()
		a.Free = a.Avail
		if a.IsFull(true) || !a.Fits(0) {
			t.Errorf("a disk of %d bytes is full with the trash's headroom", total)
		}
		for percent := range uint64(101) {
			a.Avail = total / 100 * percent
			a.Free = a.Avail
			if acts := a.Level() != space.Ample || a.IsTight() || a.UsedPercent() >= 80; acts && !a.IsWorthASurvey() {
				t.Errorf("a disk of %d bytes with %d %% free is not surveyed", total, percent)
			}
		}
	}
}
