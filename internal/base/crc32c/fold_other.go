//go:build !amd64

package crc32c

// sumFront leaves all of b to hash/crc32.
func sumFront(sum uint32, b []byte) (uint32, []byte) { return sum, b }
