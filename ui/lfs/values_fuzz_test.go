package lfs

import "testing"

// FuzzValues: no value of a flag makes its parser panic.
func FuzzValues(f *testing.F) {
	for _, s := range []string{"1w2d3h", "10G", "-1", "eof", "^init,prefer", "strake-OST0001", "0755", "+4"} {
		f.Add(s)
	}
	f.Fuzz(func(_ *testing.T, s string) {
		_, _ = parseGrace(s)
		_, _ = parseLimit("-b", s, true)
		_, _ = parseLimit("-i", s, false)
		_, _ = parseCount(s)
		_, _ = parseIndex(s)
		_, _ = parsePattern(s)
		_, _ = parsePool(s)
		_, _ = parseBound(s)
		_, _ = parseFlags(s)
		_, _ = parseComponentID(s)
		_, _ = parseEnd(s)
		_, _ = parseMode(s)
		_, _ = parseOSTNames(s)
		_, _ = parseOffset(s)
		_, _ = parseKinds(s)
	})
}
