package process

import "testing"

func TestHeadroomIsForBusySmallHeaps(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct{ got, want int }{
		"starting":   {gcPercent(3*mib, 20*mib, 500*mib), 100},
		"idle":       {gcPercent(8*mib, 9000*mib, mib), 100},
		"working":    {gcPercent(8*mib, 9000*mib, 8*mib), 200},
		"busy":       {gcPercent(8*mib, 9000*mib, 500*mib), 800},
		"large heap": {gcPercent(100*mib, 9000*mib, 500*mib), 100},
	} {
		if c.got != c.want {
			t.Errorf("%s: %d, want %d", name, c.got, c.want)
		}
	}
}
