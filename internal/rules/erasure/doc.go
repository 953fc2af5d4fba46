// Package erasure is the arithmetic of erasure-coded components. It knows bytes and shard numbers, and no objects or servers.
//
// # Words
//
// Those of package layout, and:
//
//   - recipe: the factors by which the bytes of K shards add up to those of another shard of their set, at the same offset. Encoding,
//     reconstruction and verification all apply one.
//
// # The code
//
// It is a systematic Reed-Solomon code over GF(2^8) with the polynomial x^8+x^4+x^3+x^2+1. Parity shard r, numbered from K on, has the factor
// 1/(r XOR c) for data shard c, which is a Cauchy matrix. Shards that are shorter than others count as filled up with zeros. This is part of the
// on-disk format, and the test vectors pin it.
package erasure
