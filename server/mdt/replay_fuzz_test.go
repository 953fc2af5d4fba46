package mdt

import (
	"testing"

	"github.com/strakefs/strake/fs/attr"
)

// FuzzRecoveryBytes: without certificates they come back unsealed.
func FuzzRecoveryBytes(f *testing.F) {
	f.Add(append([]byte{notesVersion, 1}, make([]byte, notesFixed-2+8+outcomeSize)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var a replay
		var now attr.Time
		if a.read(b, &now) == nil && notesFixed+8*a.nDeps+len(a.outcomes)/outcomeSize*outcomeSize != len(b) {
			t.Errorf("%d dependencies and %d bytes of outcomes in %d bytes", a.nDeps, len(a.outcomes), len(b))
		}
	})
}
