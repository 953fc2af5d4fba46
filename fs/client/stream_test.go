package client

import "testing"

func TestPagesAreDroppedBehindStreamsOnly(t *testing.T) {
	const cached, length = 16 * mib, 44 * mib
	for _, c := range []struct {
		name                string
		size, step, dropped uint64
	}{
		{"in order", mib, mib, 0},
		{"one of four writers", 47008, 4 * 47008, 24 * mib},
		{"small writes", 4096, 4096, 0},
		{"far apart", mib, 3 * mib, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var s stream
			for pass := range 2 {
				sum := uint64(0)
				for off := uint64(0); off < length; off += c.step {
					e := s.wrote(off, c.size, cached)
					if !e.Empty() && (e.Start != cached+sum || e.End > off) {
						t.Fatalf("the write at %d drops %v", off, e)
					}
					sum += e.Len()
				}
				if sum != c.dropped {
					t.Errorf("pass %d drops %d bytes, want %d", pass, sum, c.dropped)
				}
			}
		})
	}
}
