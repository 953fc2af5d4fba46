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
