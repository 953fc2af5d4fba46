package ost

import (
	"fmt"
	"strconv"

	"github.com/strakefs/strake/store"
)

// This file keeps long streams out of the host's page cache. They would push out all else, and leave the disk idle until the next commit.

const (
	// streamBytes is the shortest write that counts as part of a stream: a client sends so much as soon as it has it.
	streamBytes = 256 << 10
	// defaultCachedMiB is how long an object may be and stay in the cache however it is written.
	defaultCachedMiB = 32
	// maxCachedMiB is more than any host has.
	maxCachedMiB = 1 << 40
)

// writeFile writes into an object's file, which has so many bytes. Those that were reserved count: they tell of a stream before it begins.
func (o *OST) writeFile(h store.Object, size int64, b []byte, off int64) error {
	if s, ok := h.(store.Streamer); ok && len(b) >= streamBytes && max(off, size-1)>>20 >= o.cachedMiB.Load() {
		return s.StreamAt(b, off)
	}
	return h.WriteAt(b, off)
}

func (o *OST) registerStream(base string) {
	o.o.Stats.Param(base+"write_cache_max_mb", "Size of an object in MiB above which large writes do not stay in the host's page cache.",
		func() string { return strconv.FormatInt(o.cachedMiB.Load(), 10) }, func(text string) error {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < 0 || n > maxCachedMiB {
				return fmt.Errorf("%q is no number of MiB from 0 to %d", text, int64(maxCachedMiB))
			}
			o.cachedMiB.Store(n)
			return nil
		})
}
