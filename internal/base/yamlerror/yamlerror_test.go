package yamlerror

import (
	"fmt"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"
)

func TestExplain(t *testing.T) {
	for text, want := range map[string]string{
		"a: 1\n\tb: 2\n":    "2 is indented with a tab",
		"a:\u00a01\nb: 2\n": "1 has a no-break space",
		"```yaml\na: 1\n":   "1 found character",
		"a: 1\nb: c: d\n":   "2 mapping values",
		"a: 1\nb: *c\n":     "0 unknown anchor",
	} {
		if got := fmt.Sprintln(Explain([]byte(text), yaml.Unmarshal([]byte(text), new(yaml.Node)))); !strings.HasPrefix(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
