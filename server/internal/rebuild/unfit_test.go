package rebuild

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/layout"
)

func TestUnfitCopiesAreExcluded(t *testing.T) {
	// copies is as for situationOf. found has a word for each OST: - for no reply, f for foreign, or an mtime, after u if unfinished.
	for name, c := range map[string]struct{ copies, found, want string }{
		"all fit":                  {"01i 12s", "2 1", "primary 0: 0 sync 1 stale"},
		"primary split off":        {"01i 12i", "f 1", "primary 1: 1 sync"},
		"split after a resync":     {"01i 12s", "f 1", "primary 1: 1 sync"},
		"swapped":                  {"01i 12i", "f f", "primary 0: 0 sync 1 sync"},
		"primary half resynced":    {"01i 12i", "u2 2", "primary 1: 0 stale 1 sync"},
		"source stale in backup":   {"01i 12s 23s", "u2 1 2", "primary 2: 0 stale 1 stale 2 sync"},
		"source out of reach":      {"01i 12s 23s", "u2 - 1", "refused"},
		"source not in the backup": {"01i 12s", "u2 1", "refused"},
	} {
		t.Run(name, func(t *testing.T) {
			found := strings.Fields(c.found)
			l := &situationOf("a b c", len(found), c.copies, "restored").file.Layout
			unfit, mtimes := unfitCopies{unfinished: map[layout.Stripe]time.Time{}}, map[layout.Stripe]time.Time{}
			for i, word := range found {
				object, mtime := layout.Stripe{OST: layout.OSTIndex(i)}, time.Unix(int64(word[len(word)-1]), 0)
				switch word[0] {
				case '-':
				case 'f':
					unfit.foreign = append(unfit.foreign, object)
				case 'u':
					unfit.unfinished[object] = mtime
				default:
					mtimes[object] = mtime
				}
			}
			got := "refused"
			for s := range stripesOf(l) {
				if unfit.exclude(s, mtimes, 1) != nil {
					break
				}
				got = fmt.Sprintf("primary %d:", s.primary().OST)
				for _, left := range s.component.Copies {
					got += fmt.Sprintf(" %d %v", left.OST, left.State)
				}
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
