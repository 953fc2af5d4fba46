package process

import (
	"github.com/strakefs/strake/fs/osc"
	"github.com/strakefs/strake/internal/base/memlimit"
)

// memoryBytes is the machine's memory or the cgroup's, 0 where it is not known.
func memoryBytes() uint64 {
	m, err := memlimit.Read()
	if err != nil {
		return 0
	}
	return m.Total
}

// The dirty data of all mounts of a process has one limit, and what is answered and not on an OST's disk has another: a stream runs at the
// speed of memory until a disk is that far behind. Read-ahead takes a part of the first.
const (
	// usualBytes is each limit on most hosts. 512 MiB took 10 % more processor time to write 512 MiB with, for buffers that were never
	// touched before.
	usualBytes = 256 << 20
	// dirtyPart and keptPart are the parts of the memory that the limits are at most.
	dirtyPart = 8
	keptPart  = 32
	// largePart is the part of the memory that each is at least, in steps of stepBytes and up to mostBytes.
	largePart = 128
	stepBytes = 16 << 20
	mostBytes = 8 << 30
)

// newCache makes the cache of dirty data for a process with so many bytes of memory; 0 is not known.
func newCache(memory uint64) *osc.Cache {
	if memory == 0 {
		return osc.NewCache(usualBytes)
	}
	steps := int64(memory / largePart / stepBytes)
	limit := min(max(usualBytes, steps*stepBytes), mostBytes)
	cache := osc.NewCache(max(osc.LeastLimit, min(limit, int64(memory/dirtyPart))))
	cache.SetKeptLimit(min(limit, int64(memory/keptPart)))
	return cache
}
