package erasure

import (
	"fmt"

	"github.com/klauspost/reedsolomon"
	"github.com/strakefs/strake/fs/layout"
)

// Recipe has a factor for each source.
type Recipe []byte

// NewRecipe returns the recipe that makes the shard target from sources, which are code.Data other shards.
func NewRecipe(code layout.Code, sources []int, target int) (Recipe, error) {
	e, err := reedsolomon.New(int(code.Data), int(code.Parity), reedsolomon.WithCauchyMatrix(), reedsolomon.WithInversionCache(false))
	if err != nil {
		return nil, fmt.Errorf("erasure: code %v: %w", code, err)
	}
	// The code is linear. So if byte i is 1 in source i and 0 in the others, byte i of any shard is its factor for that source.
	shards := make([][]byte, code.Domains())
	for i, shard := range sources {
		shards[shard] = make([]byte, len(sources))
		shards[shard][i] = 1
	}
	if err := e.Reconstruct(shards); err != nil {
		return nil, fmt.Errorf("erasure: shard %d of code %v from shards %v: %w", target, code, sources, err)
	}
	return shards[target], nil
}

// Apply fills dst from the sources. A source counts as zeros behind its end.
func (r Recipe) Apply(dst []byte, sources [][]byte) {
	clear(dst)
	for i, source := range sources {
		r.Add(dst, i, source)
	}
}

// Add adds the part of source number i to dst.
func (r Recipe) Add(dst []byte, i int, source []byte) {
	source = source[:min(len(source), len(dst))]
	reedsolomon.LowLevel{}.GalMulSliceXor(r[i], source, dst[:len(source)])
}
