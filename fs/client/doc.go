// Package client is a mount's state above the targets: inodes in use, and open files and directories. It calls mdc for names
// and attributes, and lov for data. Package lmv finds the MDT of a FID, and package metacache has what is cached under its locks.
//
// Words:
//
//   - inode: the client's record of a file that has a handle, data not written yet, or a report not answered yet. Other
//     files need none: their number is their FID.
//   - writer: this client, for a file, from its first open for writing (or truncate) until it has reported that
//     nothing is left to write. An idle one has promised not to change the size without notice (stepdown.go).
//   - known: of a writer or reader: it knows the size better than the MDT, or as well, and the Update lock keeps others from
//     changing it.
//   - Open ahead: to fetch the cached opens of the files that a task is about to read (openahead.go).
//   - eviction epoch: the time between two evictions by an MDT. A handle belongs to one.
//   - statahead: to ask the OSTs for sizes of listed files that other clients write, ahead of the stats that follow. Lookahead: to list a folder
//     in which many names are looked up one by one.
//
// The size, the times, the last close and the role as a writer each have a type: fileSize, fileTimes, closing and writerRole.
//
// Invariant: Revoke waits for no request to a server and for no request of an application, but where it gives back the LAYOUT lock of a file that
// has bytes without objects, or objects that may be replaced: then it waits for calls on that file's data, which wait for no lock of the MDT but
// DOM, and a second at most for the lock's renewal. DOM is a lock of its own, and package dom says what its Revoke waits for.
// Revoke also waits for the registration of local opens, which waits for no client.
//
// Invariant: who asks for anything of such a file's data has no lock of the MDT pinned, or has called lov.File.Hold before.
//
// Invariant: an inode stays in the table while it has handles, dirty data or an unanswered report; so attributes that
// the MDT answers with meanwhile are always completed with the local size and times.
//
// Invariant: a report with Done is queued only when the file has no handle left and its data has been answered by the
// OSTs. What is gathered for the MDT travels with the report.
//
// Invariant: close(2) succeeds for a process that has opened or written a file only when the servers have acknowledged the file's bytes (FlushFor).
//
// Invariant: Release never waits, neither for an OST nor for the MDT: the kernel has few places for releases, and what is
// behind them would wait too.
//
// Lock order: table shard, inode.mu, the objects' of package osc and the queue's of package mdc; table shard, then those of package metacache;
// Dir.mu, statahead.mu; openAhead.mu, Budget.mu, params.mu, stream.mu, writerThreads.mu and retirement.mu stand alone. None is held across a
// request or a call of Kernel, except Dir.mu (one reader of one folder handle) and inode.io, which serialises appends of one
// file and whose wait ends with its context. Package metacache is never called with inode.mu held.
package client
