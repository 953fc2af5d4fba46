package ofd

import (
	"math"

	"github.com/strakefs/strake/store"
)

// This file keeps long streams out of the host's page cache. They would push out all else, and leave the disk idle until
// the next commit.

// streamBytes is the shortest read or write that counts as part of a stream: a client sends so much as soon as it has it.
const streamBytes = 256 << 10

// streamWrites times its own size is the least length that a write suggests for its object. The real length says little, since striping
// cuts a long file into short objects.
const streamWrites = 8

// streamReads is the same for a read. Clients read a stream in requests of 1 MiB.
const streamReads = 32

// writeFile writes into the file of an object of size bytes, past the cache if that is longer than cacheMiB. Bytes that
// were allocated ahead count, and so does the size of the write: they tell of a stream before it begins.
func writeFile(file store.Object, size int64, b []byte, off, cacheMiB int64) error {
	reach := max(off, size-1, streamWrites*int64(len(b)))
	if s, ok := file.(store.Streamer); ok && len(b) >= streamBytes && reach>>20 >= cacheMiB {
		return s.StreamAt(b, off)
	}
	return file.WriteAt(b, off)
}

// severalReaders is Object.reader once a second client has read.
const severalReaders = math.MaxUint32

// readFile reads an object's file, past the cache if that is longer than cacheMiB and only this client reads it. The
// client has a cache of its own.
func readFile(ob *Object, client uint32, b []byte, off, cacheMiB int64) (int, error) {
	s, ok := ob.file.(store.Streamer)
	reach := max(ob.size.Load()-1, streamReads*int64(len(b)))
	if !ok || len(b) < streamBytes || reach>>20 < cacheMiB {
		return ob.file.ReadAt(b, off)
	}
	ob.reader.CompareAndSwap(0, client+1)
	if ob.reader.Load() != client+1 {
		ob.reader.Store(severalReaders)
		return ob.file.ReadAt(b, off)
	}
	return s.ReadStreamAt(b, off)
}
