package redundancy

import "testing"

func TestUsable(t *testing.T) {
	for _, c := range []struct {
		available []uint64
		copies    int
		want      uint64
	}{
		{nil, 2, 0}, {[]uint64{10, 30}, 1, 40}, {[]uint64{10, 10, 10}, 2, 15}, {[]uint64{100, 10, 20}, 2, 30},
		{[]uint64{100, 10, 20}, 3, 10}, {[]uint64{10}, 2, 10}, {[]uint64{0, 10}, 2, 0},
	} {
		if got := Usable(c.available, c.copies); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestUsableByDefault(t *testing.T) {
	code := Coding{Default: "2+1", DefaultMirrors: 2, DefaultDomains: 3}
	for name, c := range map[string]struct {
		coding    Coding
		available []uint64
		want      uint64
		coded     bool
	}{
		"no code":          {Coding{}, []uint64{30, 30, 30}, 90, false},
		"a code":           {code, []uint64{30, 30, 30}, 60, true},
		"a spare domain":   {code, []uint64{30, 30, 30, 30}, 80, true},
		"a small domain":   {code, []uint64{30, 30, 10}, 20, true},
		"too few for code": {code, []uint64{30, 30}, 30, false},
	} {
		s := Status{DefaultCopies: 1, Coding: c.coding}
		if got, coded := s.UsableByDefault(c.available); got != c.want || coded != c.coded {
			t.Errorf("%s: %d, %v", name, got, coded)
		}
	}
}
