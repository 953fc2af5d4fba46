package process

import "testing"

func TestDirtyDataFollowsTheMemory(t *testing.T) {
	for _, tc := range []struct {
		name   string
		memory uint64
		want   int64
	}{
		{name: "unknown", memory: 0, want: 256 << 20},
		{name: "large", memory: 64 << 30, want: 256 << 20},
		{name: "small", memory: 512 << 20, want: 64 << 20},
		{name: "tiny", memory: 128 << 20, want: 32 << 20},
	} {
		if got := newCache(tc.memory).Limit(); got != tc.want {
			t.Errorf("%s: %d bytes, want %d", tc.name, got, tc.want)
		}
	}
}
