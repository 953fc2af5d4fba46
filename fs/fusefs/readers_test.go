package fusefs

import "testing"

// TestReadersFollowTheProcessors also holds the override by which the suite reaches the readers of a large host.
func TestReadersFollowTheProcessors(t *testing.T) {
	for cpus, want := range map[string]int{"1": 1, "7": 1, "8": 2, "16": 4, "256": turnsMax} {
		t.Setenv("STRAKE_TEST_FUSE_CPUS", cpus)
		var s turns
		if s.init(nil, nil, nil); s.most != want {
			t.Errorf("%s processors: %d readers, want %d", cpus, s.most, want)
		}
	}
}
