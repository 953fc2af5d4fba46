package mdc

import (
	"testing"

	"github.com/strakefs/strake/internal/rules/posix"
)

func TestOpenFlagsOfArm64(t *testing.T) {
	const directory, direct, largeFile = 0o40000, 0o200000, 0o400000
	for flags, want := range map[uint32]uint32{
		posix.OAppend | direct | largeFile: posix.OAppend,
		posix.ONoatime | directory:         posix.ONoatime | posix.ODirectory,
	} {
		if got := convertOpenFlags(flags, directory); got != want {
			t.Errorf("%#o is sent as %#o, want %#o", flags, got, want)
		}
	}
}
