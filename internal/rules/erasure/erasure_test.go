package erasure

import (
	"bytes"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/layout"
)

func compute(t *testing.T, code layout.Code, shards [][]byte, from []int, target, length int) []byte {
	t.Helper()
	recipe, err := NewRecipe(code, from, target)
	if err != nil {
		t.Fatal(err)
	}
	var sources [][]byte
	for _, shard := range from {
		sources = append(sources, shards[shard])
	}
	result := bytes.Repeat([]byte{0xff}, length)
	recipe.Apply(result, sources)
	return result
}

func dataShards(code layout.Code) (shards []int) {
	for shard := range int(code.Data) {
		shards = append(shards, shard)
	}
	return shards
}

// TestMatrix pins the format. The factors are the inverses of r XOR c, worked out without the library.
func TestMatrix(t *testing.T) {
	for code, rows := range map[layout.Code][]Recipe{
		{Data: 2, Parity: 1}: {{0x8e, 0xf4}},
		{Data: 4, Parity: 2}: {{0x47, 0xa7, 0x7a, 0xba}, {0xa7, 0x47, 0xba, 0x7a}},
		{Data: 8, Parity: 2}: {{0xad, 0x9d, 0xdd, 0x98, 0x3d, 0xaa, 0x5d, 0x96}, {0x9d, 0xad, 0x98, 0xdd, 0xaa, 0x3d, 0x96, 0x5d}},
	} {
		for i, want := range rows {
			if got, err := NewRecipe(code, dataShards(code), int(code.Data)+i); err != nil || !bytes.Equal(got, want) {
				t.Errorf("parity %d of %v has the factors %x, want %x: %v", i, code, got, want, err)
			}
		}
	}
	shards := [][]byte{[]byte("str"), []byte("ake"), []byte("!"), nil}
	if got := compute(t, layout.Code{Data: 4, Parity: 2}, shards, []int{0, 1, 2, 3}, 5, 3); !bytes.Equal(got, []byte{0x86, 0x3c, 0x44}) {
		t.Errorf("the second parity of %q is %x", shards, got)
	}
}

func TestAnyShardsMakeTheOthers(t *testing.T) {
	rng := rand.NewChaCha8([32]byte{})
	for _, code := range []layout.Code{{Data: 1, Parity: 2}, {Data: 2, Parity: 1}, {Data: 4, Parity: 2}, {Data: 8, Parity: 2}, {Data: 16, Parity: 2}} {
		const longest = 5003
		var shards [][]byte
		for shard := range int(code.Data) {
			shards = append(shards, make([]byte, longest-shard*333))
			_, _ = rng.Read(shards[shard]) // It never fails.
		}
		for shard := int(code.Data); shard < code.Domains(); shard++ {
			shards = append(shards, compute(t, code, shards, dataShards(code), shard, longest))
		}
		for lost := range uint(1) << code.Domains() {
			if bits.OnesCount(lost) != int(code.Parity) {
				continue
			}
			var left []int
			for shard := range shards {
				if lost>>shard&1 == 0 {
					left = append(left, shard)
				}
			}
			for shard, want := range shards {
				if lost>>shard&1 != 0 && !bytes.Equal(compute(t, code, shards, left, shard, len(want)), want) {
					t.Errorf("shard %d of %v is wrong from %v", shard, code, left)
				}
			}
		}
	}
}

func TestPackData(t *testing.T) {
	b := make([]byte, 4*holeBytes+1)
	b[holeBytes], b[3*holeBytes-1], b[4*holeBytes] = 1, 2, 3
	want := append(slices.Clone(b[holeBytes:3*holeBytes]), 3)
	packed, runs := PackData(b, 10)
	wantRuns := []extent.Extent{{Start: 10 + holeBytes, End: 10 + 3*holeBytes}, {Start: 10 + 4*holeBytes, End: 11 + 4*holeBytes}}
	if !bytes.Equal(packed, want) || !slices.Equal(runs, wantRuns) {
		t.Errorf("%d bytes in the runs %v, want %d in %v", len(packed), runs, len(want), wantRuns)
	}
}
