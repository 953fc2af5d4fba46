package ost

import (
	"fmt"
	"math"
	"strconv"
	"sync/atomic"

	"github.com/strakefs/strake/store"
)

// This file keeps long streams out of the host's page cache. They would push out all else, and leave the disk idle until the next commit.

const (
	// streamBytes is the shortest read or write that counts as part of a stream: a client sends so much as soon as it has it.
	streamBytes = 256 << 10
	// defaultCachedMiB is how long an object may be and stay in the cache however it is used.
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

// severalReaders is object.reader once a second client has read.
const severalReaders = math.MaxUint32

// readFile reads an object's file for the client with an export's index. What only one client reads is cached there.
func (o *OST) readFile(ob *object, client uint32, b []byte, off int64) (int, error) {
	s, ok := ob.h.(store.Streamer)
	if !ok || len(b) < streamBytes || (ob.size.Load()-1)>>20 < o.readCachedMiB.Load() {
		return ob.h.ReadAt(b, off)
	}
	if ob.reader.CompareAndSwap(0, client+1); ob.reader.Load() != client+1 {
		ob.reader.Store(severalReaders)
		return ob.h.ReadAt(b, off)
	}
	return s.ReadStreamAt(b, off)
}

func (o *OST) registerStream(base string) {
	o.registerMiB(base+"write_cache_max_mb", "Size of an object in MiB above which large writes do not stay in the host's page cache.", &o.cachedMiB)
	o.registerMiB(base+"read_cache_max_mb", "Size of an object in MiB above which large reads of a single client do not fill the host's page cache.",
		&o.readCachedMiB)
}

func (o *OST) registerMiB(path, help string, value *atomic.Int64) {
	o.o.Stats.Param(path, help, func() string { return strconv.FormatInt(value.Load(), 10) }, func(text string) error {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 || n > maxCachedMiB {
			return fmt.Errorf("%q is no number of MiB from 0 to %d", text, int64(maxCachedMiB))
		}
		value.Store(n)
		return nil
	})
}
