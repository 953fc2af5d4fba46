// Package boltfile reads and checks the pages of a bbolt database without bbolt, which trusts what it reads. It writes
// nothing, and has no lock. Package boltdev decides what to do about the damage that is found here.
//
// ReadMetas finds the commits of a file, a Pager reads the pages of one, its Catalog names the buckets, and a Tree is
// one bucket. A tree has three kinds of readers:
//
//   - A Cursor serves lookups and scans from the map, and allocates nothing. It proves each result, or fails.
//   - A Walker reads whatever is intact, and reports the ranges of keys that are not.
//   - A Guard checks the pages that bbolt is about to rewrite.
//
// An error that is a Flaw describes the file. Any other is a failure of the host, and says nothing about the data.
//
// A Pager and a Tree may be read concurrently; each reader belongs to one goroutine. The caller keeps bbolt from
// reusing the commit's pages meanwhile, and recovers from the faults of a map whose disk fails.
//
// Invariant: a page that is listed as free is never read as a part of a tree.
//
// Invariant: a record that fails its checksum is never returned, except as a Guess.
package boltfile
