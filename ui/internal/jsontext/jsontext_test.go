package jsontext

import (
	"encoding/json"
	"strconv"
	"testing"
	"time"
	"unicode/utf8"
)

func TestExactReachesEveryString(t *testing.T) {
	type embedded struct{ Name string }
	type value struct {
		embedded
		List []any
		Map  map[string]*string
		None []string
		When time.Time
	}
	name := "c\xfd"
	v := &value{embedded: embedded{"a\xff"}, List: []any{"a\xfe", 1, `plain "ü" \xff`}, Map: map[string]*string{"b\xff": &name}}
	got, err := json.Marshal(Exact(v))
	want := `{"Name":"\"a\\xff\"","List":["\"a\\xfe\"",1,"plain \"ü\" \\xff"],"Map":{"\"b\\xff\"":"\"c\\xfd\""},"None":null,"When":"0001-01-01T00:00:00Z"}`
	if err != nil || string(got) != want {
		t.Errorf("got  %s, %v\nwant %s", got, err, want)
	}
	if v.Name != "a\xff" || v.List[0] != "a\xfe" || name != "c\xfd" {
		t.Errorf("the original was changed: %+v", v)
	}
}

// FuzzString holds that the name can be had back, so that no two names share a form.
func FuzzString(f *testing.F) {
	for _, name := range []string{"", "a", "a\xff", `"a\xff"`, `"\"a\\xff\""`, `"a"`, `"a\xFF"`, "\ufffd"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		form := String(name)
		back := form
		if needsQuotes(form) {
			back, _ = strconv.Unquote(form)
		}
		if !utf8.ValidString(form) || back != name {
			t.Errorf("%q becomes %q, and that %q", name, form, back)
		}
	})
}
