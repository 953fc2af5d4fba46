package crc32c

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

// TestJoinBlock: the sum of blocks is that of their data, whatever is before them.
func TestJoinBlock(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for _, before := range []int{0, 1, BlockBytes, 3*BlockBytes + 77} {
		b := make([]byte, before+BlockBytes)
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		if got, want := JoinBlock(Sum(b[:before]), Sum(b[before:])), Sum(b); got != want {
			t.Errorf("seed %d, %d bytes before: %08x, want %08x", seed, before, got, want)
		}
	}
}

// TestSumIsCRC32C: at any length and alignment, and behind any sum, whichever way this processor takes.
func TestSumIsCRC32C(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	data := make([]byte, 2*BlockBytes)
	for i := range data {
		data[i] = byte(r.Uint32())
	}
	for n := 0; n < BlockBytes; n += 1 + n/4096*61 {
		b, before := data[r.IntN(BlockBytes):][:n], r.Uint32()
		if got, want := Update(before, b), crc32.Update(before, castagnoli, b); got != want {
			t.Fatalf("seed %d, %d bytes: %08x, want %08x", seed, n, got, want)
		}
	}
}

// BenchmarkSum sums blocks that are in the processor's cache, and blocks that are not. hash/crc32 is the control.
func BenchmarkSum(b *testing.B) {
	data := bytes.Repeat([]byte{0xa5}, 256<<20)
	for _, way := range []struct {
		name string
		sum  func([]byte) uint32
	}{{"ours", Sum}, {"library", func(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }}} {
		for _, span := range []int{BlockBytes, len(data)} {
			b.Run(fmt.Sprintf("%s/among-%dKiB", way.name, span>>10), func(b *testing.B) {
				b.ReportAllocs()
				b.SetBytes(BlockBytes)
				for at := 0; b.Loop(); at = (at + BlockBytes) % span {
					way.sum(data[at:][:BlockBytes])
				}
			})
		}
	}
}

func TestJoinPage(t *testing.T) {
	b := make([]byte, 3*PageBytes+77)
	if got := Sum(b[:PageBytes]); got != ZeroPage {
		t.Errorf("the sum of a page of zeros is %#x", got)
	}
	for i := range b {
		b[i] = byte(i*i>>3 + i)
	}
	for _, before := range []int{0, 1, PageBytes, 2*PageBytes + 77} {
		if got, want := JoinPage(Sum(b[:before]), Sum(b[before:][:PageBytes])), Sum(b[:before+PageBytes]); got != want {
			t.Errorf("behind %d bytes: %#x, want %#x", before, got, want)
		}
	}
}
