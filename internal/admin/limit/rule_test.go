package limit

import (
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/stats"
)

func TestParse(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        Rule
		refusal     string
	}{
		{name: "user", value: "ops=5 uid=1000", want: Rule{Kind: UID, Match: "1000", Ops: 5}},
		{name: "both", value: "ops=5 bandwidth=2M gid=0", want: Rule{Kind: GID, Match: "0", Ops: 5, Bandwidth: 2 << 20}},
		{name: "blanks", value: "ops=1 jobid=a ops=2 *", want: Rule{Kind: JobID, Match: "a ops=2 *", Ops: 1}},
		{name: "a.b", value: "ops=1 uid=1", refusal: "cannot name a limit"},
		{name: "no-rate", value: "uid=1", refusal: "limits nothing"},
		{name: "zero", value: "ops=0 uid=1", refusal: "at least 1"},
		{name: "no-unit", value: "bandwidth=100 uid=1", refusal: "give 1M to 1T"},
		{name: "large-id", value: "ops=1 uid=4294967296", refusal: "give a number"},
		{name: "pattern", value: "ops=1 jobid=a[", refusal: "is no pattern"},
		{name: "escape", value: "ops=1 jobid=\x1b", refusal: "printable"},
		{name: "kind", value: "ops=1 project=1", refusal: "choose uid"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := Parse(stats.Setting{Pattern: Prefix + c.name, Value: c.value})
			if c.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Fatalf("error %v, want %q", err, c.refusal)
				}
				return
			}
			c.want.Name = c.name
			if err != nil || got != c.want {
				t.Fatalf("got %#v, %v; want %#v", got, err, c.want)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	f.Add("limit.a", "ops=5 bandwidth=1.5G jobid=dd.* x")
	f.Fuzz(func(t *testing.T, name, value string) {
		r, err := Parse(stats.Setting{Pattern: name, Value: value})
		if err != nil {
			return
		}
		if again, err := Parse(r.Setting()); err != nil || again != r {
			t.Fatalf("%#v comes back as %#v, %v", r, again, err)
		}
	})
}
