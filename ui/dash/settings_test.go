package dash

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/stats"
)

func TestPlanOfAnErasureCode(t *testing.T) {
	registry := stats.NewRegistry()
	s := &Server{opts: Options{Registry: registry}, feed: &feed{registry: registry, reporter: &reporter{}}}
	for name, c := range map[string]struct {
		body string
		want []string // in the command; nil for a refusal
	}{
		"a code":      {`{"defaultEc":" 4+2"}`, []string{"lod.*.default_ec=4+2"}},
		"none":        {`{"defaultEc":"none"}`, []string{"lod.*.default_ec=none"}},
		"and a delay": {`{"defaultEc":"2+1","ecDelaySec":"1h"}`, []string{"default_ec=2+1", "lod.*.ec_delay=3600"}},
		"no code":     {`{"defaultEc":"4+3"}`, nil},
	} {
		var change settingsChange
		if err := json.Unmarshal([]byte(c.body), &change); err != nil {
			t.Fatal(err)
		}
		var p plan
		if err := s.planSettings(nil, &change, &p); (err != nil) != (c.want == nil) {
			t.Errorf("%s: %v", name, err)
		}
		for _, want := range c.want {
			if !strings.Contains(p.Command, want) {
				t.Errorf("%s: %q lacks %q", name, p.Command, want)
			}
		}
	}
}
