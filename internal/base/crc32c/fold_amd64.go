package crc32c

import "golang.org/x/sys/cpu"

const (
	// foldBytes is what fold takes in one step.
	foldBytes = 256
	// foldLeast is the shortest piece that is folded; below it the last division costs more than folding saves.
	foldLeast = 2048
)

// sumFront is Update of as much of b's front as this processor can fold, and the rest of b.
func sumFront(sum uint32, b []byte) (uint32, []byte) {
	if len(b) < foldLeast || !cpu.X86.HasAVX512F || !cpu.X86.HasAVX512VPCLMULQDQ {
		return sum, b
	}
	n := len(b) &^ (foldBytes - 1)
	return ^fold(^sum, b[:n]), b[n:]
}

// fold gives the state of the CRC's register after b, by carry-less multiplication (Gopal et al., "Fast CRC Computation for Generic Polynomials
// Using PCLMULQDQ Instruction"). Precondition: len(b) is a multiple of foldBytes, and not 0.
//
//go:noescape
func fold(state uint32, b []byte) uint32
