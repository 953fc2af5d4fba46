package process

import "testing"

func TestDirtyDataFollowsTheMemory(t *testing.T) {
	for _, tc := range []struct {
		name        string
		memory      uint64
		dirty, kept int64
	}{
		{name: "unknown", memory: 0, dirty: 256 << 20, kept: 256 << 20},
		{name: "huge", memory: 4 << 40, dirty: 8 << 30, kept: 8 << 30},
		{name: "large", memory: 251 << 30, dirty: 2000 << 20, kept: 2000 << 20},
		{name: "usual", memory: 16 << 30, dirty: 256 << 20, kept: 256 << 20},
		{name: "small", memory: 512 << 20, dirty: 64 << 20, kept: 16 << 20},
		{name: "tiny", memory: 128 << 20, dirty: 32 << 20, kept: 4 << 20},
	} {
		if c := newCache(tc.memory); c.Limit() != tc.dirty || c.KeptLimit() != tc.kept {
			t.Errorf("%s: %d and %d bytes, want %d and %d", tc.name, c.Limit(), c.KeptLimit(), tc.dirty, tc.kept)
		}
	}
}
