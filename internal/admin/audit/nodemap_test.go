package audit

import (
	"testing"

	"github.com/strakefs/strake/fs/stats"
)

func TestNodemapEventsKeepTheirKeys(t *testing.T) {
	for _, c := range []struct{ path, value, cause string }{
		{"mgs.MGS.nodemap", `{"verb":"add","name":"n"}`, "add n"},
		{"nodemap.active", "1", "activate 1"},
		{"nodemap.capability_lifetime", "60", "lifetime 60"},
		{"nodemap.n.squash_uid", "7", "modify n squash_uid 7"},
	} {
		r := stats.NewRegistry()
		Trail{r, "ann on a"}.Set(c.path, []string{c.path}, c.value)
		if e := r.Events(0); len(e) != 1 || e[0].Subject != "nodemaps" || e[0].Title != "were changed" || e[0].Cause != c.cause || e[0].By != "ann on a" {
			t.Errorf("%s: %+v", c.path, e)
		}
	}
}
