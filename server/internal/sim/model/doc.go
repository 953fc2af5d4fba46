// Package model says what a strake file system must show after a history of calls, commands and failures. It is written from the
// manual, and imports nothing of the product. It knows no placement, so it does not learn from the product what a failure has hit.
//
// Words:
//
//   - tree: the names of the live file system, of a snapshot or of a backup, each with its inode.
//   - failure: a host that has been down, cut off, full or damaged since health last called all files whole.
//   - destructive: of a failure: it has changed or lost stored bytes.
//   - to survive: a file survives one failure less than it has copies, or as many as its code has parity objects.
//
// Rules:
//
//   - A read that succeeds returns bytes that the model allows, whatever has failed. The one exception is a file that was changed
//     after the backup from which the MDT was restored.
//   - A call on a file may fail or wait only while there are more failures than the file survives, or for lack of space or quota.
//   - A file may stay unreadable only if one of those failures was destructive.
//   - A call that fails has changed nothing, except that a truncate may have come part of the way, and that the bytes of
//     writes are uncertain when their close or fsync fails.
//   - An entry leaves the trash by itself only if that can give room to somebody who lacks it.
//
// A Model is not safe for concurrent use. Calls that overlap are judged by [Linearizable] instead.
package model
