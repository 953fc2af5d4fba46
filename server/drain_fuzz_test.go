package server

import (
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/status"
)

// FuzzDrainOrder: an order is work or is invalid, and only list takes an argument. Reading one touches no node.
func FuzzDrainOrder(f *testing.F) {
	verbs := []string{"close", "open", "count", "move", "unused", "remove", "list"}
	for _, seed := range slices.Concat(verbs, []string{"", "remove not", "list [0x200000401:0x1:0x0]", "list [", "list ::"}) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, order string) {
		w, err := drain{}.parse(order)
		if (w == nil) != (status.Of(err) == status.Invalid) || !strings.HasPrefix(order, "list ") && (err == nil) != slices.Contains(verbs, order) {
			t.Errorf("%q: work %t, %v", order, w != nil, err)
		}
	})
}
